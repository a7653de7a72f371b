"""An empty copy of the tracker catches up with a long log, in a process of its own.

Run as a script, it reads the server's URL from standard input and prints its figures as JSON.
"""

import asyncio
import dataclasses
import hashlib
import json
import sys
import tempfile
import time
from asyncio.subprocess import PIPE
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import Final

import apsw
import msgspec
import nats
import psutil

from actors.system import SystemClock
from benchmarks.cluster import open_servers
from benchmarks.report import OURS, Report
from benchmarks.rows import percentile
from benchmarks.statelog_rates import AUTHOR, SQLITE, Recording
from crewlet import logs, topics
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.logs import LogEntry
from crewlet.features.work.tracker.domain import TRACKER
from crewlet.features.work.tracker.records import (
    COMMENT,
    ITEM,
    TURN,
    CommentRecord,
    ItemRecord,
    TurnRecord,
)
from crewlet.node.garbage import collected_seldom
from crewlet.storage import sqlite
from crewlet.storage.statelog import envelope, schema
from crewlet.storage.statelog.copy import transaction
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.operation_id import lowest_since
from crewlet.storage.statelog.position import NEVER

COMMAND: Final = (sys.executable, "-m", "benchmarks.statelog_catch_up")

LIFE: Final = ("create", "doing", "turn", "comment", "turn", "review", "comment", "turn", "done")
"""The records of one item."""
OPEN_ITEMS: Final = 100
"""The records of this many items alternate on the log."""

WINDOW: Final = 2000
SAMPLE: Final = 18_000
TICK_S: Final = 0.01
MOST_S: Final = 160.0
"""A copy that needs longer is stopped, and its rows say how far it came."""


async def measure(report: Report, count: int) -> None:
    async with open_servers(1, "interval") as place:
        async with place.broker() as broker:
            await broker.logs.ensure(_replica(broker, None).spec)
        await _fill(place.url, count)
        child = await asyncio.create_subprocess_exec(*COMMAND, stdin=PIPE, stdout=PIPE)
        # Not an argument: it contains the broker's password.
        printed, _ = await child.communicate(place.url.encode())
    if child.returncode:
        raise RuntimeError("the copy did not catch up")
    found = json.loads(printed)
    if not (done := found["records"]) or found["applied"] != done:
        raise RuntimeError(f"{found['applied']} of {done} records took effect")
    what = f"catching up {done:,}{'' if done == count else f' of {count:,}'} records"
    limit_s = _bare_s(min(count, SAMPLE)) * done
    report.add(SQLITE, f"{what}, cpu", "s", limit_s, 1.0)
    report.add(OURS, f"{what}, cpu", "s", found["cpu_s"], found["cpu_s"] / limit_s)
    report.add(OURS, f"{what}, time", "s", found["wall_s"])
    report.add(OURS, f"{what}, added memory", "MiB", found["memory"] / 2**20)
    report.add(OURS, f"{what}, loop lag p99", "ms", 1000 * found["lag_s"])


def records(count: int) -> Iterator[LogEntry]:
    """A log in which each item goes through LIFE, as the tracker's commands would write it."""
    now_us = int(datetime.now(UTC).timestamp() * 1e6)
    bases: dict[str, tuple[int, int]] = {}
    for index in range(count):
        group, within = divmod(index, OPEN_ITEMS * len(LIFE))
        step, number = LIFE[within // OPEN_ITEMS], group * OPEN_ITEMS + within % OPEN_ITEMS
        item = hashlib.sha256(b"%d" % number).hexdigest()[:20]
        (kind, body), path = _body(step, item, index), f"ENG/{item}"
        rests_on = {}
        if kind == ITEM and step != "create":
            rests_on, bases[path] = {path: bases.get(path, NEVER)}, (1, index + 1)
        record = envelope.Envelope(
            v=1,
            kind=kind,
            subject=topics.state_record(TRACKER.name, kind, item),
            scope=(path, "ENG/keys") if step == "create" else (path,),
            op=f"{lowest_since(now_us)}-7000-8000-{index:012x}",
            bases=rests_on,
            gen=1,
            node="writer",
            by=AUTHOR,
            body=msgspec.Raw(msgspec.json.encode(body)),
            seen=(1, index),
            request=item[:16],
        )
        yield LogEntry(index + 1, record.subject, envelope.encode(record), now_us, record.op)


def _body(step: str, item: str, index: int) -> tuple[str, msgspec.Struct]:
    if step == "create":
        texts = {"title": f"Task {index}", "body": "Find the cause and repair it. " * 7}
        return ITEM, ItemRecord(item=item, create=True, project="ENG", assignee="dev", **texts)
    if step == "comment":
        return COMMENT, CommentRecord(item=item, text="This is what I found. " * 5)
    if step == "turn":
        spent = {"tokens": 9000, "seconds": 30.0, "cost_usd": 0.02}
        return TURN, TurnRecord(item=item, turn=f"{index}", seat="dev", outcome="ack", **spent)
    return ITEM, ItemRecord(item=item, state=step)


async def _fill(url: str, count: int) -> None:
    """Publish in order, and wait for the acknowledgement of one record in each window."""
    client = await nats.connect(url)
    try:
        for entry in records(count):
            headers = {"Nats-Msg-Id": entry.message_id}
            if entry.seq % WINDOW and entry.seq != count:
                await client.publish(entry.subject, entry.body, headers=headers)
                continue
            reply = await client.request(entry.subject, entry.body, 60, headers=headers)
            if json.loads(reply.data).get("seq") != entry.seq:
                raise RuntimeError(f"record {entry.seq} was answered with {reply.data!r}")
    finally:
        await client.close()


def _bare_s(count: int) -> float:
    """CPU seconds a record for the tracker's own statements, on a file that is still small."""
    with closing(apsw.Connection(":memory:")) as db:
        tables = Recording(db)
        domain = dataclasses.replace(TRACKER, apply=lambda _, stored: TRACKER.apply(tables, stored))
        schema.prepare(db, domain)
        entries, ends = list(records(count)), [0]
        while entries:
            del entries[: transaction.apply_batch(db, domain, entries).records]
            ends.append(len(tables.statements))
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(sqlite.open_writer(Path(folder) / "bare.db")) as db,
    ):
        schema.prepare(db, TRACKER)
        began = time.process_time()
        for start, end in zip(ends, islice(ends, 1, None), strict=False):
            with db:
                tables.repeat(db, slice(start, end))
        return (time.process_time() - began) / count


def _replica(broker: JetStreamBroker, path: Path | None) -> Replica:
    return Replica(TRACKER, broker.logs, node_id="reader", clock=SystemClock(), path=path)


# -- the process itself -----------------------------------------------------------------------


async def _catch_up(url: str, path: Path) -> dict[str, float]:
    broker, process = JetStreamBroker(Address((url,), name="benchmark")), psutil.Process()
    await broker.start()
    last, replica = (await broker.logs.state(TRACKER.stream)).last, _replica(broker, path)
    lags, before = [], process.memory_info().rss
    largest, began, began_cpu = before, time.monotonic(), time.process_time()
    seq = 0
    async with collected_seldom():
        await replica.start()
        while seq < last and time.monotonic() - began < MOST_S:
            asleep = time.monotonic()
            await asyncio.sleep(TICK_S)
            lags.append(time.monotonic() - asleep - TICK_S)
            if replica.checkpoint.seq > seq:
                seq = replica.checkpoint.seq
                largest = max(largest, process.memory_info().rss)
    found = {"wall_s": time.monotonic() - began, "cpu_s": time.process_time() - began_cpu}
    await replica.stop()
    await broker.stop()
    with closing(apsw.Connection(str(path))) as db:
        sql = "SELECT count(*) FROM log_ledger WHERE verdict = 'applied' AND seq <= ?"
        found |= {"records": seq, "applied": db.execute(sql, (seq,)).get}
    return found | {"memory": largest - before, "lag_s": percentile(sorted(lags), 99)}


if __name__ == "__main__":
    logs.configure()
    with tempfile.TemporaryDirectory() as temporary:
        print(json.dumps(asyncio.run(_catch_up(sys.stdin.read(), Path(temporary) / "tracker.db"))))
