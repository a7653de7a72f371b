"""Folders and backups that 0.9.0 has written for weeks open with each task in its right state."""

import itertools
import json
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.released.checkout import ROOT, checkout, environment

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(1200)]

WITH_RETURNING_TIMERS = "1e9dec5c"
PROGRAM = Path(__file__).with_name("weeks_program.py")

DAYS_OFF = (0, 9, 20)
BACKUPS = ("", "backup", "backup with a login")
KINDS = ("soon", "expiring", "both", "next week", "next month", "held")


def play(code, folder, *arguments):
    command = [sys.executable, PROGRAM, *map(str, arguments)]
    subprocess.run(command, cwd=folder, env=environment(code), check=True)
    return json.loads((folder / "result.json").read_text())


@pytest.mark.certifies(2401)
@pytest.mark.parametrize("days", [1, 8, 20])
def test_each_waiting_task_runs_once_and_no_other(tmp_path, days):
    written = tmp_path / "written"
    written.mkdir()
    before = play(checkout(tmp_path / "code", WITH_RETURNING_TIMERS), written, "write", days)

    def read(case):
        days_off, backup = case
        folder = tmp_path / f"{days_off}-{BACKUPS.index(backup)}"
        shutil.copytree(written, folder, ignore=shutil.ignore_patterns("data") if backup else None)
        return play(ROOT, folder, "read", days_off, backup)

    cases = list(itertools.product(DAYS_OFF, BACKUPS))
    with ThreadPoolExecutor(len(cases)) as pool:
        results = dict(zip(cases, pool.map(read, cases), strict=True))

    texts = sorted(f"{kind} {day}" for kind in KINDS for day in range(days))
    for (days_off, backup), found in results.items():
        case = f"{backup or 'folder'} after {days_off} days"
        assert sorted(before + found["ran"]) == texts, case
        ahead = {
            f"{kind} {day}"
            for kind, delay in {"next week": 6.5, "next month": 27.5}.items()
            for day in range(days)
            if day + delay > days + days_off
        }
        assert set(found["listed"]) == ahead, case
    # This restore begins each TTL anew, so a slow machine still finds the row of the lost send.
    assert results[0, "backup with a login"]["lost"] == (["soon 0"] if days == 20 else [])
