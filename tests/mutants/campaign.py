"""Runs each mutant's tests without and with the mutant, and judges the results."""

import multiprocessing
import os
import tempfile
import threading
from collections.abc import Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Final

import msgspec
import pytest

from tests.mutants.mutant import VARIABLE, Mutant
from tests.mutants.report import Report

ROOT: Final = Path(__file__).parents[2]

CASE_S: Final = 1200
RUN_S: Final = 2 * CASE_S
"""Both only catch a hang. A case may need 100 s of CPU, and get a fifth of a core in the gate."""

CAUGHT: Final = "caught"

# Unused plugins are disabled: loading them takes longer than running most tests.
_PLUGINS: Final = (
    *("-p", "tests.mutants.plugin", "-p", "no:xdist"),
    *("-p", "no:hypothesispytest", "-p", "no:anyio"),
)

# Starting Python and pytest costs five times as much as a usual test, so each run is forked from a
# process that has made the imports.
_FORKS: Final = multiprocessing.get_context("forkserver")
_FORKS.set_forkserver_preload([__name__, "tests.mutants.catalogue", "hypothesis"])


class Verdict(msgspec.Struct, frozen=True):
    """`result` is "caught" or names the problem. `why` is the test's failure, or other detail."""

    mutant: Mutant
    result: str
    why: str = ""

    @property
    def caught(self) -> bool:
        return self.result == CAUGHT


class Campaign:
    """Judges mutants in parallel. Mutants with the same tests share one unpatched run.

    The tests in `passed` need none, because they have passed on this code already.
    """

    def __init__(self, jobs: int, passed: Iterable[str] = ()) -> None:
        self._passed = set(passed)
        self._pool = ThreadPoolExecutor(max_workers=jobs)
        self._lock = threading.Lock()
        self._clean: dict[tuple[str, ...], Future[Report]] = {}

    def judge(self, mutant: Mutant) -> Future[Verdict]:
        return self._pool.submit(self._judge, mutant)

    def _judge(self, mutant: Mutant) -> Verdict:
        unknown = tuple(case for case in mutant.cases if case not in self._passed)
        clean = self._run_clean(unknown) if unknown else Report()
        if missing := [case for case in unknown if not _among(case, clean.passed)]:
            error = next((test.error for test in clean.tests if test.error), "no result")
            return Verdict(mutant, "unclean", f"fails without the mutant: {missing[0]}: {error}")
        return judged(mutant, run(mutant.cases, mutant.name))

    def _run_clean(self, cases: tuple[str, ...]) -> Report:
        with self._lock:
            mine = cases not in self._clean
            found = self._clean.setdefault(cases, Future())
        if mine:
            try:
                found.set_result(run(cases, ""))
            except BaseException as error:
                found.set_exception(error)
                raise
        return found.result()

    def end(self) -> None:
        self._pool.shutdown(cancel_futures=True)


def judged(mutant: Mutant, report: Report) -> Verdict:
    """Judge the run with the mutant, given that the tests pass without it."""
    if report.stale:
        return Verdict(mutant, "stale", report.stale)
    if report.broken:
        return Verdict(mutant, "broken", f"the patch itself raised: {report.broken[0]}")
    failed = report.failed
    not_failed = [case for case in mutant.cases if not _among(case, set(failed))]
    if not not_failed:
        hung = [test for test in failed.values() if test.error.startswith("Failed: Timeout")]
        if hung:
            return Verdict(mutant, "hung", f"{hung[0].id}: timed out instead of failing")
        if warned := [test for test in failed.values() if "Warning:" in test.error.split()[0]]:
            return Verdict(mutant, "elsewhere", warned[0].error)
        return Verdict(mutant, CAUGHT, next(iter(failed.values())).error)
    others = [test for test in report.tests if test.outcome != "passed"]
    if not report.tests or others:
        return Verdict(mutant, "elsewhere", others[0].error if others else "the run was aborted")
    return Verdict(mutant, "survived", not_failed[0])


def run(cases: tuple[str, ...], mutant: str) -> Report:
    """Run the tests with the named mutant, or with none if the name is empty.

    Return an empty report if the run times out or writes none.
    """
    with tempfile.TemporaryDirectory(prefix="crewlet-mutants-") as folder:
        written = Path(folder) / "report.json"
        arguments = [
            *("-q", *_PLUGINS),
            *("-o", "timeout_method=signal", f"--timeout={CASE_S}", "--tb=no"),
            *(f"--mutant-report={written}", f"--basetemp={folder}/tests", *cases),
        ]
        child = _FORKS.Process(target=_pytest, args=(arguments, mutant))
        child.start()
        child.join(RUN_S)
        child.kill()
        child.join()
        if not written.exists():
            return Report()
        return msgspec.json.decode(written.read_bytes(), type=Report)


def _pytest(arguments: list[str], mutant: str) -> None:
    os.chdir(ROOT)
    os.environ.pop(VARIABLE, None)
    if mutant:
        os.environ[VARIABLE] = mutant
    with Path(os.devnull).open("w") as nowhere:
        os.dup2(nowhere.fileno(), 1)
        os.dup2(nowhere.fileno(), 2)
    pytest.main(arguments)
    os._exit(0)  # a mutant can leave a thread behind, for which a normal exit would wait


def _among(case: str, tests: set[str]) -> bool:
    """Whether the test, or one of its parametrized variants, is in the set."""
    return any(test == case or test.startswith(f"{case}[") for test in tests)
