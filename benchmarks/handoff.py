"""How long a seat is without a node when its node leaves, on one server.

Two nodes are separate processes. One has all seats, the other has just joined, and the first one
leaves; then they swap roles. The time runs from the release of each seat's lease until the other
node has attached its mailboxes. `fleet` measures a node that is killed.
"""

import asyncio
import tempfile
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

import nats

from benchmarks.cluster import open_servers
from benchmarks.member import Member, Order, until
from benchmarks.report import OURS, Report
from benchmarks.rows import Rows, percentile

MOVED_S: Final = 300.0
TTL_S: Final = 20.0

FULL: Final = {1: 5, 1000: 3}
QUICK: Final = {2: 1}
"""Hand-overs for each number of seats."""

SPARE_ROUNDS: Final = 20
"""Run only while there is no figure. A round gives none if this process was so slow that it heard
of each release after the seat was attached again."""


def run(*, quick: bool) -> Report:
    report = Report("handoff")
    for seats, rounds in (QUICK if quick else FULL).items():
        asyncio.run(measure(report, seats, rounds))
    return report


async def measure(report: Report, seats: int, rounds: int) -> None:
    gaps: list[float] = []
    async with _pair(seats) as (leaving, staying, rows):
        await leaving.start()
        await until(lambda: len(leaving.established) == seats, MOVED_S)
        for done in range(rounds + SPARE_ROUNDS):
            if gaps and done >= rounds:
                break
            await staying.start()
            gaps += await _hand_over(leaving, staying, rows, seats)
            leaving, staying = staying, leaving
    what = "1 seat" if seats == 1 else f"{seats} seats"
    if not gaps:
        raise RuntimeError(f"{what}: no seat was handed over")
    for per_cent in (50, 99):
        report.add(OURS, f"{what}, p{per_cent}", "ms", 1000 * percentile(sorted(gaps), per_cent))


async def _hand_over(leaving: Member, staying: Member, rows: Rows, seats: int) -> list[float]:
    """Seconds without a node, for each seat that had to move."""
    rows.forget()
    already = set(staying.established)
    leaving.ask_to_stop()
    await until(lambda: len(staying.established) == seats, MOVED_S)
    await leaving.ended()
    return rows.gaps({seat: at for seat, at in staying.established.items() if seat not in already})


@asynccontextmanager
async def _pair(seats: int) -> AsyncIterator[tuple[Member, Member, Rows]]:
    """Two nodes that are not started yet, and a listener for their leases."""
    async with AsyncExitStack() as closing:
        folder = Path(closing.enter_context(tempfile.TemporaryDirectory()))
        servers = await closing.enter_async_context(open_servers(1, "interval"))
        client = await nats.connect(servers.url)
        closing.push_async_callback(client.close)
        first, second = (
            Member(Order(id, servers.url, seats, str(folder / id), TTL_S))
            for id in ("first", "second")
        )
        for member in (first, second):
            closing.push_async_callback(member.stop)
        rows = Rows()
        await rows.listen(client)
        yield first, second, rows
