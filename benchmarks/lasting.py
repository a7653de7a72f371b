"""Ten minutes of `request` with an id at saturation: whether the rate holds, and what is stored."""

import asyncio
import tempfile
from pathlib import Path
from statistics import median
from typing import Final

import psutil

from benchmarks import load
from benchmarks.peers import embedded_node
from benchmarks.peers.workflows import INPUT
from benchmarks.report import Report
from crewlet import Node
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker

CALLERS: Final = 32
PARTS: Final = 10


def run(*, quick: bool) -> Report:
    report = Report("lasting")
    asyncio.run(measure(report, part_s=0.05 if quick else 60.0))
    return report


async def measure(report: Report, part_s: float) -> None:
    """A ratio refers to the median of the parts."""
    rows = []
    process = psutil.Process()
    with tempfile.TemporaryDirectory() as folder:
        async with embedded_node.open_node(Path(folder)) as node:
            call = await embedded_node.placed(node, INPUT, named=True)
            for _ in range(PARTS):
                before = sum(load.cpu_by_pid(process).values())
                count, took_s = await load.saturate(call, CALLERS, part_s)
                spent_s = sum(load.cpu_by_pid(process).values()) - before
                rows.append(
                    {
                        ("rate", "turns/s"): count / took_s,
                        ("cpu of all processes", "ms/turn"): 1000 * spent_s / count,
                        ("in the seats' stream", "messages"): await _stored(node, names.AGENT),
                        ("in the bucket of attempts", "rows"): await _stored(node, names.ATTEMPTS),
                        ("memory of the node", "MiB"): process.memory_info().rss / 2**20,
                    }
                )
    usual = median(row["rate", "turns/s"] for row in rows)
    for number, row in enumerate(rows, 1):
        for (metric, unit), value in row.items():
            ratio = value / usual if metric == "rate" else None
            report.add(f"minute {number}", metric, unit, value, ratio)


async def _stored(node: Node, stream: str) -> int:
    assert isinstance(node.broker, JetStreamBroker)
    info = await node.broker._api.call(f"STREAM.INFO.{stream}")
    return int(info["state"]["messages"])
