"""Recognises a check that has exited with 0 although it ran nothing.

For example, `make test` does nothing if a folder named `test` exists. Only such known cases are
found: this module does not count tests.
"""

import os
import re
from pathlib import Path
from typing import Final

_GUARDED: Final = re.compile(
    r"if (?:\[\[?|test) -[defx] (?P<path>[\w./-]+)(?: \]\]?)?[;\s]+then\s"
    r"(?:(?!\b(?:else|elif|fi)\b).)*fi",
    re.DOTALL,
)
"""A check that runs only if a path exists: `if [ -f PATH ]; then ...; fi`, without `else`."""

_MAKE: Final = re.compile(r"g?make(?: -\w+)*(?: -C (?P<folder>[\w./-]+))? (?P<goal>[\w./-]+)")
_MADE_NOTHING: Final = re.compile(
    r"(?m)^g?make: (?:[`'](\S+)' is up to date|Nothing to be done for [`'](\S+)')\.$"
)
"""The line in which make reports that it ran nothing for a target."""

_TESTS: Final = re.compile(r"test|check|spec")


def why_skipped(check: str, output: str, checkout: Path) -> str:
    """Return why a check that has passed in this checkout ran nothing, or ''."""
    guarded = _GUARDED.fullmatch(check.strip())
    if guarded and not os.path.lexists(checkout / guarded["path"]):
        return f"there is no {guarded['path']}"
    for report in _MADE_NOTHING.finditer(output):
        # A target that is no test counts only if make printed nothing else. In `make all test`,
        # `all` may be up to date only because the workspace's `setup` has built it.
        if _TESTS.search(goal := report[1] or report[2]) or report[0] == output.strip():
            return up_to_date(goal)
    return ""


def make_questions(check: str, checkout: Path) -> dict[str, str]:
    """Return, by make target, a command that exits with 0 if make would skip that target.

    It covers the check's test targets that have the name of an existing file. The check's output
    does not always show a skip: make may be silent, or speak another language.
    """
    commands = (one.strip() for one in re.split(r"[;&|\n]|\bthen\b", check))
    return {
        make["goal"]: f"{make[0]} --question"
        for make in filter(None, map(_MAKE.fullmatch, commands))
        if _TESTS.search(make["goal"])
        and os.path.lexists(checkout / (make["folder"] or "") / make["goal"])
    }


def up_to_date(goal: str) -> str:
    """Return the reason to give when make skips the target `goal`."""
    return f"make has nothing to do for {goal}, which needs a recipe and `.PHONY: {goal}`"
