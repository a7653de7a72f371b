"""What the node itself spends on an item, with a check that does nothing."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from statistics import median
from typing import Any, Final
from unittest.mock import patch

from benchmarks.report import Report
from benchmarks.task_company import WITHIN_S, Plan, finish_item, running
from benchmarks.task_projects import sh
from crewlet.agents.models.scripted import Step
from crewlet.agents.processes.process import ChildProcess
from crewlet.agents.workspaces import durable
from crewlet.common import disk
from crewlet.features.landing.checks.git import own_checkout
from crewlet.testing.local_company import LocalCompany

NAME: Final = "an empty check"
CHECK: Final = "true the-check"


@contextmanager
def started() -> Iterator[list[list[str]]]:
    """Collect the command line of each process that the node starts."""
    commands: list[list[str]] = []
    start = ChildProcess.start

    async def noting(child: ChildProcess, argv: Sequence[str], *args: Any) -> None:
        commands.append(list(argv))
        await start(child, argv, *args)

    with patch.object(ChildProcess, "start", noting):
        yield commands


def new_workspace(folder: Path, merge: str) -> dict[str, object]:
    folder.mkdir()
    commit = "git -c user.name=A -c user.email=a@b commit -qm Start"
    sh(folder, f"git init -qb main app; cd app; touch a; git add a; {commit}")
    return {"repo": "app", "base": "main", "check": CHECK, "tests": ["tests"], "merge": merge}


async def merge_item(company: LocalCompany, plan: Plan, number: int) -> None:
    """Each edits the same file, so that only the history grows."""
    key = f"ENG-{number}"
    await finish_item(company, plan, key, Step("workspace_run", {"command": f"echo {key} > a"}))
    for request in company.approvals:
        await company.approve(request)
    async with asyncio.timeout(WITHIN_S):
        while (await company.work.get(key))["state"] != "done":  # noqa: ASYNC110 - no event
            await asyncio.sleep(0.05)


async def count_checks(report: Report, folder: Path) -> None:
    async with running(folder, new_workspace(folder, "ask")) as (company, plan):
        with started() as commands:
            await merge_item(company, plan, 1)
    runs = sum(CHECK in " ".join(argv) for argv in commands if argv[0] != "git")
    report.add(NAME, "checks of an approved item", "runs", runs)


@contextmanager
def _without_flushes() -> Iterator[None]:
    """Neither git nor the node flushes a file. The broker still syncs its records."""
    with (
        patch.object(disk, "flush"),
        patch.object(disk, "flush_named"),
        patch.object(disk, "flush_everything"),
        patch.object(durable, "_flush"),
        patch.object(durable, "flush_settings", tuple),
        patch.object(own_checkout, "flush_settings", tuple),
    ):
        yield


async def measure_flushes(report: Report, folder: Path, pairs: int) -> None:
    """The two items of a pair take turns to go first. The very first item is not timed."""
    took_s: dict[bool, list[float]] = {True: [], False: []}
    order = [(True, False, False, True)[at % 4] for at in range(2 * pairs)]
    async with running(folder, new_workspace(folder, "auto")) as (company, plan):
        await merge_item(company, plan, 1)
        for number, flushes in enumerate(order, 2):
            with nullcontext() if flushes else _without_flushes():
                began = time.perf_counter()
                await merge_item(company, plan, number)
                took_s[flushes].append(time.perf_counter() - began)
    report.add(NAME, "to merged, without flushes", "s", median(took_s[False]))
    report.add_pairs(NAME, "with them", "s", took_s[True], took_s[False])
