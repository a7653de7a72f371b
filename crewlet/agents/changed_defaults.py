"""Names the edit for a file that may rely on a default that has changed.

These are notes and no warnings, because the same file is right for users who rely on the new one.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.processes.environment import child_environment
from crewlet.agents.secrets import secrets_of
from crewlet.agents.tools.folders import Folders
from crewlet.broker.settings import EVENT_RETENTION_HOURS
from crewlet.company import Company, NodeSettings, env_file
from crewlet.company.sections.tools import RESTRICTING_RULES

SCRIPT_BYTES: Final = 256 * 1024

_OF_GH: Final = frozenset({"GH_TOKEN", "GITHUB_TOKEN"})


def notes(company: Company, folder: Path, settings: NodeSettings | None) -> list[str]:
    found = [*_of_seats(company, folder), *_of_commands(company, folder), *untried(company)]
    if settings and (hours := settings.stream.event_retention_hours) < EVENT_RETENTION_HOURS:
        found.append(
            f"`stream.event_retention_hours: {hours}` also deletes older history in record/; "
            f"remove the key to keep {EVENT_RETENTION_HOURS // 24} days"
        )
    return list(dict.fromkeys(found))


def untried(company: Company) -> list[str]:
    """The notes that `crewlet doctor` prints too, because none of its tries would show them."""
    return [*_of_environment(company), *_of_backlog(company)]


def _of_seats(company: Company, folder: Path) -> Iterator[str]:
    folders = Folders(folder.absolute(), None)
    for seat in company.agents():
        for spec in seat.tools:
            by_default = spec.address.command and not spec.address.cwd and spec.per == "seat"
            if by_default and not folders.in_company_folder(spec):
                yield f"tool server {spec.name}: {folders.describe(spec, 'SEAT')}"
            if any(getattr(spec, key) for key in RESTRICTING_RULES):
                yield (
                    f"tool server {spec.name}: a rule that matches none of its tools holds the "
                    "seat; `crewlet doctor` names the entry to correct"
                )
        handler = company.handler_of(seat)
        workspace = company.workspaces.get(seat.handle)
        at_github = workspace and workspace.token and "github" in workspace.repo
        if (
            at_github
            and handler
            and handler.program
            and _OF_GH.isdisjoint(handler.program.pass_env)
        ):
            yield "a program does not get `workspace.token`; for `gh`, add GH_TOKEN to `pass_env`"


def _of_environment(company: Company) -> Iterator[str]:
    is_active = sys.prefix != sys.base_prefix and f"{sys.prefix}/bin" in os.get_exec_path()
    if is_active and any(not (one.setup or one.check) for one in company.workspaces.values()):
        yield (
            "agents do not get crewlet's virtual environment; if it has your project's packages, "
            f"add `setup: ln -sfn {shlex.quote(sys.prefix)} .venv` to `workspace`"
        )


def _of_backlog(company: Company) -> Iterator[str]:
    # These keys are as new as the default, so a file that has one was written for it.
    if company.approvals.report or any(one.check for one in company.workspaces.values()):
        return
    if any(route.covers("tracker", "item.created") and not route.where for route in company.routes):
        return
    handlers = filter(None, map(company.handler_of, company.agents()))
    has_model = any(one.agent or one.program for one in handlers)
    if has_model and any(not project.lead for project in company.projects.values()):
        yield (
            "an item without an assignee wakes the top agent, if there is one; for a backlog that "
            "wakes no agent, add `{event: tracker/item.created, to: YOUR_HANDLE}` to `routes`"
        )


def _of_commands(company: Company, folder: Path) -> Iterator[str]:
    own = env_file.inherited()
    passed = child_environment("all", secrets=secrets_of(company, own), source=own)
    handlers = filter(None, map(company.handler_of, company.agents()))
    commands = [*(one.command for one in handlers), company.approvals.notify]
    for command in dict.fromkeys(filter(None, commands)):
        named = _words_in(command, folder)
        for name in sorted(own.keys() - passed.keys()):
            # A vendor's library reads its key without the script naming it.
            if name in named or name in _OF_GH or name.endswith("_API_KEY"):
                yield (
                    f"the command {command[0]} does not get {name}, because the node uses that "
                    "secret; give the node another key, in another variable"
                )


def _words_in(command: Sequence[str], folder: Path) -> set[str]:
    texts = list(command)
    for path in map(folder.joinpath, command):
        with suppress(OSError, ValueError):
            if path.is_file() and path.stat().st_size <= SCRIPT_BYTES:
                texts.append(path.read_text())
    return set(re.findall(r"\w+", " ".join(texts)))
