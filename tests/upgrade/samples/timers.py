"""Delayed, expiring, cancelled and waiting tasks of 0.9.0, whose deleted timers can return."""

import subprocess
import sys
from pathlib import Path

from tests.released.checkout import WITH_TASKS, checkout, environment

PROGRAM = Path(__file__).parents[1] / "tasks_program.py"


def write(folder, cleanup):
    env = environment(checkout(folder / "code", WITH_TASKS))
    subprocess.run([sys.executable, PROGRAM, "leave_tasks"], cwd=folder, env=env, check=True)
    return folder / "data"
