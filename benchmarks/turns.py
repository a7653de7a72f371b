"""From a webhook to a settled turn: the saturation rate, and the latency below it.

Nodes are separate processes, handlers do nothing, and servers sync each write. DBOS and Temporal do
the same work under the same load where they are installed. Each figure is the median of the rounds,
but a p99 is that of all their calls. Each round starts new processes on new folders.
"""

import asyncio
import secrets
import sys
import tempfile
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from typing import Final

import nats
import psutil
from msgspec import structs

from actors.consumer.leased_remover import MOST_PURGE_ROUNDS, REMOVE_EVERY_S
from benchmarks import load, syncs
from benchmarks.cluster import open_servers
from benchmarks.hooks import Webhooks
from benchmarks.load import SATURATION, Figure, Load
from benchmarks.member import Member, Order, until
from benchmarks.peers import workflows
from benchmarks.report import Report
from benchmarks.rounds import compare, in_turns
from benchmarks.rows import percentile

TTL_S: Final = 20.0
PLACED_S: Final = 120.0

PURGED_S: Final = MOST_PURGE_ROUNDS * REMOVE_EVERY_S + 0.2

ONE_NODE: Final = "crewlet, 1 node"
NODES: Final = {ONE_NODE: 1, "crewlet, 3 nodes, R3": 3}

DBOS: Final = "dbos, postgres"
"""The subject to which the ratios refer."""

DBOS_WEBHOOK: Final = "dbos, postgres, webhook"


@dataclass(frozen=True)
class Size:
    subjects: tuple[str, ...]
    rounds: int
    seats: int
    load: Load


FULL: Final = Size(
    subjects=(*NODES, *workflows.PEERS),
    rounds=3,
    seats=60,
    load=Load(callers=32, warm_s=1.0, saturated_s=4.0, singles=350, steady_s=1.0, common_s=2.0),
)
QUICK: Final = Size(
    subjects=(ONE_NODE, *workflows.PEERS),
    rounds=1,
    seats=4,
    load=Load(callers=4, warm_s=0.1, saturated_s=0.3, singles=5, steady_s=0.2),
)


def run(*, quick: bool) -> Report:
    report, size = Report("turns"), QUICK if quick else FULL
    asyncio.run(measure(report, size))
    if why := syncs.missing():
        report.missing("synced writes", why)
    else:
        asyncio.run(count_syncs(report, size))
    return report


async def measure(report: Report, size: Size) -> None:
    absent = {one: workflows.missing(one) for one in size.subjects if one not in NODES}
    subjects = [one for one in size.subjects if not absent.get(one)]
    if DBOS in subjects and size.load.common_s:
        size = await _with_common_rate(size)
        report.add(DBOS, load.COMMON, "calls/s", size.load.common_rate)
    values: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    pooled: dict[str, dict[str, list[list[float]]]] = defaultdict(lambda: defaultdict(list))
    for subject in in_turns(subjects, size.rounds):
        print(f"turns: {subject}", file=sys.stderr)
        for figure in await _round(subject, size):
            values[figure.metric, figure.unit][subject].append(figure.value)
            if figure.samples:
                pooled[figure.metric][subject].append(list(figure.samples))
    for (metric, unit), measured in values.items():
        if metric in pooled:
            _compare_p99(report, pooled[metric], metric, unit)
            continue
        compare(report, measured, DBOS, metric, unit)
        if metric == SATURATION:
            for subject, rounds in measured.items():
                report.add(subject, f"{metric}, slowest round", unit, min(rounds))
                report.add(subject, f"{metric}, fastest round", unit, max(rounds))
    for subject, why in absent.items():
        if why:
            report.missing(subject, why)


async def _with_common_rate(size: Size) -> Size:
    """Measure DBOS once beforehand, so that every round of every system gets the same rate."""
    figures = await workflows.measure(DBOS, structs.replace(size.load, singles=1, steady_s=0.0))
    rate = next(one.value for one in figures if one.metric == SATURATION)
    return replace(size, load=structs.replace(size.load, common_rate=rate / 2))


def _compare_p99(
    report: Report, calls: Mapping[str, list[list[float]]], metric: str, unit: str
) -> None:
    """The p99 is that of all rounds' calls together. The range is that of the single rounds."""
    limits = calls.get(DBOS, [])
    for subject, rounds in calls.items():
        ratio = _p99(*rounds) / _p99(*limits) if limits else None
        ratios = [_p99(one) / _p99(limit) for one, limit in zip(rounds, limits, strict=False)]
        report.add(subject, metric, unit, _p99(*rounds), ratio, ratios)
    for subject, rounds in calls.items():
        report.add(subject, f"{metric} from", "calls", sum(map(len, rounds)))


def _p99(*rounds: list[float]) -> float:
    return percentile(sorted(chain(*rounds)), 99)


async def count_syncs(report: Report, size: Size) -> None:
    """Count the server's syncs at saturation, until the last purge. Tracing slows it down, so this
    is a round of its own."""
    wanted = size.load
    with syncs.counted() as so_far:
        async with open_company(1, size) as webhooks:
            await load.saturate(webhooks.call, wanted.callers, wanted.warm_s)
            await asyncio.sleep(PURGED_S)
            before = so_far()
            count, _ = await load.saturate(webhooks.call, wanted.callers, wanted.saturated_s)
            await asyncio.sleep(PURGED_S)
            report.add(ONE_NODE, "synced writes", "1/turn", (so_far() - before) / count)


async def _round(subject: str, size: Size) -> list[Figure]:
    if subject not in NODES:
        return await workflows.measure(subject, size.load)
    async with open_company(NODES[subject], size) as webhooks:
        return await load.measure(webhooks.call, size.load, psutil.Process())


@asynccontextmanager
async def open_company(nodes: int, size: Size) -> AsyncIterator[Webhooks]:
    """Start as many servers as nodes, and connect to the nodes once all seats are placed."""
    async with AsyncExitStack() as closing:
        folder = Path(closing.enter_context(tempfile.TemporaryDirectory()))
        servers = await closing.enter_async_context(open_servers(nodes, "always"))
        secret = secrets.token_hex(16)
        members = [
            Member(
                Order(
                    id=f"node-{at + 1}",
                    url=servers.url,
                    seats=size.seats,
                    data=str(folder / str(at)),
                    ttl_s=TTL_S,
                    replicas=servers.replicas,
                    secret=secret,
                )
            )
            for at in range(nodes)
        ]
        closing.push_async_callback(lambda: asyncio.gather(*(one.stop() for one in members)))
        await asyncio.gather(*(member.start() for member in members))
        await until(lambda: sum(len(one.established) for one in members) == size.seats, PLACED_S)
        client = await nats.connect(servers.urls[0])
        closing.push_async_callback(client.close)
        webhooks = Webhooks(secret, size.seats)
        closing.callback(webhooks.close)
        await webhooks.connect([member.web for member in members], size.load.callers, client)
        yield webhooks
