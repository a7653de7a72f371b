"""A server's memory and recovery after 30 days of 10,000 agent turns a day, of 11 rounds each.

Each turn is in a conversation of its own, which costs the most. The store is not filled by running
turns: it gets copies of transcripts that the product's fold has made, and messages of the number
and size that the soak leaves in the other streams. They have no message ids, because a server
keeps in memory only those of the last two minutes.
"""

import asyncio
import json
import os
import random
import signal
import sys
import tempfile
import time
import uuid
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final
from unittest.mock import patch

import nats
import psutil

from actors.machines.timing import Timing
from actors.system import SystemClock
from benchmarks.report import Report
from crewlet.agents.conversation.rows import End, Events, Row, Said, Start
from crewlet.agents.conversation.transcripts.listing import logs_page
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.transcript import LogStorage, Transcript, key_of
from crewlet.broker.coordination.archive import TRANSCRIPTS
from crewlet.broker.coordination.store import FOLLOWERS, LEDGER
from crewlet.broker.factory import EmbeddedBroker
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import TTL
from crewlet.broker.memory.store import MemoryBuckets, MemoryStore
from crewlet.broker.server import embedded
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import StreamSettings

MIB: Final = 2**20
FULL: Final = 300_000
ROUNDS: Final = 11
SEATS: Final = 4
SAMPLES: Final = 32
KILLS: Final = 3

LEDGER_SHARE: Final = 7 / 30
LEDGER_BYTES: Final = 400
FOLLOWER_BYTES: Final = 200
EVENTS: Final = 6
EVENT_BYTES: Final = 1000

WINDOW: Final = 2000
"""Messages that are sent before the server's answer is awaited. It drops them beyond 10,000."""

SETTLE_S: Final = 5.0
COLLECTED: Final = 28
"""After this many times SETTLE_S, the server has collected its garbage: Go does every 2 minutes."""

Message = tuple[str, bytes, dict[str, str] | None]


def run(*, quick: bool) -> Report:
    report = Report("aged")
    asyncio.run(
        measure(report, (200, 400) if quick else (FULL // 10, FULL), 0 if quick else SETTLE_S)
    )
    return report


async def measure(report: Report, sizes: tuple[int, ...], settle_s: float) -> None:
    segments = [await _segment(random.Random(seed)) for seed in range(SAMPLES)]
    with tempfile.TemporaryDirectory() as name:
        folder, stored, held = Path(name), 0, []
        async with _running(folder) as (server, broker):
            await broker.upgrade_format()
        for turns in sizes:
            print(f"aged: filling the store to {turns} turns", file=sys.stderr)
            async with _running(folder) as (server, _):
                await _send(server, _messages(range(stored, turns), segments))
            stored = turns
            held.append(await _measure(report, folder, turns, segments, settle_s))
    # The difference leaves out what does not grow, such as the buffers of each stream.
    for metric, most in held[-1].items():
        each = max(0, most - held[0][metric]) / (sizes[-1] - sizes[0])
        report.add("each further turn", metric, "bytes", each)


async def _measure(
    report: Report, folder: Path, turns: int, segments: list[bytes], settle_s: float
) -> dict[str, int]:
    """Return the bytes of each figure of memory without the pages of the server's program, of which
    14 to 28 MiB are resident whatever it stores."""
    subject, held = f"{turns:,} turns", {}

    async def add_memory(when: str, server: EmbeddedServer, waits: int = 1) -> None:
        await asyncio.sleep(waits * settle_s)
        used = _process(server).memory_info()
        report.add(subject, f"memory {when}", "MiB", used.rss / MIB)
        held[f"memory {when}"] = used.rss - getattr(used, "shared", 0)

    report.add(subject, "disk", "MiB", _bytes_in(folder) / MIB)
    began = time.monotonic()
    async with _running(folder) as (server, broker):
        report.add(subject, "start", "s", time.monotonic() - began)
        await add_memory("after a start", server)
        began = time.monotonic()
        rows, _ = await logs_page(Transcripts(broker.store, SystemClock()), "seat-0", 50)
        assert len(rows) == 50
        report.add(subject, "a page of 50 logs", "s", time.monotonic() - began)
        took_s, cpu_s = zip(*[await _kill(server, segments) for _ in range(KILLS)], strict=True)
        leases_s = [Timing().ttl_s] * KILLS
        report.add_pairs(subject, "ready after a kill", "s", took_s, leases_s)
        report.add_pairs(subject, "CPU until ready after a kill", "s", cpu_s, leases_s)
        await add_memory("after a kill", server)
        await add_memory("140 s later", server, COLLECTED)
        began = time.monotonic()
    report.add(subject, "stop", "s", time.monotonic() - began)
    return held


async def _kill(server: EmbeddedServer, segments: list[bytes]) -> tuple[float, float]:
    """Return the time and the CPU time until the server is ready again."""
    # After these writes, the saved index of every stream is outdated.
    await _send(server, _messages(range(-30, 0), segments))
    restarted = asyncio.Event()
    server.on_restarted, began = restarted.set, time.monotonic()
    with patch.object(embedded, "HEALTHY_S", 0.0):  # no longer pause after a second kill
        os.kill(_process(server).pid, signal.SIGKILL)
        await restarted.wait()
    return time.monotonic() - began, sum(_process(server).cpu_times()[:2])


def _bytes_in(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def _process(server: EmbeddedServer) -> psutil.Process:
    assert server.pid is not None
    return psutil.Process(server.pid)


@asynccontextmanager
async def _running(folder: Path) -> AsyncIterator[tuple[EmbeddedServer, EmbeddedBroker]]:
    server = EmbeddedServer(folder, sync="interval")
    await server.start()
    broker = EmbeddedBroker(server, StreamSettings(), "benchmark")
    try:
        await broker.start()
        yield server, broker
    finally:
        await broker.stop()


async def _segment(chance: random.Random) -> bytes:
    """Fold a turn whose texts have 400 characters each, from a vocabulary of 2,000 words."""
    letters = "etaoinshrdlucmfw"
    words = ["".join(chance.choices(letters, k=chance.randint(2, 9))) for _ in range(2000)]

    def text() -> str:
        return " ".join(chance.choices(words, [1 / rank for rank in range(1, 2001)], k=100))[:400]

    rows: list[Row] = [
        Start(at=datetime.now(UTC)),
        Events(turn_id=str(uuid.uuid4()), ids=(str(uuid.uuid4()),), text=text(), insiders=False),
    ]
    for _ in range(ROUNDS - 1):
        function = {"name": "board__comment", "arguments": json.dumps({"text": text()})}
        call = {"id": uuid.uuid4().hex, "type": "function", "function": function}
        rows.append(Said(message={"role": "assistant", "content": None, "tool_calls": [call]}))
        rows.append(Said(message={"role": "tool", "tool_call_id": call["id"], "content": text()}))
    rows += [Said(message={"role": "assistant", "content": (answer := text())}), End(answer=answer)]
    store = MemoryStore(MemoryBuckets(), lambda: True)
    keeping = LogStorage(store, SystemClock(), timedelta(days=30))
    log = Transcript(keeping, "dev", "github:acme/app#1")
    await log.append(*rows)
    await log.pack()
    (entry,) = await store.list(TRANSCRIPTS)
    return entry.value


def _messages(turns: range, segments: list[bytes]) -> Iterator[Message]:
    month, week = {TTL: str(30 * 86400)}, {TTL: str(7 * 86400)}
    for turn in turns:
        seat = f"seat-{turn % SEATS}"
        key = key_of(seat, str(turn))
        yield names.keys_of(TRANSCRIPTS, key), segments[turn % SAMPLES], month
        digest = key.partition(".")[2].replace(".", "")
        yield names.keys_of(FOLLOWERS, digest), bytes(FOLLOWER_BYTES), None
        if turn % 30 < 30 * LEDGER_SHARE:
            yield names.keys_of(LEDGER, f"{seat}.{uuid.uuid4()}"), bytes(LEDGER_BYTES), week
        for number in range(EVENTS):
            yield f"crewlet.events.type_{number}", bytes(EVENT_BYTES), None


async def _send(server: EmbeddedServer, messages: Iterator[Message]) -> None:
    """Streams store at their own pace, so each of them confirms a window."""
    address = server.address
    client = await nats.connect(list(address.servers), user=address.user, password=address.password)
    held: dict[str, Message] = {}

    async def confirm() -> None:
        for subject, body, headers in held.values():
            answer = await client.request(subject, body, timeout=60, headers=headers)
            assert b'"error"' not in answer.data, answer.data
        held.clear()

    try:
        for count, message in enumerate(messages, 1):
            stream = ".".join(message[0].split(".", 2)[:2])
            if (earlier := held.get(stream)) is not None:
                await client.publish(earlier[0], earlier[1], headers=earlier[2])
            held[stream] = message
            if count % WINDOW == 0:
                await confirm()
        await confirm()
    finally:
        await client.close()
