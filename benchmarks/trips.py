"""The requests of a node's start, and how many of them have to wait for one another.

On a distant broker the start takes that many round trips. The node starts a second time on its
folder. Each answer is held back, so that requests that can overlap do overlap.
"""

import asyncio
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final
from unittest.mock import patch

from benchmarks.mailboxes import company_of
from benchmarks.report import Report
from crewlet import Node, Turn
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.company import NodeSettings

HOLD_S: Final = 0.1
IN_A_ROW: Final = "round trips in a row"


class Trips:
    """A request is one deeper than the deepest one that was answered before it was sent."""

    def __init__(self) -> None:
        self.requests = 0
        self.deepest = 0

    @contextmanager
    def counting(self, hold_s: float) -> Iterator[None]:
        request = NatsConnection.request

        async def counted(*args: Any, **options: Any) -> Any:
            self.requests += 1
            depth = self.deepest + 1
            try:
                return await request(*args, **options)
            finally:
                await asyncio.sleep(hold_s)
                self.deepest = max(self.deepest, depth)

        with patch.object(NatsConnection, "request", counted):
            yield


def run(*, quick: bool) -> Report:
    report = Report("trips")
    for seats in (10,) if quick else (10, 1000):
        asyncio.run(measure(report, seats, HOLD_S / 5 if quick else HOLD_S))
    return report


async def measure(report: Report, seats: int, hold_s: float) -> None:
    trips = Trips()
    with tempfile.TemporaryDirectory() as data:

        def node() -> Node:
            company = company_of(seats)
            return Node(company, turn=_nothing, settings=NodeSettings(), data=data, web=False)

        async with node():
            pass
        again = node()
        with trips.counting(hold_s):
            await again.start()
        report.add(f"{seats} seats", IN_A_ROW, "", trips.deepest)
        report.add(f"{seats} seats", "requests", "", trips.requests)
        await again.stop()


async def _nothing(turn: Turn) -> None:
    return None
