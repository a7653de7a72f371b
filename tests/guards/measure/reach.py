"""Which quick tests take which branches of each guard, as coverage.py has measured it."""

from __future__ import annotations

import difflib
import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

import coverage
import msgspec

from tests.guards.measure import GUARDS, RESULTS, ROOT

SETTINGS = """
[run]
branch = True
parallel = True
patch = _exit
context = ${{GUARDS_TEST-}}
data_file = {folder}/coverage
disable_warnings = no-data-collected
include = {files}
"""


class Guard(msgspec.Struct):
    source: list[str] = []
    arcs: dict[str, set[tuple[int, int]]] = {}
    """By test. A negative line is the entry to a function, or the exit from it."""

    def follow(self, source: list[str]) -> None:
        """Keep what is known of the lines that an edit has only moved."""
        if source == self.source:
            return
        blocks = difflib.SequenceMatcher(None, self.source, source, False).get_matching_blocks()
        moved = {old + n: new + n for old, new, size in blocks for n in range(1, size + 1)}
        moved |= {-old: -new for old, new in moved.items()}
        self.source = source
        self.arcs = {
            test: {(moved[a], moved[b]) for a, b in arcs if a in moved and b in moved}
            for test, arcs in self.arcs.items()
        }

    def tests_by_line(self) -> dict[int, set[str]]:
        tests = defaultdict(set)
        for test, arcs in self.arcs.items():
            for _, line in arcs:
                tests[line].add(test)
        return tests


class Reach(msgspec.Struct):
    guards: dict[str, Guard] = {}
    seconds: dict[str, float] = {}

    @classmethod
    def load(cls) -> Reach:
        path = RESULTS / "reach.json"
        reach = msgspec.json.decode(path.read_bytes(), type=cls) if path.exists() else cls()
        for file in GUARDS:
            reach.guards.setdefault(file, Guard()).follow((ROOT / file).read_text().splitlines())
        return reach

    def save(self) -> None:
        RESULTS.mkdir(exist_ok=True)
        (RESULTS / "reach.new").write_bytes(msgspec.json.encode(self))
        (RESULTS / "reach.new").replace(RESULTS / "reach.json")

    def measure(self, arguments: list[str]) -> int:
        """Run the quick tests among pytest's `arguments`, and return its exit code."""
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            files = ",".join(str(ROOT / file) for file in GUARDS)
            (folder / "settings").write_text(SETTINGS.format(folder=folder, files=files))
            (folder / "seconds").touch()
            variables = {
                "COVERAGE_PROCESS_START": str(folder / "settings"),
                "GUARDS_SECONDS": str(folder / "seconds"),
            }
            options = ["-p", f"{__package__}.contexts", "-m", "quick", *arguments]
            command = [sys.executable, "-m", "pytest", *options]
            code = subprocess.call(command, cwd=ROOT, env=os.environ | variables)
            self._read(folder)
        return code

    def _read(self, folder: Path) -> None:
        ran = dict(map(json.loads, (folder / "seconds").read_text().splitlines()))
        self.seconds |= ran
        for guard in self.guards.values():
            guard.arcs = {test: arcs for test, arcs in guard.arcs.items() if test not in ran}
        for part in folder.glob("coverage.*"):
            data = coverage.CoverageData(str(part))
            data.read()
            for path in data.measured_files():
                guard = self.guards[str(Path(path).relative_to(ROOT))]
                data.set_query_contexts(None)
                for test in set().union(*data.contexts_by_lineno(path).values()):
                    data.set_query_context(test)
                    guard.arcs.setdefault(test, set()).update(data.arcs(path))

    def report(self, files: list[str]) -> None:
        measurement = coverage.Coverage(data_file=None, branch=True, config_file=False)
        arcs = {str(ROOT / one): set().union(*self.guards[one].arcs.values()) for one in files}
        measurement.get_data().add_arcs(arcs)
        measurement.report(list(arcs), show_missing=True, skip_covered=True)
        exits = [one for path in arcs for one in measurement.branch_stats(path).values()]
        print(f"{sum(n for _, n in exits)} of {sum(n for n, _ in exits)} branches are taken")
