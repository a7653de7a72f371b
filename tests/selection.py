"""Chooses the tests of `make test`, by marking them `quick`. The gate runs all others.

A test is left out if it, its file or its folder's `__init__.py` has one of the marks `LEFT_OUT`.
A test that has `quick` in its source runs all the same.
"""

import re
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import pytest

LEFT_OUT = ("real", "long", "slow")

FIRST = (
    "stories/test_stopped_work",
    "stories/test_pull_requests",
    "stories/test_consent",
    "stories/",
)
"""Stories wait for their nodes, these the longest. At a run's end they would idle the cores."""

_MARK_OF_A_FILE = re.compile(rf"^pytestmark = .*\bmark\.({'|'.join(LEFT_OUT)})\b", re.MULTILINE)


def mark_quick(items: Sequence[pytest.Item]) -> None:
    for item in items:
        is_marked = any(mark.name in LEFT_OUT for mark in item.iter_markers())
        if not is_marked and not _is_left_out(item.path.parent):
            item.add_marker(pytest.mark.quick)


def place_in_order(item: pytest.Item) -> int:
    return next((place for place, part in enumerate(FIRST) if part in item.nodeid), len(FIRST))


def has_no_quick_test(file: Path) -> bool:
    """Tell it from the source, so that `make test` need not import the file."""
    source = file.read_text("utf-8")
    is_left_out = bool(_MARK_OF_A_FILE.search(source)) or _is_left_out(file.parent)
    return is_left_out and "mark.quick" not in source


@cache
def _is_left_out(folder: Path) -> bool:
    """pytest itself reads no marks of a package."""
    package = folder / "__init__.py"
    if not package.exists():
        return False
    return bool(_MARK_OF_A_FILE.search(package.read_text("utf-8"))) or _is_left_out(folder.parent)
