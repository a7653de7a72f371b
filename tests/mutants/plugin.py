"""Pytest plugin (`-p tests.mutants.plugin`) that applies the mutant named by CREWLET_MUTANT.

`--mutant-report=FILE` writes each test's result for the campaign.
"""

import os
import traceback
from collections.abc import Generator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from tests.mutants.mutant import VARIABLE, Patches, Stale
from tests.mutants.report import Report, Test


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--mutant-report", metavar="FILE", help="write each test's result")


def pytest_configure(config: pytest.Config) -> None:
    path = config.getoption("--mutant-report")
    run = MutantRun(Path(path) if path else None)
    try:
        run.plant(os.environ.get(VARIABLE, ""))
    except Stale as error:
        run.report.stale = str(error)
        run.write()
        raise pytest.UsageError(f"stale: {error}") from error
    config.pluginmanager.register(run)


class MutantRun:
    """Applies the mutant of this run and records each test's result."""

    def __init__(self, path: Path | None) -> None:
        self.report = Report()
        self._path = path
        self._patches = Patches()

    def plant(self, name: str) -> None:
        if not name:
            return
        from tests.mutants.catalogue import MUTANTS

        if name not in MUTANTS:
            raise pytest.UsageError(f"{VARIABLE}={name}: no such mutant in tests/mutants/catalogue")
        self._patches = MUTANTS[name].apply()
        _disable_shrinking()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.when == "call" or report.outcome != "passed":
            self.report.tests.append(Test(item.nodeid, report.when or "", *_result(report, call)))
        return report

    def pytest_sessionfinish(self) -> None:
        self.report.broken = self._patches.broken
        self._patches.undo()
        self.write()

    def write(self) -> None:
        if self._path is not None:
            self._path.write_bytes(msgspec.json.encode(self.report))


def _disable_shrinking() -> None:
    """Turn off shrinking: the first failing example is enough to catch a mutant.

    A test's own hypothesis settings inherit from this profile.
    """
    from hypothesis import Phase, settings

    settings.register_profile("mutants", phases=(Phase.explicit, Phase.reuse, Phase.generate))
    settings.load_profile("mutants")


def _result(report: pytest.TestReport, call: pytest.CallInfo[Any]) -> tuple[str, str]:
    """Return the outcome and, for a failure, its type with its message or source line."""
    if call.excinfo is None:
        return report.outcome, ""
    error = call.excinfo.value
    frames = traceback.extract_tb(error.__traceback__)
    line = frames[-1].line if frames else ""
    message = (str(error).splitlines() or [""])[0] or line or ""
    return report.outcome, f"{type(error).__name__}: {message}"[:200]
