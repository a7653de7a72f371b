"""What a small item costs in a repository of 2,600 files, with a `setup` that does nothing."""

import asyncio
import os
import time
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.report import Report
from benchmarks.task_company import finish_item, running
from benchmarks.task_counts import CHECK, started
from benchmarks.task_projects import sh
from crewlet.agents.models.scripted import Step

NAME: Final = "2,600 files"


def new_workspace(folder: Path) -> dict[str, object]:
    for number in range(2600):
        file = folder / "app" / f"part{number // 50}" / f"file{number}.py"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("".join(f"value_{number}_{line} = {line}\n" for line in range(200)))
    commit = "git -c user.name=A -c user.email=a@b commit -qm Start"
    sh(folder / "app", f"git init -qb main; git add .; {commit}; git clone -q --bare . ../node.git")
    return {"repo": "node.git", "base": "main", "setup": "true", "check": CHECK}


def _worktree_s(folder: Path, name: str) -> float:
    began = time.perf_counter()
    sh(folder / "app", f"git worktree add -qb {name} ../{name}")
    return time.perf_counter() - began


def _cpu_s() -> float:
    """Return the CPU time of this process and of its children that have ended."""
    return sum(os.times()[:4])


async def measure_large(report: Report, folder: Path, items: int) -> None:
    """The first item clones the repository, and is left out."""
    ready_s, worktree_s, cpu_s, gits = [], [], [], []
    async with running(folder, new_workspace(folder)) as (company, plan):
        for number in range(1, items + 2):
            edit = Step("workspace_run", {"command": f"echo x > item{number}"})
            began, cpu_before_s = time.perf_counter(), _cpu_s()
            with started() as commands:
                await finish_item(company, plan, f"ENG-{number}", edit)
            cpu_s.append(_cpu_s() - cpu_before_s)
            ready_s.append(plan.asked_at[0] - began)
            gits.append(sum(argv[0] == "git" for argv in commands))
            worktree_s.append(await asyncio.to_thread(_worktree_s, folder, f"item{number}"))
    report.add_pairs(NAME, "to the first request", "s", ready_s[1:], worktree_s[1:])
    report.add(NAME, "git commands of an item", "commands", median(gits[1:]))
    report.add(NAME, "CPU of an item", "s", median(cpu_s[1:]))
