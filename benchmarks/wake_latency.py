"""Time from the start of a write to the start of the turn that it wakes, on one embedded broker.

Run it with `python -m benchmarks.wake_latency`. `send` is a task put straight into the inbox.
"""

from __future__ import annotations

import asyncio
import json
import statistics
import tempfile
import time

from crewlet.company import parse_company
from crewlet.domains.tracker import commands
from crewlet.node import Node
from crewlet.statelog.envelope import OPERATOR, Author

COMPANY = "name: Bench\nproject: ENG\nroles: [{name: Dev}]\n"
WARM_UP, SAMPLES = 10, 200
PAUSE_S = 0.05


async def measure(data: str) -> dict[str, dict[str, float]]:
    started: asyncio.Queue[float] = asyncio.Queue()

    async def turn(_: object) -> None:
        started.put_nowait(time.perf_counter())

    async with Node(parse_company(COMPANY), turn=turn, data=data, web=False) as node:
        item = commands.CreateItem(title="Measure", project="ENG", assignee="dev")
        by = Author(name="bench", role=OPERATOR)
        ways = {
            "write": lambda: node.state_logs.write(commands.CREATE, item, by=by),
            "send": lambda: node.send("dev", "Measure"),
        }
        times_ms: dict[str, list[float]] = {name: [] for name in ways}
        for _ in range(WARM_UP + SAMPLES):
            for name, call in ways.items():
                began = time.perf_counter()
                await call()
                times_ms[name].append((await started.get() - began) * 1000)
                await asyncio.sleep(PAUSE_S)
    cuts = {name: statistics.quantiles(ms[WARM_UP:], n=100) for name, ms in times_ms.items()}
    return {
        name: {"p50_ms": round(q[49], 1), "p95_ms": round(q[94], 1)} for name, q in cuts.items()
    }


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        print(json.dumps(asyncio.run(measure(folder))))
