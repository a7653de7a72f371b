"""Finds parts of the node's environment that agents do not get, for `check` and `doctor`.

An example is GH_TOKEN, which the node has but an agent program is not passed. Each note says what
to change. These are not warnings, because the same company file is right for a user whose agents
need none of it.
"""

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
from crewlet.company import Company, env_file

SCRIPT_BYTES: Final = 256 * 1024

_GH_TOKEN_VARIABLES: Final = frozenset({"GH_TOKEN", "GITHUB_TOKEN"})


def notes(company: Company, folder: Path) -> list[str]:
    found = [*_program_notes(company), *_command_notes(company, folder), *of_packages(company)]
    return list(dict.fromkeys(found))


def _program_notes(company: Company) -> Iterator[str]:
    """Yield a note if a program works on a GitHub repository but gets no token for `gh`."""
    for seat in company.agents():
        handler = company.handler_of(seat)
        workspace = company.workspaces.get(seat.handle)
        at_github = workspace and workspace.token and "github" in workspace.repo
        if (
            at_github
            and handler
            and handler.program
            and _GH_TOKEN_VARIABLES.isdisjoint(handler.program.pass_env)
        ):
            yield "a program does not get `workspace.token`; for `gh`, add GH_TOKEN to `pass_env`"


def of_packages(company: Company) -> Iterator[str]:
    """Yield a note if crewlet's own virtual environment is active, which agents do not get.

    `crewlet doctor` prints this note too, because none of the things that it tries would show it.
    """
    is_active = sys.prefix != sys.base_prefix and f"{sys.prefix}/bin" in os.get_exec_path()
    if is_active and any(not (one.setup or one.check) for one in company.workspaces.values()):
        yield (
            "agents do not get crewlet's virtual environment; if it has your project's packages, "
            f"add `setup: ln -sfn {shlex.quote(sys.prefix)} .venv` to `workspace`"
        )


def _command_notes(company: Company, folder: Path) -> Iterator[str]:
    """Yield a note for each secret that a command probably needs, but is not passed."""
    node_variables = env_file.inherited()
    passed = child_environment(
        "all", secrets=secrets_of(company, node_variables), source=node_variables
    )
    handlers = filter(None, map(company.handler_of, company.agents()))
    commands = [*(one.command for one in handlers), company.approvals.notify]
    for command in dict.fromkeys(filter(None, commands)):
        named = _words_in(command, folder)
        for name in sorted(node_variables.keys() - passed.keys()):
            # A vendor's library reads its key without the script naming it.
            if name in named or name in _GH_TOKEN_VARIABLES or name.endswith("_API_KEY"):
                yield (
                    f"the command {command[0]} does not get {name}, because the node uses that "
                    "secret; give the node another key, in another variable"
                )


def _words_in(command: Sequence[str], folder: Path) -> set[str]:
    """Return the words in the command's arguments, and in the small files that these name."""
    texts = list(command)
    for path in map(folder.joinpath, command):
        with suppress(OSError, ValueError):
            if path.is_file() and path.stat().st_size <= SCRIPT_BYTES:
                texts.append(path.read_text())
    return set(re.findall(r"\w+", " ".join(texts)))
