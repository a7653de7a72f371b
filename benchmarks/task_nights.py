"""Whether an item costs more on a node that has worked for many nights.

An aged node and a young one do their items in turns, so a drift of the machine's speed affects
both alike. Each has its own process, and so pays for its own heap and background work.
"""

import asyncio
import multiprocessing
import os
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import batched, count
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final
from unittest.mock import patch

from benchmarks.report import Report
from benchmarks.rounds import in_turns
from benchmarks.task_company import running
from benchmarks.task_counts import NAME, merge_item, new_workspace
from benchmarks.task_projects import sh
from crewlet import logs
from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.features.landing.checks.background import closed

FREE_S: Final = 3.0
"""A night here takes about a minute, and must pay for freeing its own checkouts."""
ROUND_ITEMS: Final = 10
"""Enough items for a round to include its share of the node's background work."""


def run(*, quick: bool) -> Report:
    report = Report("task_nights")
    if not shutil.which("bwrap") or why_unavailable():
        report.missing("crewlet", "bwrap does not work here")
        return report
    nights, items = (3, 1) if quick else (10, 30)
    with TemporaryDirectory() as folder:
        measure_nights(report, Path(folder), nights, items)
    return report


def measure_nights(report: Report, folder: Path, nights: int, items: int) -> None:
    with _node(folder / "aged") as aged:
        for night in range(1, nights - 1):
            print(f"task: night {night} of {nights}", file=sys.stderr)
            _night([aged], items)
        print("task: the last two nights, beside a young node", file=sys.stderr)
        with _node(folder / "young") as young:
            _night([young, aged], items)
            second_s, last_s = _night([young, aged], items)
            print("task: a night without what expires in a week", file=sys.stderr)
            for name, node in {"young": young, "aged": aged}.items():
                _delete_expiring(folder / name)
                _work(node, items=2)  # their fetches prune the node's clone
            young_s, aged_s = _night([young, aged], items)
    report.add(NAME, "CPU of an item in the second night", "s", median(second_s))
    report.add_pairs(NAME, "in the last night", "s", last_s, second_s)
    report.add_pairs(NAME, "without merged branches and their records", "s", aged_s, young_s)


def _delete_expiring(folder: Path) -> None:
    """Delete the merged branches and the records of freed checkouts, as a node does in a week."""
    orders = "git for-each-ref --format='delete %(refname)' refs/heads/crewlet"
    sh(folder / "app", f"{orders} | git update-ref --stdin")
    for record in folder.glob("data/workspaces/seats/*/*.json"):
        if not record.with_suffix("").exists():
            record.unlink()


def _night(nodes: Sequence[Connection], items: int) -> list[tuple[float, ...]]:
    """Return each node's CPU time for an item, in seconds, in each round of the night."""
    rounds = [_round(nodes, len(some)) for some in batched(range(items), ROUND_ITEMS, strict=False)]
    return list(zip(*rounds, strict=True))


def _round(nodes: Sequence[Connection], items: int) -> list[float]:
    began_s = {node: _work(node, items=0) for node in nodes}
    for node in in_turns(nodes, items):
        _work(node, items=1)
    return [(_work(node, items=0) - began_s[node]) / items for node in nodes]


def _work(node: Connection, items: int) -> float:
    """Return the CPU time so far of the node and the processes that it has waited for."""
    node.send(items)
    return float(node.recv())


@contextmanager
def _node(folder: Path) -> Iterator[Connection]:
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(target=_main, args=(folder, theirs))
    with theirs:
        process.start()
    try:
        yield ours
    finally:
        ours.close()
        process.join()


def _main(folder: Path, orders: Connection) -> None:
    logs.configure()
    with patch.object(closed, "SWEEP_EVERY_S", FREE_S):
        asyncio.run(_serve(folder, orders))


async def _serve(folder: Path, orders: Connection) -> None:
    numbers = count(1)
    async with running(folder, new_workspace(folder, "auto")) as (company, plan):
        with suppress(EOFError):  # the benchmark has ended
            while True:
                for _ in range(await asyncio.to_thread(orders.recv)):
                    await merge_item(company, plan, next(numbers))
                orders.send(sum(os.times()[:4]))
