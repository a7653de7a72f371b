"""Which quick tests reach which lines of a file, as coverage.py has measured it."""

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

from tests.guards.measure import RESULTS, ROOT

SETTINGS = """
[run]
branch = True
# The default core reports a line only once in a process, and so only for one test.
core = ctrace
parallel = True
patch = _exit
context = ${{GUARDS_TEST-}}
data_file = {folder}/coverage
disable_warnings = no-data-collected
include = {files}
"""


class Covered(msgspec.Struct):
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
    files: dict[str, Covered] = {}
    seconds: dict[str, float] = {}

    @classmethod
    def load(cls) -> Reach:
        path = RESULTS / "reach.json"
        reach = msgspec.json.decode(path.read_bytes(), type=cls) if path.exists() else cls()
        reach.files = {file: one for file, one in reach.files.items() if (ROOT / file).exists()}
        reach.add(set(reach.files))
        return reach

    def add(self, files: set[str]) -> bool:
        """Take the present text of these files. Return whether one was never measured."""
        has_new = not files <= self.files.keys()
        for file in files:
            self.files.setdefault(file, Covered()).follow((ROOT / file).read_text().splitlines())
        return has_new

    def save(self) -> None:
        RESULTS.mkdir(exist_ok=True)
        (RESULTS / "reach.new").write_bytes(msgspec.json.encode(self))
        (RESULTS / "reach.new").replace(RESULTS / "reach.json")

    def measure(self, arguments: list[str]) -> int:
        """Run the quick tests among pytest's `arguments`, and return its exit code."""
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            files = ",".join(str(ROOT / file) for file in self.files)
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
        for covered in self.files.values():
            covered.arcs = {test: arcs for test, arcs in covered.arcs.items() if test not in ran}
        for part in folder.glob("coverage.*"):
            data = coverage.CoverageData(str(part))
            data.read()
            for path in data.measured_files():
                covered = self.files[str(Path(path).relative_to(ROOT))]
                data.set_query_contexts(None)
                for test in set().union(*data.contexts_by_lineno(path).values()):
                    data.set_query_context(test)
                    covered.arcs.setdefault(test, set()).update(data.arcs(path))
