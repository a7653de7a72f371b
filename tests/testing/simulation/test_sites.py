"""Each `fail` call of a checker is the only one to catch some history, so none can be removed or be
unreachable without a failing test."""

import ast
import inspect
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from actors.simulation.checkers import (
    FAMILIES,
    Backlogs,
    Checker,
    Fail,
    Handoffs,
    Rules,
    all_checkers,
)
from tests.testing.simulation import (
    histories,
    test_backlogs,
    test_checkers,
    test_handoffs,
    test_liveness,
    test_timed_tasks,
)

Site = tuple[str, int]
"""The file and line of a `fail` call."""


def written() -> Iterator[Site]:
    for family in FAMILIES:
        file = inspect.getfile(family)
        for node in ast.walk(ast.parse(Path(file).read_text())):
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "self.fail":
                yield Path(file).name, node.lineno


class Said:
    """For each history, the calls that reported each promise."""

    def __init__(self) -> None:
        self.of: list[dict[str, set[Site]]] = []

    def checkers(self, rules: Rules, fail: Fail) -> Sequence[Checker]:
        return all_checkers(rules, self._noting(fail))

    def handoffs(self, rules: Rules, fail: Fail) -> Checker:
        return Handoffs(rules, self._noting(fail))

    def backlogs(self, rules: Rules, fail: Fail) -> Checker:
        return Backlogs(rules, self._noting(fail))

    def _noting(self, fail: Fail) -> Fail:
        mine: dict[str, set[Site]] = {}
        self.of.append(mine)

        def heard(invariant: str, text: str) -> None:
            frame = sys._getframe(1)
            site = Path(frame.f_code.co_filename).name, frame.f_lineno
            mine.setdefault(invariant, set()).add(site)
            fail(invariant, text)

        return heard

    def alone(self) -> set[Site]:
        """The calls that were alone in reporting a promise for some history."""
        every = [sites for mine in self.of for sites in mine.values()]
        return {next(iter(sites)) for sites in every if len(sites) == 1}


def play_all() -> None:
    """Run all hand-written histories."""
    for name in test_checkers.BAD:
        test_checkers.test_a_bad_history_breaks_the_promise_it_is_about(name)
    for lines, audit, broken in test_checkers.AUDITS:
        test_checkers.test_the_audit(lines, audit, broken)
    for name, test in vars(test_liveness).items():
        if name.startswith("test_"):
            test()
    modules = test_handoffs, test_timed_tasks, test_backlogs
    for name, test in (one for module in modules for one in vars(module).items()):
        marks = {mark.name: mark for mark in getattr(test, "pytestmark", ())}
        if name.startswith("test_") and "slow" not in marks:
            for case in marks["parametrize"].args[1] if "parametrize" in marks else [()]:
                test(*case)


def test_each_check_is_the_only_one_to_catch_some_history(
    monkeypatch: pytest.MonkeyPatch,
):
    said = Said()
    monkeypatch.setattr(histories, "all_checkers", said.checkers)
    monkeypatch.setattr(test_handoffs, "Handoffs", said.handoffs)
    monkeypatch.setattr(test_backlogs, "Backlogs", said.backlogs)
    play_all()
    assert set(written()) - said.alone() == set()
