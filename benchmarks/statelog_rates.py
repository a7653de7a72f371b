"""Reads and writes of a copy of the tracker, beside bare appends, bare SQLite, etcd and Redis."""

import asyncio
import itertools
import json
import tempfile
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import apsw
import nats
from msgspec.structs import replace

from actors.system import SystemClock
from benchmarks.cluster import FORMED_S, NAMES, Servers, open_servers
from benchmarks.peers import etcd, redis_server
from benchmarks.report import OURS, Report
from benchmarks.rounds import compare, in_turns
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.features.work.tracker.domain import TRACKER
from crewlet.features.work.tracker.queries import OneItem, Show
from crewlet.features.work.tracker.reads.questions import COST, SHOW
from crewlet.features.work.tracker.writes.commands import CREATE, UPDATE, CreateItem, UpdateItem
from crewlet.node.garbage import collected_seldom
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy.appender import BARRIER_BODY
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.envelope import OPERATOR, Author

LIMIT: Final = "bare append"
SQLITE: Final = "bare SQLite"
BARE_LOG: Final = "BARE"

READERS: Final = (1, 16, 256)
WRITERS: Final = (1, 16)
KEYS: Final = tuple(f"ENG-{number + 1}" for number in range(max(WRITERS)))
AUTHOR: Final = Author(name="benchmark", role=OPERATOR)
LINEARIZABLE: Final = Freshness(level="linearizable")
STALE: Final = Freshness(level="stale")

Call = Callable[[str], Awaitable[object]]
"""One read or write of the object with this key."""


@dataclass(frozen=True)
class Rounds:
    """Each subject runs for `span_s` in each of `count` rounds."""

    count: int
    span_s: float


def name_missing(report: Report) -> None:
    if etcd.find_etcd() is None:
        report.missing("etcd", "no etcd on the PATH (apt install etcd-server)")
    if redis_server.find_redis() is None:
        report.missing("redis", "no redis-server on the PATH (apt install redis-server)")


async def measure(report: Report, servers: int, rounds: Rounds) -> None:
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        replica = await _replica(stack, servers, folder / "tracker.db")
        reads, writes = await _calls(stack, replica, servers, folder)
        await stack.enter_async_context(collected_seldom())  # as in `crewlet up`
        for callers in READERS:
            what = f"R{servers}, linearizable, {callers} at once"
            appends = await _compare(report, what, reads, callers, rounds, replica)
            report.add(OURS, f"{what}, appends", "1/read", appends)
        for callers in WRITERS:
            what = f"R{servers}, write, {callers} at once"
            await _compare(report, what, writes, callers, rounds, replica)
        if servers == 1:
            with closing(apsw.Connection(str(folder / "tracker.db"))) as db:
                await _stale(report, replica, db, rounds)


async def _replica(stack: AsyncExitStack, servers: int, path: Path) -> Replica:
    """A started copy with 16 items, and a second log with the same settings for bare appends."""
    place = await stack.enter_async_context(open_servers(servers, "always"))
    address = Address((place.urls[0],), name="benchmark")
    broker = JetStreamBroker(address, replicas=place.replicas, patience_s=FORMED_S)
    await broker.start()
    stack.push_async_callback(broker.stop)
    replica = Replica(TRACKER, broker.logs, node_id="benchmark", clock=SystemClock(), path=path)
    for spec in (replica.spec, replace(replica.spec, stream=BARE_LOG, subjects="bare.>")):
        await broker.logs.ensure(spec)
        if servers > 1:
            await _lead_from_first(place, spec.stream)
    await replica.start()
    stack.push_async_callback(replica.stop)
    for key in KEYS:
        await replica.write(CREATE, CreateItem(title=key, project="ENG"), by=AUTHOR)
    return replica


async def _lead_from_first(place: Servers, stream: str) -> None:
    """Move a stream's leader to the client's server. A leader elsewhere would add two hops."""
    client, first = await nats.connect(place.urls[0]), NAMES[0]
    request = json.dumps({"placement": {"preferred": first}}).encode()
    try:
        async with asyncio.timeout(FORMED_S):
            while (await client.jetstream().stream_info(stream)).cluster.leader != first:
                await client.request(f"$JS.API.STREAM.LEADER.STEPDOWN.{stream}", request, 10)
                await asyncio.sleep(0.3)
    finally:
        await client.close()


async def _calls(
    stack: AsyncExitStack, replica: Replica, servers: int, folder: Path
) -> tuple[dict[str, Call], dict[str, Call]]:
    """The read and the write of each subject. All write as many bytes as a record has."""
    logs, ids = replica.logs, itertools.count()
    priorities = {key: itertools.cycle(("high", "low")) for key in KEYS}
    items = {key: OneItem(key=key) for key in KEYS}

    async def write(key: str) -> None:
        change = UpdateItem(key=key, priority=next(priorities[key]))
        written = await replica.write(UPDATE, change, by=AUTHOR)
        if written.outcome != "applied":
            raise RuntimeError(f"a write of {key} is {written.outcome}")

    await write(KEYS[0])
    body = (await logs.at(TRACKER.stream, replica.checkpoint.seq)).body
    reads: dict[str, Call] = {
        LIMIT: lambda key: logs.append(BARE_LOG, "bare.barrier", BARRIER_BODY),
        OURS: lambda key: replica.read(COST, items[key], LINEARIZABLE),
    }
    writes: dict[str, Call] = {
        LIMIT: lambda key: logs.append(BARE_LOG, f"bare.{key}", body, message_id=f"{next(ids)}"),
        OURS: write,
    }
    peers: dict[str, etcd.Client | redis_server.Client] = {}
    if etcd.find_etcd():
        peers["etcd"] = await stack.enter_async_context(etcd.open_etcd(folder, servers))
    if redis_server.find_redis() and servers == 1:
        peers["redis"] = await stack.enter_async_context(redis_server.open_redis(folder))
    for name, peer in peers.items():
        reads[name], writes[name] = peer.get, lambda key, peer=peer: peer.put(key, body)
        await asyncio.gather(*map(writes[name], KEYS))
    return reads, writes


async def _compare(
    report: Report,
    what: str,
    subjects: Mapping[str, Call],
    callers: int,
    rounds: Rounds,
    replica: Replica,
) -> float:
    """Add each subject's rate. Return the appends to the tracker's log for each call of crewlet."""
    rates: dict[str, list[float]] = defaultdict(list)
    for call in subjects.values():
        await rate(call, callers, rounds.span_s / 4)
    first, ours = (await replica.logs.state(TRACKER.stream)).last, 0
    for subject in in_turns(list(subjects), rounds.count):
        calls, took_s = await rate(subjects[subject], callers, rounds.span_s)
        rates[subject].append(calls / took_s)
        ours += calls if subject == OURS else 0
    compare(report, rates, LIMIT, what, "1/s")
    return ((await replica.logs.state(TRACKER.stream)).last - first) / ours


async def rate(call: Call, callers: int, span_s: float) -> tuple[int, float]:
    """Each caller repeats the call on its own key until the time is over. Returns calls and
    seconds."""
    began, calls = time.perf_counter(), 0

    async def caller(key: str) -> None:
        nonlocal calls
        while True:
            await call(key)
            calls += 1
            if time.perf_counter() - began >= span_s:
                return

    await asyncio.gather(*map(caller, itertools.islice(itertools.cycle(KEYS), callers)))
    return calls, time.perf_counter() - began


async def _stale(report: Report, replica: Replica, db: apsw.Connection, rounds: Rounds) -> None:
    """The limit runs the question's own statements on a plain connection, without a transaction."""
    for question, args in ((COST, OneItem(key=KEYS[0])), (SHOW, Show(key=KEYS[0]))):
        tables = Recording(db)
        question.run(tables, args)

        async def bare(key: str, tables: Recording = tables) -> None:
            tables.repeat(db)

        subjects: dict[str, Call] = {
            SQLITE: bare,
            OURS: lambda key, question=question, args=args: replica.read(question, args, STALE),
        }
        times: dict[str, list[float]] = defaultdict(list)
        for subject in in_turns(list(subjects), rounds.count):
            calls, took_s = await rate(subjects[subject], 1, rounds.span_s)
            times[subject].append(took_s / calls * 1e6)
        compare(report, times, SQLITE, f"stale read, {question.name}", "µs")


class Recording:
    """`Tables` that keep the statements of a domain, so that bare SQLite can repeat them."""

    def __init__(self, db: apsw.Connection) -> None:
        self._db = db
        self.statements: list[tuple[str, tuple]] = []

    def all(self, sql: str, values: tuple = ()) -> list[tuple]:
        self.statements.append((sql, values))
        return self._db.execute(sql, values).fetchall()

    def one(self, sql: str, values: tuple = ()) -> tuple | None:
        return next(iter(self.all(sql, values)), None)

    def execute(self, sql: str, values: tuple = ()) -> None:
        self.all(sql, values)

    def repeat(self, db: apsw.Connection, part: slice = slice(None)) -> None:
        for sql, values in self.statements[part]:
            db.execute(sql, values).fetchall()
