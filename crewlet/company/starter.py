"""The files of a new company, as `crewlet init` writes them."""

import json
import re
import unicodedata
from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from crewlet.company.scalars import NOTHING
from crewlet.company.sections.endpoint import BASE_URL
from crewlet.company.sections.seats import slug
from crewlet.topics import is_handle

COMPANY_FILE: Final = "company.yaml"
KEY_VARIABLE: Final = "OPENAI_API_KEY"

_FUNCTION: Final = '''\
"""The handler of all agents. crewlet calls `answer` once per turn."""

from crewlet import Turn


def answer(turn: Turn) -> str:
    """Return the answer. If this raises an exception, the turn is tried again."""
    return f"{turn.seat.name} read: {turn.text}"
'''

_SCRIPT: Final = """\
#!/bin/sh
# The handler of all agents. crewlet runs it once per turn, with the turn as JSON on standard
# input (`crewlet schema turn`). What it prints is the answer. If it fails, the turn is tried again.
set -eu
turn=$(cat)
echo "$CREWLET_SEAT read a turn of ${#turn} characters"
"""

_COMPANY: Final = """\
# `crewlet check {file}` checks this file, and `crewlet schema` lists all keys.
name: {name}
{scheduling}
# Each role is a seat with a mailbox. Its handle is the address in `crewlet send`.
roles:
{roles}
# Runs the turns of all agents that have no handler of their own.
handler:
{handler}
# To receive GitHub's webhooks, set the variable and remove the `# ` before these lines.
# integrations:
#   github:
#     secret: ${{GITHUB_WEBHOOK_SECRET}}
# routes:
#   - event: github/issues.opened
#     to: {first}
"""


class Starter(Struct, frozen=True, kw_only=True):
    """The choices for a company without a tracker. `handler` is `python`, `command` or `openai`."""

    name: str
    roles: tuple[str, ...]
    handler: str
    model: str = ""
    base_url: str = BASE_URL
    timezone: str = ""

    @property
    def needs_key(self) -> bool:
        """Whether the file refers to KEY_VARIABLE. Endpoints without TLS are local, as a rule."""
        return self.handler == "openai" and self.base_url.startswith("https:")

    def files(self) -> dict[str, str]:
        """Return the text of each file by its name."""
        handles = handles_for(self.roles)
        roles = "".join(
            f"  - name: {scalar(role)}\n    handle: {scalar(handle)}\n"
            for role, handle in zip(self.roles, handles, strict=True)
        )
        block, code = self._handler()
        company = _COMPANY.format(
            file=COMPANY_FILE,
            name=scalar(self.name),
            scheduling=self.timezone and f"scheduling: {{timezone: {scalar(self.timezone)}}}\n",
            roles=roles,
            handler=block,
            first=scalar(handles[0]),
        )
        return {COMPANY_FILE: company, **code}

    def _handler(self) -> tuple[str, dict[str, str]]:
        """Return the YAML below `handler:`, and the handler's own files by name."""
        if self.handler == "python":
            return "  python: work:answer\n", {"work.py": _FUNCTION}
        if self.handler == "command":
            return "  command: ./work.sh\n", {"work.sh": _SCRIPT}
        return (
            "  openai:\n"
            f"    base_url: {scalar(self.base_url)}\n"
            f"    model: {scalar(self.model)}\n"
            f"    {'' if self.needs_key else '# '}key: ${{{KEY_VARIABLE}}}\n"
        ), {}


def handles_for(roles: Sequence[str]) -> list[str]:
    """Derive a unique handle from each role's name, or else from its number."""
    handles: list[str] = []
    for number, role in enumerate(roles, 1):
        letters = unicodedata.normalize("NFKD", role.casefold())
        handle = slug("".join(each for each in letters if not unicodedata.combining(each)))[:50]
        handle = handle if is_handle(handle) else f"agent-{number}"
        while handle in handles:
            handle = f"{handle}-{number}"
        handles.append(handle)
    return handles


def scalar(text: str) -> str:
    """Write a text so that the company file's reader gives it back unchanged."""
    if re.fullmatch(r"\w[\w./-]*([ :][\w./-]+)*", text) and text not in NOTHING:
        return text
    return json.dumps(text.replace("$", "$$"), ensure_ascii=False)
