"""Waiting, delayed, suspended and dead tasks of 0.9.1, and a timer that has returned."""

import subprocess
import sys

from tests.released.checkout import checkout, environment
from tests.upgrade import open_work_program

WITH_AGES = "6e93fe80"


def write(folder, cleanup):
    code = checkout(folder / "code", WITH_AGES)
    command = [sys.executable, open_work_program.__file__]
    subprocess.run(command, cwd=folder, env=environment(code), check=True, timeout=240)
    return folder / "data"
