"""Runs pytest while its processes are paused at random, as on an overloaded machine.

    python -m tests.stalls [--seed N] [--longest SECONDS] -- [PYTEST ARGUMENTS]

A test that fails only here has a race, or has found one in the product. Linux only.
"""

import argparse
import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path


def descendants(pid: int) -> list[int]:
    children: list[int] = []
    with contextlib.suppress(OSError):  # the process or a thread has ended
        for listing in Path(f"/proc/{pid}/task").glob("*/children"):
            children += map(int, listing.read_text().split())
    return [pid, *(one for child in children for one in descendants(child))]


def pause(pid: int, seconds: float) -> None:
    """Pause a process, unless a test has stopped it: continuing it would spoil that test."""
    with contextlib.suppress(OSError):
        if Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "T":
            return
        os.kill(pid, signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            os.kill(pid, signal.SIGCONT)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--longest", type=float, default=0.4, help="longest pause in seconds")
    parser.add_argument("pytest", nargs="*")
    arguments = parser.parse_args()
    chance = random.Random(arguments.seed)
    with subprocess.Popen([sys.executable, "-m", "pytest", *arguments.pytest]) as tests:
        while tests.poll() is None:
            time.sleep(chance.uniform(0, 0.05))
            # Squared, so that short pauses, which reorder steps, are the most frequent.
            pause(chance.choice(descendants(tests.pid)), arguments.longest * chance.random() ** 2)
    return tests.returncode


if __name__ == "__main__":
    sys.exit(main())
