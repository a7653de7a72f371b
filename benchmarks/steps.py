"""Durable steps a second beside those of DBOS, and whether a late step takes longer."""

import asyncio
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from typing import Final

from benchmarks.peers import step_apps, workflows
from benchmarks.report import Report
from benchmarks.rounds import in_turns
from crewlet import Node, Turn
from crewlet.company import parse_company

STEPS: Final = 200


def run(*, quick: bool) -> Report:
    report = Report("steps")
    beside_dbos(report, rounds=1 if quick else 3, span_s=0.05 if quick else 0.3)
    asyncio.run(late_steps(report, tasks=2 if quick else 10, earlier=10 if quick else 1000))
    return report


def beside_dbos(report: Report, rounds: int, span_s: float) -> None:
    """A ratio refers to the faster form of DBOS in the same round."""
    subjects = list(step_apps.SUBJECTS)
    if why := workflows.missing("dbos, postgres"):
        report.missing("dbos", why)
        subjects = [name for name in subjects if not name.startswith("dbos")]
    measured = defaultdict(list)
    for subject in in_turns(subjects, rounds):
        command = [sys.executable, "-m", step_apps.__name__, subject, str(span_s)]
        printed = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
        measured[subject].append(json.loads(printed.splitlines()[-1]))
    peers = [rates for name, rates in measured.items() if name.startswith("dbos")]
    for case, (steps, callers) in enumerate(step_apps.CASES):
        metric = f"{steps} a task, {'one task' if callers == 1 else f'{callers} tasks'} at a time"
        limits = [max(one[case] for one in round_) for round_ in zip(*peers, strict=True)]
        for subject, rounds_ in measured.items():
            own = [rates[case] for rates in rounds_]
            ratios = [mine / limit for mine, limit in zip(own, limits, strict=False)]
            report.add_rounds(subject, metric, "steps/s", own, ratios)


async def late_steps(report: Report, tasks: int, earlier: int) -> None:
    """A task's first step also reads which steps it has, so the ratios refer to the second."""
    took_ms: dict[tuple[str, int], list[float]] = defaultdict(list)

    async def work(turn: Turn) -> None:
        for number in range(1, int(turn.text) + 1):
            began = time.perf_counter()
            await turn.step(f"step {number}", step_apps.receipt)
            took_ms[turn.events[0].sender, number].append(1000 * (time.perf_counter() - began))

    new, long = "a new conversation", f"after {earlier:,} turns"
    with tempfile.TemporaryDirectory() as data:
        async with Node(parse_company(step_apps.COMPANY), turn=work, data=data, web=False) as node:
            for _ in range(earlier):
                await node.request("dev", "1", conversation="long")
            for number in range(tasks):
                await node.request("dev", str(STEPS), conversation=f"new-{number}", sender=new)
                await node.request("dev", str(STEPS), conversation="long", sender=long)
    for subject in (new, long):
        for number in (1, 2, STEPS):
            own = took_ms[subject, number]
            report.add_pairs(subject, f"step {number}", "ms", own, took_ms[new, 2])
