"""Runs parts of the gate, and keeps their results in one file for each commit."""

import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import msgspec

from tests.gate.parts import Part

PASSED = "passed"
FAILED = "FAILED"
NOT_RUN = "not run"

ALWAYS = ("test", "contract")
"""These parts run on each commit."""

HUNG = 5
"""A command is stopped after this many times the usual time of its part."""


class Result(msgspec.Struct):
    outcome: str = NOT_RUN
    seconds: int = 0
    note: str = ""
    commit: str = ""
    """Set if the part passed on an earlier commit."""


def results_in(folder: Path) -> dict[str, Result]:
    file = folder / "results.json"
    return msgspec.json.decode(file.read_bytes(), type=dict[str, Result]) if file.exists() else {}


class Gate:
    def __init__(self, parts: Sequence[Part], folder: Path, seed: int) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self._parts = parts
        self._saving = threading.Lock()
        self._interrupted = threading.Event()
        self._folder = folder
        self._file = folder / "results.json"
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        self._env = {**os.environ, "PATH": path, "SEED": str(seed), "RESULTS": str(folder)}
        self.results = {part.name: Result() for part in parts}
        self.results |= results_in(folder)

    def keep_passes(self, earlier: Path, repeated: Sequence[str]) -> None:
        """After a fix, take over what passed on an earlier commit and need not be repeated."""
        results = results_in(earlier)
        for part in self._parts:
            result = results.get(part.name, Result())
            is_open = self.results[part.name].outcome == NOT_RUN
            if is_open and result.outcome == PASSED and part.name not in (*ALWAYS, *repeated):
                # The contract counts these tests. The mutants must not trust them on new code.
                for report in earlier.glob(f"{part.name}.certified*"):
                    shutil.copy(report, self._folder / f"{part.name}.certified-earlier")
                result.commit = result.commit or earlier.name
                self._save(part, result)

    def run(self, names: Sequence[str] = ()) -> bool:
        """Run the named parts, or all, and return whether they have passed.

        A result of this commit stays, so that a race cannot be retried into a pass.
        """
        chosen = [part for part in self._parts if not names or part.name in names]
        for name in names:
            if self.results[name].commit:
                self.results[name] = Result()
        with ThreadPoolExecutor(1) as pool:
            second = pool.submit(self._run_parts, [part for part in chosen if part.lane == 2])
            try:
                self._run_parts([part for part in chosen if part.lane == 1])
                second.result()
            except BaseException:
                self._interrupted.set()  # Ctrl-C reaches only the main thread
                raise
        self._run_parts([part for part in chosen if part.lane is None])
        return all(self.results[part.name].outcome == PASSED for part in chosen)

    def _run_parts(self, parts: Sequence[Part]) -> None:
        for part in parts:
            if self.results[part.name].outcome == NOT_RUN:
                _say(f"{part.name}: about {part.minutes} min, see {self._log(part)}")
                self._run_part(part)
                _say(self._row(part.name))

    def table(self) -> str:
        return "\n".join(map(self._row, self.results))

    def _row(self, name: str) -> str:
        result = self.results[name]
        commit = "" if result.outcome == NOT_RUN else result.commit or self._folder.name
        row = f"{name:<12} {result.outcome:<8} {commit:<12} {result.seconds:>5} s  {result.note}"
        return row.rstrip()

    def _log(self, part: Part) -> Path:
        return self._folder / f"{part.name}.log"

    def _run_part(self, part: Part) -> None:
        for need in part.needs:
            if self._problem_of(need, part):
                self._save(part, Result(note=f"it needs `{need}` to succeed"))
                return
        began = time.monotonic()
        problems = []
        for command in part.commands:
            if problem := self._problem_of(command, part):
                problems.append(problem)
            seconds = round(time.monotonic() - began)
            if problems:  # saved at once, because an interruption must not forget a failure
                self._save(part, Result(FAILED, seconds, f"{problems[0]}; see {self._log(part)}"))
        if not problems:
            # pytest's last line has the number of skipped tests.
            last_line = self._log(part).read_text(errors="replace").splitlines()[-1]
            self._save(part, Result(PASSED, seconds, last_line[:100]))

    def _problem_of(self, command: str, part: Part) -> str:
        with self._log(part).open("a") as log:
            print(f"$ {command}", file=log, flush=True)
            process = subprocess.Popen(
                ["sh", "-c", command],
                env=self._env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        deadline = time.monotonic() + 60 * HUNG * part.minutes
        try:
            while (code := process.poll()) is None:
                if self._interrupted.wait(0.1):
                    raise KeyboardInterrupt
                if time.monotonic() > deadline:
                    return f"stopped after {HUNG * part.minutes} min"
        finally:
            _end_group(process)
        return f"exit code {code}" if code else ""

    def _save(self, part: Part, result: Result) -> None:
        with self._saving:
            self.results[part.name] = result
            draft = self._file.with_suffix(".new")
            draft.write_bytes(msgspec.json.format(msgspec.json.encode(self.results)))
            draft.replace(self._file)


def _say(line: str) -> None:
    print(f"{line}\n", end="", flush=True)  # one write, because both lanes print


def _end_group(process: subprocess.Popen[bytes]) -> None:
    """Ctrl-C comes first, because a chaos run has nodes, mounts and namespaces to remove."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(60)
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
