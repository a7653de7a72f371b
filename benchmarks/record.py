"""What the event store costs: its write rate, what it adds to a publish and a turn, and a page.

The limits are a bare insert of the same JSON, the same work without a store, and a bare query.
"""

import asyncio
import shutil
import tempfile
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from typing import Final

import apsw

from actors.system import SystemClock
from benchmarks import mailboxes, record_data
from benchmarks.report import OURS, Report
from benchmarks.rounds import compare, in_turns
from crewlet import Node, Turn
from crewlet.events import Event, Trace, encode, types
from crewlet.events.ids import new_id
from crewlet.storage.event_store.day_files import DayFiles
from crewlet.storage.event_store.rows import Filter
from crewlet.storage.event_store.schema import COLUMNS
from crewlet.storage.event_store.store import EventStore

BARE: Final = "bare SQLite"
WITHOUT: Final = "crewlet without a store"
SEATS: Final = 20


@dataclass(frozen=True)
class Size:
    rounds: int
    inserts: int
    publishes: int
    turns_a_seat: int
    stored: int


FULL: Final = Size(rounds=9, inserts=4000, publishes=200, turns_a_seat=4, stored=150_000)
QUICK: Final = Size(rounds=1, inserts=200, publishes=10, turns_a_seat=1, stored=3000)


def run(*, quick: bool) -> Report:
    report = Report("record")
    for measure in (_inserts, _on_a_node, _pages):
        with tempfile.TemporaryDirectory() as folder:
            asyncio.run(measure(report, Path(folder), QUICK if quick else FULL))
    for peer, program in (("Temporal's server", "temporal"), ("Flower", "flower")):
        found = shutil.which(program)
        report.missing(peer, "no comparison is written" if found else "not on the PATH")
    return report


def _event(number: int) -> Event:
    """A turn's start of about 700 bytes, with new ids."""
    body = {
        "turn_id": new_id(),
        "agent_role": f"s{number % 3000}",
        "conversation_key": f"github:acme/app#{number % 6000}",
        "text": "x" * 280,
    }
    return Event.new(types.AGENT_TURN_STARTED, at=datetime.now(UTC), trace=Trace.root(), body=body)


async def _inserts(report: Report, folder: Path, size: Size) -> None:
    store, db = EventStore(folder / "record", SystemClock()), apsw.Connection(f"{folder}/bare.db")
    db.pragma("journal_mode", "WAL")
    db.execute("PRAGMA synchronous = NORMAL; CREATE TABLE event (json)")
    rates: dict[str, list[float]] = {BARE: [], OURS: []}
    for way in in_turns(list(rates), size.rounds):
        events = [(one, encode(one)) for one in map(_event, range(size.inserts))]
        began = time.perf_counter()
        if way == OURS:
            for event, body in events:
                store.add(event, body)
            await store.flush()
        else:
            for start in range(0, len(events), 1000):
                with db:
                    rows = [(body,) for _, body in events[start : start + 1000]]
                    db.executemany("INSERT INTO event VALUES (?)", rows)
        rates[way].append(size.inserts / (time.perf_counter() - began))
    await store.stop()
    db.close()
    assert store.health().written == size.rounds * size.inserts
    compare(report, rates, BARE, "write", "events/s")


async def _nothing(turn: Turn) -> None:
    return None


async def _on_a_node(report: Report, folder: Path, size: Size) -> None:
    """Alternate between a node with its store and the same node with the store disconnected."""
    async with Node(mailboxes.company_of(SEATS), turn=_nothing, data=folder, web=False) as node:
        recorders, ends = list(node.queue._recorders), asyncio.Queue[str]()
        node.on_answer(lambda handle, _: ends.put_nowait(handle))

        async def publishes() -> int:
            for number in range(size.publishes):
                await node.queue.record(_event(number))
            return size.publishes

        async def turns() -> int:
            for _ in range(size.turns_a_seat):
                await asyncio.gather(*(node.send(f"s{n}", "hello") for n in range(SEATS)))
                for _ in range(SEATS):
                    await asyncio.wait_for(ends.get(), 60)
            return SEATS * size.turns_a_seat

        for name, work in (("turn", turns), ("publish", publishes)):
            await work()
            wall: dict[str, list[float]] = {WITHOUT: [], OURS: []}
            cpu: dict[str, list[float]] = {WITHOUT: [], OURS: []}
            for way in in_turns(list(wall), size.rounds):
                await node.record.flush()
                node.queue._recorders[:] = recorders if way == OURS else []
                began, began_cpu = time.perf_counter(), time.process_time()
                count = await work()
                wall[way].append((time.perf_counter() - began) * 1000 / count)
                await node.record.flush()
                cpu[way].append((time.process_time() - began_cpu) * 1000 / count)
            compare(report, wall, WITHOUT, f"a {name}, time", "ms")
            compare(report, cpu, WITHOUT, f"a {name}, node's cpu", "ms")


async def _pages(report: Report, folder: Path, size: Size) -> None:
    """Read from one day, so that the bare query can use one open connection."""
    record_data.fill(folder, size.stored, 1, datetime.now(UTC))
    store, files = EventStore(folder, SystemClock()), DayFiles(folder)
    db = apsw.Connection(str(files.path(files.days()[0])))
    db.set_busy_timeout(5000)
    for name, where, wanted in (
        ("newest", "", Filter()),
        ("failed", "WHERE failed = 1", Filter(failed=True)),
    ):
        sql = f"SELECT {COLUMNS} FROM event {where} ORDER BY at DESC LIMIT 50"

        async def bare(sql: str = sql) -> None:
            db.execute(sql).fetchall()

        ways: Mapping[str, Callable[[], Awaitable[object]]] = {
            BARE: bare,
            OURS: lambda wanted=wanted: store.page(wanted),
        }
        times: dict[str, list[float]] = {way: [] for way in ways}
        for way in in_turns(list(ways), size.rounds):
            times[way].append(await median_ms(ways[way], 21))
        compare(report, times, BARE, f"a page of 50, {name}", "ms")
    db.close()
    await store.stop()


async def median_ms(read: Callable[[], Awaitable[object]], count: int) -> float:
    times = []
    for _ in range(count):
        began = time.perf_counter()
        await read()
        times.append((time.perf_counter() - began) * 1000)
    return median(times)
