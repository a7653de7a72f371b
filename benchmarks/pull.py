"""How fast a full mailbox of 500-byte events is emptied, on an embedded broker.

The broker first syncs at intervals and then each write. The limit is a bare loop of pulls of twenty
from a durable consumer. It is compared with other NATS clients, with a seat on a shared and on a
leased mailbox, and with two task queues on Redis.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from datetime import UTC, datetime
from importlib.util import find_spec
from typing import Final

from benchmarks.contestants import (
    BATCH,
    Contestant,
    FastStream,
    NatsFetch,
    RawPull,
    SeatPath,
)
from benchmarks.peers.jobs import job_queues, name_missing
from benchmarks.place import Place, open_place
from benchmarks.report import Report
from benchmarks.rounds import compare, in_turns
from crewlet.broker.queue.decode import PARTITION_KEY
from crewlet.broker.settings import Sync
from crewlet.events import Event, Trace, encode

EVENT_BYTES: Final = 500
WARM: Final = 400
LIMIT: Final = RawPull.subject


def run(*, quick: bool) -> Report:
    report = Report("pull")
    asyncio.run(measure(report, rounds=1 if quick else 3, count=100 if quick else 3000))
    asyncio.run(measure(report, rounds=1 if quick else 3, count=100 if quick else 600, synced=True))
    if not _has_faststream():
        report.missing(FastStream.subject, "not installed (pip install '.[bench]')")
    name_missing(report)
    return report


async def measure(report: Report, *, rounds: int, count: int, synced: bool = False) -> None:
    """Each contestant empties `count` messages a round, a multiple of `BATCH`."""
    sync: Sync = "always" if synced else "interval"
    contestants = [*_contestants(), *job_queues(sync)]
    rates: dict[str, list[float]] = {one.subject: [] for one in contestants}
    async with open_place(sync) as place, AsyncExitStack() as closing:
        for one in contestants:
            await one.open(place)
            closing.push_async_callback(one.close)
            await _drained(place, one, min(count, WARM))
        for one in in_turns(contestants, rounds):
            rates[one.subject].append(count / await _drained(place, one, count))
    compare(report, rates, LIMIT, "throughput, synced" if synced else "throughput", "msg/s")


def _contestants() -> list[Contestant]:
    peers = [FastStream(), FastStream(whole_batches=True)] if _has_faststream() else []
    ours = [
        SeatPath(f"{kind} mailbox, {label}", f"{kind}-{many}", many, leased=kind == "leased")
        for kind in ("shared", "leased")
        for many, label in ((1, "one conversation"), (BATCH, "twenty conversations"))
    ]
    return [RawPull(), NatsFetch(), *peers, *ours]


def _has_faststream() -> bool:
    return find_spec("faststream") is not None


async def _drained(place: Place, one: Contestant, count: int) -> float:
    """Seconds from the first pull until the server has settled the last message."""
    await one.fill(place, events(count, one.conversations))
    await one.ready(count)
    began = time.perf_counter()
    await one.drain(count)
    await one.emptied(place)
    took = time.perf_counter() - began
    await one.rest()
    return took


def events(count: int, conversations: int) -> Sequence[bytes]:
    """Encoded events of `EVENT_BYTES` each, spread in rotation over the conversations."""
    return [_event(n, f"conversation-{n % conversations:02}") for n in range(count)]


def _event(number: int, conversation: str) -> bytes:
    def written(text: str) -> bytes:
        event = Event.new(
            "message_received",
            at=datetime(2026, 1, 1, second=number % 60, microsecond=number, tzinfo=UTC),
            trace=Trace(trace_id="0" * 32, span_id="0" * 16),
            payload={PARTITION_KEY: conversation},
            body={"text": text},
        )
        return encode(event)

    return written("x" * (EVENT_BYTES - len(written(""))))
