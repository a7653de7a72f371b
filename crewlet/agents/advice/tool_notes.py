"""Finds settings that would get in the way of a model's tools, for `check` and `doctor`.

For example, a variable that is passed to a tool server counts as a secret. If its value is
`production`, that word is masked in everything that the model reads.

These are notes and not warnings, because such a company still works. No note shows a variable's
value.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from crewlet.agents.calls.write_rules import MAX_WRITES
from crewlet.common.redaction import HIDDEN, MIN_LENGTH, is_secret, is_secret_name
from crewlet.company import Company, env_file
from crewlet.company.sections.tools import ToolServerSpec

_WORD: Final = r"[A-Za-z][a-z]{,19}"
_WORDS: Final = re.compile(rf"(?:{_WORD}|[A-Z]{{1,12}})(?:[-_. ](?:{_WORD}|\d{{1,4}})){{,2}}")
"""Matches up to three plain words, such as `production` or `eu-west-1`. A pass phrase has more."""

_PART: Final = r"[\w.~+-]{1,19}"
_HOST: Final = r"[a-z0-9-]{1,63}(?:\.[a-z0-9-]{1,63})*(?::\d+)?"
_ADDRESS: Final = re.compile(
    rf"[a-z][a-z0-9+]*://{_HOST}(?:/{_PART})*/?"
    rf"|(?:{_PART}@|[a-z0-9-]+\.){_HOST}"
    rf"|[a-z-]+:\d+"
    rf"|[.~]*(?:/{_PART})+/?"
)
"""Matches a URL, a mail address, a host or a path that looks harmless.

One with a password, a query or a long part does not match, because it may be a secret.
"""


def notes(company: Company, folder: Path) -> list[str]:
    """Return the notes for a company, without repeats. `folder` is where its `.env` is."""
    servers = [server for seat in company.agents() for server in seat.tools]
    found = [*_of_variables(company, servers, env_file.variables(folder))]
    found += (note for server in servers for note in _of_max_calls(server))
    return list(dict.fromkeys(found))


def _of_variables(
    company: Company, servers: list[ToolServerSpec], variables: Mapping[str, str]
) -> Iterator[str]:
    """Yield a note for each masked variable whose value looks like ordinary text."""
    passed = {secret.variable for server in servers for secret in server.secrets}
    used = company.secrets()
    for name, value in sorted(variables.items()):
        is_hidden = name in passed or is_secret(name, value)
        if not is_hidden or len(value) < MIN_LENGTH:
            continue
        hidden = f"the value of {name} is shown as {HIDDEN} wherever it occurs"
        if not is_secret_name(name) and (_ADDRESS.fullmatch(value) or _WORDS.fullmatch(value)):
            yield (
                f"{hidden}, and it looks like a setting; if it is no secret, "
                f"write it into the company file in place of ${{{name}}}"
            )
        elif re.fullmatch(_WORD, value):
            remove = "" if value in used else ", or remove the variable if no seat needs it"
            yield f"{hidden}, and it is a plain word; choose a random value{remove}"


def _of_max_calls(server: ToolServerSpec) -> Iterator[str]:
    """Yield a note for each `max_calls` that a turn's limit of writes would override."""
    for tool, calls in server.max_calls.items():
        if calls > MAX_WRITES and server.may_write(tool):
            yield (
                f"tool server {server.name}: `max_calls` of {tool} cannot raise a turn's limit of "
                f"{MAX_WRITES} writing calls; if a tool changes nothing, list it only in `read`"
            )
