"""Chooses the tests of `make test`, by marking them `quick`. The gate runs all others.

A test that has the mark in its source always runs: the smoke tests, and checks of the whole tree.
heavy.txt lists the cases that need too much CPU for `make test`. To measure them again:

    python -m pytest -n 2 -m 'not (real or long)' --weigh
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

TABLE = Path(__file__).with_suffix(".txt")
HEAVY_S = 0.1


def mark_quick(items: Sequence[pytest.Item]) -> None:
    heavy = {line.split(maxsplit=1)[1] for line in TABLE.read_text("utf-8").splitlines()}
    for item in items:
        is_slow = item.get_closest_marker("real") or item.get_closest_marker("long")
        if not is_slow and item.nodeid not in heavy:
            item.add_marker(pytest.mark.quick)


def heavy_cases(cpu_s: Mapping[str, float], lines: Mapping[str, Sequence[int]]) -> list[str]:
    """A heavy case stays in `make test` if it is the cheapest for a line of the contract."""
    certified: set[int] = set()
    heavy = []
    for case in sorted(cpu_s, key=cpu_s.__getitem__):
        if cpu_s[case] > HEAVY_S and certified.issuperset(lines[case]):
            heavy.append(case)
        certified.update(lines[case])
    return sorted(heavy)


class Scales:
    """The plugin of `--weigh`. Workers send the figures with their reports."""

    def __init__(self) -> None:
        self._cpu_s: dict[str, float] = {}
        self._lines: dict[str, Sequence[int]] = {}

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item):
        began = time.process_time()
        try:
            return (yield)
        finally:
            item.user_properties.append(("cpu_s", time.process_time() - began))

    def pytest_runtest_logreport(self, report) -> None:
        if report.when == "call":
            properties = dict(report.user_properties)
            self._cpu_s[report.nodeid] = properties["cpu_s"]
            self._lines[report.nodeid] = properties.get("certifies", ())

    def pytest_sessionfinish(self, session) -> None:
        if not hasattr(session.config, "workerinput"):
            cases = heavy_cases(self._cpu_s, self._lines)
            TABLE.write_text("".join(f"{self._cpu_s[one]:.1f} {one}\n" for one in cases), "utf-8")
