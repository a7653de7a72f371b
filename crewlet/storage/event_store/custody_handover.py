"""Sends the events of a node that has no event store to the data nodes, in batches."""

import asyncio
import contextlib
from collections import deque
from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Raw, Struct

from actors.ports import Broker, BrokerError, Clock, TooLarge
from crewlet import topics
from crewlet.common.chores import Chore
from crewlet.errors import CrewletError
from crewlet.events import Event, types
from crewlet.events.ids import new_id
from crewlet.storage.event_store.backlog import MAX_BYTES, MAX_EVENTS
from crewlet.storage.event_store.gaps import Gaps
from crewlet.storage.event_store.rows import micros

BATCH_EVENTS: Final = 1000
BATCH_BYTES: Final = 512 * 1024
LINGER_S: Final = 0.25
RETRY_S: Final = 1.0
STOP_S: Final = 2.0

NOT_SENT: Final = "its events could not be handed to a data node"
KILLED: Final = "the node ended before it had handed over its last events"

log = structlog.get_logger(__name__)


class Batch(Struct, frozen=True):
    """Encoded events of one node. Every copy of a batch has the same `id`."""

    id: str
    events: tuple[Raw, ...]


class Handover:
    """Its `chore` sends what `add` has queued. Events that are never sent are noted as gaps.

    `progress_file` is a file with the time before which all events were sent, and a clean stop
    deletes it. So a process that finds it knows that its predecessor may have lost events.
    """

    def __init__(
        self, broker: Broker, gaps: Gaps, clock: Clock, progress_file: Path | None
    ) -> None:
        self._broker = broker
        self._gaps = gaps
        self._clock = clock
        self._progress_file = progress_file
        self._waiting: deque[tuple[int, bytes]] = deque()  # time in microseconds, and JSON
        self._bytes = 0
        self.chore = Chore("hand-over", self._send_all, None, linger_s=LINGER_S)
        self._batch: Batch | None = None
        self._ensured = False
        if progress_file is not None:
            with contextlib.suppress(OSError, ValueError):
                gaps.note(int(progress_file.read_text()), micros(clock.now()), KILLED)
        self._write_progress()

    def add(self, event: Event, body: bytes) -> None:
        """Queue a published event, or note a gap if the queue is full. Never waits."""
        if types.category(event.type) is None:  # such events are not stored
            return
        at = micros(event.timestamp)
        if len(self._waiting) >= MAX_EVENTS or self._bytes + len(body) > MAX_BYTES:
            self._gaps.note(at, at, NOT_SENT, dropped=1)
            return
        self._waiting.append((at, body))
        self._bytes += len(body)
        self.chore.wake.set()

    async def finish(self) -> None:
        """Send the rest, after its chore has ended. Gives up after 2 s."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STOP_S):
                await self._send_all()
        if self._waiting:
            log.warning("record_not_handed_over", events=len(self._waiting))
            self._lose(len(self._waiting))
        if self._progress_file is not None:
            with contextlib.suppress(OSError):
                self._progress_file.unlink()

    async def _send_all(self) -> None:
        while self._waiting:
            # A batch that may be stored is sent again unchanged, so that its id identifies it.
            batch = self._batch = self._batch or self._next_batch()
            try:
                await self._send(batch)
            except TooLarge:
                self._lose(len(batch.events))
            except (BrokerError, CrewletError) as error:
                log.debug("record_handover_postponed", error=str(error))
                await asyncio.sleep(RETRY_S)
                continue
            else:
                self._remove(len(batch.events))
            self._batch = None
            self._write_progress()

    async def _send(self, batch: Batch) -> None:
        mailbox = topics.custody()
        if not self._ensured:  # without the mailbox, the broker would discard the batch
            await self._broker.ensure(mailbox)
            self._ensured = True
        await self._broker.publish(mailbox.topic, msgspec.json.encode(batch), message_id=batch.id)

    def _next_batch(self) -> Batch:
        events: list[Raw] = []
        size = 0
        for _, body in self._waiting:
            size += len(body)
            if events and (size > BATCH_BYTES or len(events) == BATCH_EVENTS):
                break
            events.append(Raw(body))
        return Batch(new_id(), tuple(events))

    def _remove(self, count: int) -> list[int]:
        removed = [self._waiting.popleft() for _ in range(count)]
        self._bytes -= sum(len(body) for _, body in removed)
        return [at for at, _ in removed]

    def _lose(self, count: int) -> None:
        times = self._remove(count)
        self._gaps.note(min(times), max(times), NOT_SENT, dropped=count)

    def _write_progress(self) -> None:
        if self._progress_file is not None:
            sent_until = self._waiting[0][0] if self._waiting else micros(self._clock.now())
            with contextlib.suppress(OSError):  # overwritten in place: a kill never empties it
                self._progress_file.touch(mode=0o600)
                with self._progress_file.open("r+") as file:
                    file.write(f"{sent_until:020}")
