"""Finds settings that would get in the way of a model's tools, for `check` and `doctor`.

For example, if a tool server's password is `sunshine`, that
word is masked in everything that the model reads.

These are notes and not warnings, because such a company still works. No note shows a variable's
value.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from crewlet.agents.calls.write_rules import MAX_WRITES
from crewlet.common.redaction import HIDDEN, MIN_LENGTH, is_secret
from crewlet.company import Company, env_file
from crewlet.company.sections.tools import ToolServerSpec

_WORD: Final = r"[A-Za-z][a-z]{,19}"


def notes(company: Company, folder: Path) -> list[str]:
    """Return the notes for a company, without repeats. `folder` is where its `.env` is."""
    servers = [server for seat in company.agents() for server in seat.tools]
    found = [*_of_variables(company, servers, env_file.variables(folder))]
    found += (note for server in servers for note in _of_max_calls(server))
    return list(dict.fromkeys(found))


def _of_variables(
    company: Company, servers: list[ToolServerSpec], variables: Mapping[str, str]
) -> Iterator[str]:
    """Yield a note for each masked variable whose value is a plain word."""
    passed = {secret.variable for server in servers for secret in server.secrets}
    used = company.secrets()
    for name, value in sorted(variables.items()):
        is_hidden = name in passed or is_secret(name, value)
        if not is_hidden or len(value) < MIN_LENGTH:
            continue
        hidden = f"the value of {name} is shown as {HIDDEN} wherever it occurs"
        if re.fullmatch(_WORD, value):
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
