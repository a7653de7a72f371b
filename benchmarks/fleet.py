"""What a fleet on a cluster of three servers costs, from 100 to 10,000 seats.

Nodes are separate processes (`type: nats`) whose handlers do nothing. For each size, one node
boots with all seats and idles, and messages flow through further seats. The node then hands its
seats to a second one, which is killed, and a third takes over. Last, the leader of the seats'
stream is killed.
"""

import asyncio
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Final

import nats
import psutil

from benchmarks.cluster import Servers, open_servers
from benchmarks.flow import open_flow
from benchmarks.member import Member, Order, until
from benchmarks.report import Report
from benchmarks.rows import Rows, percentile
from crewlet.broker.settings import Sync

MOVED_S: Final = 300.0
SYNC: Final[Sync] = "always"
"""The default of a node's embedded server."""


@dataclass(frozen=True)
class Size:
    """`idle_s` maps each number of seats to how long idleness is measured, from `settle_s` after
    the boot. Each of `flow_rounds` sends `messages` to each number of further seats in
    `flow_seats`."""

    idle_s: Mapping[int, float]
    settle_s: float
    flow_seats: tuple[int, ...]
    flow_rounds: int
    messages: int
    ttl_s: float


FULL: Final = Size(
    idle_s={100: 15.0, 1000: 15.0, 3000: 15.0, 10_000: 60.0},
    settle_s=3.0,
    flow_seats=(200, 10),
    flow_rounds=3,
    messages=3000,
    ttl_s=20.0,
)
QUICK: Final = Size(
    idle_s={8: 1.0}, settle_s=0.2, flow_seats=(4,), flow_rounds=1, messages=100, ttl_s=4.0
)


def run(*, quick: bool) -> Report:
    report = Report("fleet")
    size = QUICK if quick else FULL
    for seats in size.idle_s:
        asyncio.run(measure(report, seats, size))
    return report


async def measure(report: Report, seats: int, size: Size) -> None:
    async with _open_fleet(report, seats, size) as fleet:
        steps = (fleet.boot, fleet.idle, fleet.flow, fleet.hand_over, fleet.kill_node)
        for step in (*steps, fleet.kill_leader):
            print(f"fleet: {seats} seats, {step.__name__}", file=sys.stderr)
            await step()


class Fleet:
    """Three servers and three nodes. The steps depend on each other, in the order of `measure`."""

    def __init__(
        self,
        report: Report,
        members: Sequence[Member],
        servers: Servers,
        rows: Rows,
        seats: int,
        size: Size,
    ) -> None:
        self._report = report
        self._first, self._second, self._third = members
        self._servers = servers
        self._rows = rows
        self._seats = seats
        self._size = size

    async def boot(self) -> None:
        node = self._first
        await node.start()
        await until(lambda: len(node.established) == self._seats, MOVED_S)
        self._add("first boot", "s", max(node.established.values()) - node.began)
        self._add("first boot, node cpu", "s", _cpu_s(node.process) - node.cpu_before_s)

    async def idle(self) -> None:
        node, servers = self._first.process, self._servers.processes
        span_s = self._size.idle_s[self._seats]
        await asyncio.sleep(self._size.settle_s)
        before = [_cpu_s(process) for process in (node, *servers)]
        await asyncio.sleep(span_s)
        node_cpu, *server_cpus = (
            100 * (_cpu_s(process) - was) / span_s
            for process, was in zip((node, *servers), before, strict=True)
        )
        self._add("idle, cpu of the busiest server", "%", max(server_cpus))
        self._add("idle, memory of the largest server", "MiB", max(map(_memory_mib, servers)))
        self._add("idle, node cpu", "%", node_cpu)
        self._add("idle, node memory", "MiB", _memory_mib(node))

    async def flow(self) -> None:
        size = self._size
        for seats in size.flow_seats:
            async with open_flow(self._servers, seats) as flow:
                await flow.run(seats)
                taken = [await flow.run(size.messages) for _ in range(size.flow_rounds)]
            rate = size.messages / median(taken)
            self._add(f"publish to settled, over {seats} seats", "msg/s", rate)

    async def hand_over(self) -> None:
        await self._second.start()
        self._rows.forget()
        there = self._second.established
        already, began = set(there), time.monotonic()
        self._first.ask_to_stop()
        await until(lambda: len(there) == self._seats, MOVED_S)
        await self._first.ended()
        moved = {handle: at for handle, at in there.items() if handle not in already}
        self._add("hand-over, all seats", "s", max(moved.values()) - began)
        gaps = self._rows.gaps(moved)
        for per_cent in (50, 99):
            gap_ms = 1000 * percentile(gaps, per_cent)
            self._add(f"hand-over, a seat without a node, p{per_cent}", "ms", gap_ms)

    async def kill_node(self) -> None:
        await self._third.start()
        there, orphaned = self._third.established, set(self._second.established)
        killed_at = self._second.kill()
        await until(lambda: len(there) == self._seats, MOVED_S)
        taken = [there[handle] for handle in orphaned if there[handle] > killed_at]
        self._add("node killed, first seat attached", "s", min(taken) - killed_at)
        self._add("node killed, last seat attached", "s", max(taken) - killed_at)

    async def kill_leader(self) -> None:
        """One message to each seat of the flow, published right after the kill."""
        node, seats = self._third, self._size.flow_seats[0]
        async with open_flow(self._servers, seats) as flow:
            await flow.run(seats)
            leader, lost = await flow.leader(), node.lost
            killed_at = time.monotonic()
            await self._servers.kill(leader)
            await flow.run(seats)
            self._add("leader killed, new messages settled", "s", time.monotonic() - killed_at)
        self._add("leader killed, seats lost meanwhile", "", node.lost - lost)
        node.kill()  # a drain would measure nothing

    def _add(self, metric: str, unit: str, value: float) -> None:
        self._report.add(f"{self._seats} seats", metric, unit, value)


@asynccontextmanager
async def _open_fleet(report: Report, seats: int, size: Size) -> AsyncIterator[Fleet]:
    """A cluster that has its streams, a listener for leases, and three nodes not yet started."""
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        servers = await stack.enter_async_context(open_servers(3, SYNC))
        async with servers.broker():  # a boot is timed without the elections of a new cluster
            pass
        client = await nats.connect(list(servers.urls), error_cb=_ignore)
        stack.push_async_callback(client.close)
        rows = Rows()
        await rows.listen(client)
        members = [
            Member(Order(id, servers.url, seats, str(folder / id), size.ttl_s, servers.replicas))
            for id in ("first", "second", "third")
        ]
        for member in members:
            stack.push_async_callback(member.stop)
        yield Fleet(report, members, servers, rows, seats, size)


async def _ignore(error: Exception) -> None:
    """The listener's server may be the one that is killed."""


def _cpu_s(process: psutil.Process) -> float:
    times = process.cpu_times()
    return float(times.user + times.system)


def _memory_mib(process: psutil.Process) -> float:
    return float(process.memory_info().rss) / 2**20
