"""Run one program of `programs/` as a user would: a process in an empty directory."""

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import psutil

HERE = Path(__file__).parent
PROGRAMS = sorted(path.stem for path in HERE.glob("programs/*.py") if "support" not in path.stem)
TIMEOUT_S = 110


def processes_in(folder: str) -> list[psutil.Process]:
    """An ended process has no working directory."""
    inside = f"{Path(folder).resolve()}/"
    return [one for one in psutil.process_iter(["cwd"]) if f"{one.info['cwd']}/".startswith(inside)]


def end_detached_runs(folder: str) -> None:
    """They outlive their node's process group, and would write while the folder is removed."""
    while processes := processes_in(folder):
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                process.kill()


def run_program(name: str, env: Mapping[str, str], *arguments: str) -> None:
    """Raise AssertionError with the program's output unless it exits with 0."""
    # PYTHONSAFEPATH would hide `support`, and PYTHONOPTIMIZE would remove the assertions.
    dropped = ("CREWLET_", "PYTHONSAFEPATH", "PYTHONOPTIMIZE")
    env = {key: value for key, value in env.items() if not key.startswith(dropped)}
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as output:
        program = subprocess.Popen(
            [sys.executable, HERE / "programs" / f"{name}.py", *arguments],
            cwd=folder,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            ended = f"exited with {program.wait(TIMEOUT_S)}"
        except subprocess.TimeoutExpired:
            ended = f"did not end within {TIMEOUT_S} s"
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)
            program.wait()
            end_detached_runs(folder)
        output.seek(0)
        assert program.returncode == 0, f"programs/{name}.py {ended}:\n{output.read()[-8000:]}"
