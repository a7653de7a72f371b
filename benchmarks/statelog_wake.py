"""The time from a write to the tracker until the assignee's turn begins, on one node."""

import asyncio
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import Final

from benchmarks.report import Report
from benchmarks.rounds import in_turns
from benchmarks.rows import percentile
from benchmarks.statelog_rates import AUTHOR
from crewlet import Node, Turn
from crewlet.company import parse_company
from crewlet.features.work.tracker.writes.commands import CREATE, CreateItem

LIMIT: Final = "a message to the seat"
ITEM: Final = "an item for the seat"
SEATS: Final = 20
PAUSE_S: Final = 0.03
"""Lets the node settle one turn before the next is timed."""
TURN_S: Final = 60.0


async def measure(report: Report, wakes: int) -> None:
    roles = "".join(f"  - {{name: seat {n}, handle: s{n}}}\n" for n in range(SEATS))
    company = parse_company(f"name: many\nproject: ENG\nroles:\n{roles}", env={})
    began = asyncio.Queue[float]()

    async def note(turn: Turn) -> None:
        began.put_nowait(time.perf_counter())

    with tempfile.TemporaryDirectory() as folder:
        async with Node(company, turn=note, data=Path(folder), web=False) as node:
            ways = {
                LIMIT: lambda seat: node.send(seat, "hello"),
                ITEM: lambda seat: node.state_logs.write(
                    CREATE, CreateItem(title="hello", project="ENG", assignee=seat), by=AUTHOR
                ),
            }
            times: dict[str, list[float]] = defaultdict(list)
            for number, way in enumerate(in_turns(list(ways), 1 + wakes)):
                sent = time.perf_counter()
                await ways[way](f"s{number % SEATS}")
                times[way].append(1000 * (await asyncio.wait_for(began.get(), TURN_S) - sent))
                await asyncio.sleep(PAUSE_S)
    for per_cent in (50, 99):
        # The first call of each kind waits for the node's start.
        found = {way: percentile(sorted(taken[1:]), per_cent) for way, taken in times.items()}
        for way, value in found.items():
            report.add(way, f"until its turn, p{per_cent}", "ms", value, value / found[LIMIT])
