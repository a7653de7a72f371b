"""Checks the functions and programs that a company file names, and reports them by position.

Each mention of one is a `Reference`. One of the kind `nothing` marks an agent without a handler.
"""

import os
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Final

from msgspec import structs

from crewlet.agents.handlers.find_target import target_problem
from crewlet.agents.handlers.preflight import command_problem
from crewlet.agents.models.installed import missing_package
from crewlet.common.user_code import load
from crewlet.company.load import CompanyFile
from crewlet.company.references import Reference
from crewlet.errors import ConfigError

_KEY: Final = "key"
"""A placeholder for the key's name in the errors of `load`. It is cut off again."""
_GIVEN: Final = {"python": "the turn", "lookup": "the metadata"}
"""For each kind of function, how an error message describes its one argument."""


def warn_of_missing_handlers(
    file: CompanyFile, provided: Callable[[str], bool] = lambda handle: False
) -> None:
    """Warn of each agent without a handler, unless an embedding program has `provided` one."""
    for each in file.references:
        if each.kind == "nothing" and not provided(each.seats[0]):
            file.report.warn(
                each.location,
                each.path,
                f"{each.users}no handler, so its messages wait; add `handler:` to the role or to "
                "the company, or `kind: human`",
            )


def warn_of_commands(file: CompanyFile, folder: Path) -> None:
    """Add the warnings about commands and providers, for a file whose handlers a node has built."""
    commands = tuple(each for each in file.references if each.kind in ("command", "provider"))
    check_references(structs.replace(file, references=commands), folder, imports=False)


def check_references(file: CompanyFile, folder: Path | None, *, imports: bool) -> None:
    """Add an error for what a node would refuse, and a warning for what may fail in a turn.

    `folder` is the company's folder. Without `imports`, none of the company's code runs.
    """
    folder = (folder or Path()).resolve()

    @cache  # thousands of seats may name the same code
    def problem(kind: str, argv: tuple[str, ...]) -> tuple[str, bool]:
        """Return the problem of one reference or '', and whether a node would refuse it."""
        if kind == "command":
            found = command_problem(argv, folder)
            return ("", False) if found is None else (found.text, found.kind == "broken")
        if kind == "provider":
            return missing_package(argv[0]), False
        if imports:
            return _import_problem(argv[0], folder, _GIVEN[kind]), True
        seen = target_problem(argv[0], folder, _GIVEN[kind])
        return ("", False) if seen is None else (seen.text, seen.certain)

    for each in file.references:
        if each.kind != "nothing":
            _report(file, each, *problem(each.kind, each.words))


def _report(file: CompanyFile, reference: Reference, text: str, refused: bool) -> None:
    if text:
        add = file.report.add if refused else file.report.warn
        add(reference.location, reference.path, reference.users + text)


def _import_problem(target: str, folder: Path, given: str) -> str:
    cwd = Path.cwd()
    try:
        load(target, folder, key=_KEY, given=given)
    except ConfigError as error:
        return str(error).removeprefix(f"{_KEY}: ")
    finally:
        if Path.cwd() != cwd:  # the caller's relative paths must outlast the module's `chdir`
            os.chdir(cwd)
    return ""
