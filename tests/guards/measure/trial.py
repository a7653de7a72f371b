"""A pytest plugin that tries mutants. It rewrites the source, so it runs in a copy of the project.

The tests are collected once and each mutant gets a fork, because starting pytest takes far longer
than most mutants need to fail.
"""

import contextlib
import gc
import importlib
import json
import multiprocessing
import os
import pkgutil
import signal
from collections import Counter, defaultdict
from functools import cache
from pathlib import Path
from types import CodeType, FunctionType

import msgspec
import psutil
import pytest
from _pytest.runner import runtestprotocol
from hypothesis import Phase, settings

import crewlet
from tests.guards.measure import ROOT
from tests.guards.measure.mutants import Mutant, difference

MOST_TIME_OUTS = 2
"""For one mutant. One that makes every test wait would otherwise take an hour."""


class Plan(msgspec.Struct):
    mutants: list[tuple[Mutant, list[str]]]
    """Each with the tests that reach it."""
    seconds: dict[str, float]
    limit_s: float
    results: str


def pytest_sessionstart() -> None:
    settings.register_profile("unshrunk", settings(), phases=[Phase.explicit, Phase.generate])
    settings.load_profile("unshrunk")


def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed:
        raise session.Interrupted("the tests could not be collected")
    plan = msgspec.json.decode((ROOT / "plan.json").read_bytes(), type=Plan)
    for module in pkgutil.walk_packages(crewlet.__path__, "crewlet."):  # or each fork would
        with contextlib.suppress(ImportError):
            if not module.name.endswith("__main__"):
                importlib.import_module(module.name)
    trial = Trial(plan, session.items)
    gc.freeze()
    caught = sum(trial.catches(mutant, tests) for mutant, tests in plan.mutants)
    print(f"{caught} of {len(plan.mutants)} mutants are caught")
    return True


class Trial:
    def __init__(self, plan: Plan, items: list[pytest.Item]) -> None:
        self._plan = plan
        self._items = {item.nodeid: item for item in items}
        self._functions = defaultdict(list)
        for one in gc.get_objects():
            if type(one) is FunctionType:
                self._functions[one.__code__.co_filename].append(one)
        self._catches: Counter[tuple[str, str]] = Counter()
        self._passes = cache(self._passes_alone)

    def catches(self, mutant: Mutant, reaching: list[str]) -> bool:
        source = (ROOT / mutant.file).read_text()
        mutated = mutant.applied_to(source)
        tests = self._chosen(mutant.file, reaching)
        catcher = self._catcher(tests, {ROOT / mutant.file: mutated})
        if catcher:
            self._catches[mutant.file, catcher] += 1
        else:
            tried = f"line {mutant.lines[-1]}, {len(tests)} of {len(reaching)} tests"
            print(f"{mutant.name} ({tried})\n{difference(source, mutated)}", flush=True)
        with Path(self._plan.results).open("a") as results:
            results.write(json.dumps([mutant.name, catcher]) + "\n")
        return bool(catcher)

    def _chosen(self, file: str, reaching: list[str]) -> list[str]:
        """The tests that fit into the limit: first the cheap, the near and the successful."""
        seconds = self._plan.seconds

        def cost(test: str) -> float:
            is_near = test.startswith("tests/guards/") or Path(file).stem in test.split("::")[0]
            return seconds[test] / (20 if is_near else 1) / (1 + 10 * self._catches[file, test])

        costs, seen = {}, Counter()
        for test in sorted((one for one in reaching if one in self._items), key=cost):
            seen[self._items[test].path] += 1  # the tests of one file tend to miss the same slips
            costs[test] = cost(test) * seen[self._items[test].path] ** 0.5
        chosen, left_s = [], self._plan.limit_s
        for test in sorted(costs, key=costs.get):
            if left_s > 0:
                chosen.append(test)
                left_s -= seconds[test]
        return chosen

    def _catcher(self, tests: list[str], change: dict[Path, str]) -> str | None:
        """Load can fail a test on the wall clock, so such a test must fail twice."""
        time_outs = 0
        while tests and time_outs < MOST_TIME_OUTS:
            passed, has_failed = self._run(tests, change)
            time_outs += not has_failed
            if has_failed and self._passes(test := tests[passed]):
                is_real = self._items[test].get_closest_marker("real")
                if not is_real or self._run([test], change) == (0, True):
                    return test
            tests = tests[passed + 1 :]
        return None

    def _passes_alone(self, test: str) -> bool:
        passed, _ = self._run([test], {})
        if not passed:
            print(f"{test} fails without a mutant, and so catches none", flush=True)
        return bool(passed)

    def _run(self, tests: list[str], change: dict[Path, str]) -> tuple[int, bool]:
        """Return how many tests passed, and whether the next failed. A time-out is no failure."""
        originals = {path: path.read_text() for path in change}
        ours, theirs = multiprocessing.Pipe()
        fork = multiprocessing.get_context("fork").Process(
            target=self._in_fork, args=(tests, change, theirs)
        )
        fork.start()
        theirs.close()
        try:
            for passed, test in enumerate(tests):
                if not ours.poll(30 + 3 * self._plan.seconds[test]):
                    return passed, False
                if not ours.recv():
                    return passed, True
            return len(tests), False
        except EOFError:
            fork.join(1)
            return passed, fork.exitcode == -signal.SIGVTALRM
        finally:
            with contextlib.suppress(psutil.NoSuchProcess):
                for child in psutil.Process(fork.pid).children(recursive=True):
                    with contextlib.suppress(psutil.NoSuchProcess):
                        child.kill()
            fork.kill()
            fork.join()
            for path, source in originals.items():
                _write(path, source)

    def _in_fork(self, tests: list[str], change: dict[Path, str], parent) -> None:
        for path, mutated in change.items():
            codes = dict(zip(_codes(path, path.read_text()), _codes(path, mutated), strict=True))
            for function in self._functions[str(path)]:
                function.__code__ = codes.get(function.__code__, function.__code__)
            _write(path, mutated)  # for the processes that a test starts
        items = [self._items[test] for test in tests]
        for item, following in zip(items, [*items[1:], None], strict=True):
            # This ends an endless loop. It counts CPU time, to which load adds nothing.
            signal.setitimer(signal.ITIMER_VIRTUAL, 4 + 3 * self._plan.seconds[item.nodeid])
            item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
            reports = runtestprotocol(item, log=False, nextitem=following)
            parent.send(not any(report.failed for report in reports))
        os._exit(0)


def _codes(path: Path, source: str) -> list[CodeType]:
    """The code of each function and method, in an order that no mutation changes."""
    codes = [compile(source, str(path), "exec", dont_inherit=True)]
    for code in codes:
        codes += [
            one for one in code.co_consts if type(one) is CodeType and "<" not in one.co_qualname
        ]
    return codes


def _write(path: Path, source: str) -> None:
    """Python would take cached bytecode of the same second and size for current."""
    path.write_text(source)
    Path(importlib.util.cache_from_source(path)).unlink(missing_ok=True)
