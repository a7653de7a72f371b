"""What a coding task costs in downloads and waiting, beside a person's shell.

Each item is done by a node with a scripted model, and then by a shell. The first is not timed.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.agent_loops import LocalTool
from benchmarks.agent_servers import LOCAL
from benchmarks.report import Report
from benchmarks.task_company import WITHIN_S, Plan, finish_item, running
from benchmarks.task_counts import count_checks, measure_flushes, started
from benchmarks.task_large import measure_large
from benchmarks.task_projects import Project, Registry, projects, serving, sh
from crewlet import Node
from crewlet.agents.models.scripted import Step
from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.framework.feature import Host, Parts
from crewlet.testing.local_company import LocalCompany

ROUNDS: Final = 15
THINK_S: Final = 0.3

_BWRAP: Final = "bwrap --ro-bind / / --dev /dev --proc /proc --unshare-all bash -c true"


@dataclass(frozen=True)
class Times:
    ready_s: float
    merged_s: float


class Person:
    """Has a clone, a repository and a home with caches, apart from the node's."""

    def __init__(self, folder: Path, project: Project) -> None:
        self._project = project
        self._clone = folder / "app"
        self._env = {"PATH": os.environ["PATH"], "HOME": str(folder)}
        self._clone.mkdir(parents=True)
        for name, text in {**project.files, ".gitignore": ".venv\nnode_modules\n*.pyc\n"}.items():
            (self._clone / name).write_text(text)
        self._sh(
            f"{project.lock}; git init -qb main; git config user.name A; git config user.email a@b;"
            "git add .; git commit -qm Start; git clone -q --bare . ../node.git;"
            "git clone -q --bare . ../own.git; git remote add origin ~/own.git; git fetch -q"
        )

    def work(self, name: str) -> Times:
        setup = self._project.setup
        check = self._project.check
        began = time.perf_counter()
        self._sh(f"git worktree add -qb {name} ../{name} origin/main; cd ../{name}; {setup}")
        ready_s = time.perf_counter() - began
        self._sh(
            f"cd ../{name}; echo x > {name}; {check}; git add -A; git commit -qm Work;"
            f"git push -q origin {name}; git worktree add -q --detach ../m{name} origin/main;"
            f"cd ../m{name}; git merge -q --no-ff -m Merge {name}; {setup}; {check};"
            "git push -q origin HEAD:main"
        )
        return Times(ready_s, time.perf_counter() - began)

    def _sh(self, script: str) -> None:
        sh(self._clone, script, self._env)


async def _item(company: LocalCompany, plan: Plan, project: Project, number: int) -> Times:
    """It ends with the turn, which is after the merge and the comment."""
    create = Step("workspace_create", {"path": f"item{number}", "text": "x\n"})
    test = Step("workspace_run", {"command": project.check})
    began = time.perf_counter()
    await finish_item(company, plan, f"ENG-{number}", create, test)
    if "Merged into" not in str(company.turns[0].work):
        raise RuntimeError(f"the item was not merged: {company.turns[0]}")
    return Times(plan.asked_at[0] - began, time.perf_counter() - began)


async def _commands_ms(node: Node, plan: Plan, think_s: float) -> list[float]:
    """Return how much longer each round with an empty command takes than one with an empty tool."""
    steps = []
    for number in range(ROUNDS):
        steps.append(Step("workspace_run", {"command": f"true {think_s} {number}"}))
        steps.append(Step(LOCAL, {"text": f"step {number}"}))
    plan.follow(*steps, think_s=think_s)
    await node.request("dev", "Run nothing", timeout_s=WITHIN_S)
    took = [plan.asked_at[at + 1] - plan.answered_at[at] for at in range(len(steps))]
    return [1000 * (one - median(took[1::2])) for one in took[::2]]


async def _empty_commands(report: Report, name: str, node: Node, plan: Plan) -> None:
    for metric, think_s in (("an empty command", THINK_S), ("the same, back to back", 0.0)):
        ours = await _commands_ms(node, plan, think_s)
        bare = 1000 * median(_bare_command_s() for _ in range(ROUNDS))
        report.add_rounds(name, metric, "ms", ours, [one / bare for one in ours])


def _bare_command_s() -> float:
    began = time.perf_counter()
    subprocess.run(_BWRAP.split(), check=True)
    return time.perf_counter() - began


async def _local_tool(host: Host) -> Parts:
    return Parts(tools=(LocalTool(),))


async def _measure(
    report: Report, name: str, project: Project, registry: Registry, folder: Path, items: int
) -> None:
    person = Person(folder, project)
    workspace = {"repo": "node.git", "base": "main", "network": [registry.address]}
    workspace |= {"setup": project.setup, "check": project.check}
    pairs = []
    sent = []
    gits = []
    async with running(folder, workspace, _local_tool) as (company, plan):
        for number in range(1, items + 1):
            print(f"task: {name}, item {number} of {items}", file=sys.stderr)
            registry.sent.clear()
            with started() as commands:
                times = await _item(company, plan, project, number)
            sent.append(sum(registry.sent))
            gits.append(sum(argv[0] == "git" for argv in commands))
            if number == 1:
                downloads = registry.sent.count(max(registry.sent))
            pairs.append((times, await asyncio.to_thread(person.work, f"item{number}")))
        await _empty_commands(report, name, company.node, plan)
    report.add(name, "downloads of a package by the first task", "times", downloads)
    report.add(name, "git commands of a later task", "commands", median(gits[1:]))
    report.add(name, "downloaded by the first task", "KB", sent[0] / 1000)
    shares = [one / sent[0] for one in sent[1:]]
    report.add(name, "by a later task", "KB", mean(sent[1:]) / 1000, mean(shares), shares)
    for metric, field in (("to the first request", "ready_s"), ("to merged", "merged_s")):
        ours = [getattr(times, field) for times, _ in pairs[1:]]
        limits = [getattr(times, field) for _, times in pairs[1:]]
        report.add_pairs(name, metric, "s", ours, limits)


def run(*, quick: bool) -> Report:
    report = Report("task")
    if not shutil.which("bwrap") or why_unavailable():
        report.missing("crewlet", "bwrap does not work here")
        return report
    with TemporaryDirectory() as packages, serving(Path(packages)) as registry:
        for name, project in projects(f"http://{registry.address}").items():
            if name != "pip" and not shutil.which(name):
                report.missing(name, "it is not on the PATH")
                continue
            try:
                sh(registry.folder, project.download)
            except RuntimeError:
                report.missing(name, "its packages could not be downloaded")
                continue
            with TemporaryDirectory() as folder:
                items = 2 if quick else project.items
                asyncio.run(_measure(report, name, project, registry, Path(folder), items))
    with TemporaryDirectory() as folder:
        asyncio.run(count_checks(report, Path(folder, "ask")))
        asyncio.run(measure_flushes(report, Path(folder, "flushes"), pairs=1 if quick else 40))
        asyncio.run(measure_large(report, Path(folder, "large"), items=1 if quick else 15))
    return report
