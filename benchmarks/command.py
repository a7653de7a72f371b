"""CPU time of `crewlet work ls` against a running node, beside a Python that does nothing.

The start-up hooks of an environment, such as that of an editable install, make the limit dearer.
So each program also runs in an empty environment that finds the same packages by their paths.
"""

import asyncio
import os
import subprocess
import sys
import sysconfig
import tempfile
import venv
from collections import defaultdict
from pathlib import Path
from typing import Final

import crewlet
from benchmarks.report import Report
from benchmarks.rounds import compare, in_turns
from crewlet.company import parse_company
from crewlet.features.work.tracker.writes import commands
from crewlet.storage.statelog.envelope import SYSTEM, Author

COMPANY: Final = "name: Bench\nproject: ENG\nroles: [{name: dev}]\n"
ITEMS: Final = 20

LIMIT: Final = "python -c 1"
LISTING: Final = "crewlet work ls"
PROGRAMS: Final = {
    LIMIT: ("1",),
    "importing click and msgspec": ("import click, msgspec",),
    LISTING: ("from crewlet.cli.entry import main; main()", "work", "ls"),
}


def run(*, quick: bool) -> Report:
    report = Report("command")
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(_with_node(report, Path(folder), 1 if quick else 21))
    return report


async def _with_node(report: Report, folder: Path, rounds: int) -> None:
    company = parse_company(COMPANY)
    by = Author(name="benchmark", role=SYSTEM)
    async with crewlet.Node(company, turn=_idle, data=folder / "data", web=False) as node:
        for number in range(ITEMS):
            item = commands.CreateItem(project="ENG", title=f"Item {number}")
            await node.state_logs.write(commands.CREATE, item, by=by)
        await asyncio.to_thread(_measure, report, folder, rounds)


async def _idle(turn: object) -> None:
    """No item has an assignee."""


def _measure(report: Report, folder: Path, rounds: int) -> None:
    pythons = {"as installed": sys.executable, "without hooks": _plain_python(folder / "plain")}
    for install, python in pythons.items():
        _cpu_ms(python, LISTING, folder)  # compiles the modules
        measured = defaultdict(list)
        for program in in_turns(list(PROGRAMS), rounds):
            measured[program].append(_cpu_ms(python, program, folder))
        compare(report, measured, LIMIT, install, "ms CPU")


def _plain_python(folder: Path) -> str:
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/*/site-packages")
    paths = (Path(crewlet.__file__).parents[1], sysconfig.get_path("purelib"))
    (packages / "paths.pth").write_text("".join(f"{path}\n" for path in paths))
    return str(folder / "bin" / "python")


def _cpu_ms(python: str, program: str, folder: Path) -> float:
    """The few variables leave out those that change Python's start or name another node."""
    env = {"CREWLET_DATA": str(folder / "data"), "PYTHONPYCACHEPREFIX": str(folder / "compiled")}
    command = [python, "-c", *PROGRAMS[program]]
    with subprocess.Popen(command, cwd=folder, env=env, stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        printed = child.stdout.read()
        _, status, usage = os.wait4(child.pid, 0)
    if status or (program == LISTING and printed.count(b"ENG-") != ITEMS):
        raise RuntimeError(f"{program} failed after printing {printed!r}")
    return 1000 * (usage.ru_utime + usage.ru_stime)
