"""Keeps events in memory while the broker's disk is almost full, and stores them afterwards.

The event store usually shares that disk, so this is the only copy of a turn's cost and check.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import structlog

from actors.ports import BrokerError, Unavailable
from actors.tasks import cancel_and_wait
from crewlet.broker.coordination.store import CONFIG, Store
from crewlet.broker.coordination.table import Codec, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import CrewletError

MAX_BYTES: Final = 16 * 2**20
RETRY_S: Final = 0.2

_ISO: Final = Codec[datetime](
    lambda at: at.isoformat().encode(), lambda text: datetime.fromisoformat(text.decode())
)

LOST_UNTIL: Final = StoreTable(CONFIG, "events.lost", _ISO, until="for good", erasure="no_text")
"""The latest time at which any node noted that it had lost events."""

log = structlog.get_logger(__name__)


async def has_lost_since(store: Store, since: datetime) -> bool:
    """Whether a node may have lost events since this time."""
    until = await LOST_UNTIL.get(store)
    return until is not None and until >= since


class LossRecord:
    """Remembers across a crash that events were waiting in memory, and reports a loss.

    It is open while its file exists. The file is empty, so a full disk can still take it.
    """

    def __init__(self, file: Path, store: Callable[[], Store]) -> None:
        self._file = file
        self._store = store

    def is_open(self) -> bool:
        return self._file.exists()

    def open(self) -> None:
        with suppress(OSError):
            self._file.touch()

    async def note_loss(self) -> bool:
        """Store the current time in LOST_UNTIL. Return False if that must be tried again."""
        try:
            await LOST_UNTIL.put(self._store(), "", datetime.now(UTC))
        except (BrokerError, CrewletError) as error:
            return isinstance(error, UnreadableRow)  # its readers fail anyway
        return True

    def close(self) -> None:
        with suppress(OSError):
            self._file.unlink()


class DelayedEvents:
    """Holds events in order, and sends them with `publish` once `has_room()` is true.

    Events beyond `MAX_BYTES` are lost, and counted.
    """

    def __init__(
        self,
        publish: Callable[..., Awaitable[object]],
        has_room: Callable[[], bool],
        record: LossRecord | None = None,
    ) -> None:
        self._publish = publish
        self._has_room = has_room
        self._waiting: deque[tuple[str, bytes, str]] = deque()
        self._bytes = 0
        self._lost = 0
        self._is_publishing = False
        self._record = record
        self._has_unnoted_loss = False
        self._storing: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Note the loss if the last process has ended while events waited."""
        if self._storing is None and self._record is not None and self._record.is_open():
            self._has_unnoted_loss = True
            self._storing = asyncio.create_task(self._store_all())

    def add(self, topic: str, body: bytes, message_id: str) -> None:
        if self._storing is None:
            log.error("event_history_suspended", note="the broker's disk is almost full")
            if self._record is not None:
                self._record.open()
            self._storing = asyncio.create_task(self._store_all())
        if self._bytes + len(body) > MAX_BYTES:
            self._lose_one()
            return
        self._waiting.append((topic, body, message_id))
        self._bytes += len(body)

    def edit(self, edit: Callable[[bytes], bytes]) -> bool:
        """Replace each waiting event's body. Return False if an old one may yet be stored."""
        if self._is_publishing:
            return False
        self._waiting = deque((topic, edit(body), id) for topic, body, id in self._waiting)
        self._bytes = sum(len(body) for _, body, _ in self._waiting)
        return True

    async def flush(self, within_s: float) -> bool:
        """Wait until the waiting events are stored. False if that takes longer than `within_s`.

        While the disk has no room, it returns True at once.
        """
        if self._storing is None or not self._has_room():
            return True
        done, _ = await asyncio.wait([self._storing], timeout=within_s)
        return bool(done)

    async def stop(self, within_s: float) -> None:
        try:
            await self.flush(within_s)
        finally:
            await cancel_and_wait(self._storing)
            if lost := self._lost + len(self._waiting):
                log.error("event_history_incomplete", events_lost=lost)
            self._waiting.clear()
            self._lost = 0

    def _lose_one(self) -> None:
        self._lost += 1
        self._has_unnoted_loss = True

    async def _store_all(self) -> None:
        while self._waiting or self._has_unnoted_loss or not self._has_room():
            if not self._has_room() or not await self._store_first():
                await asyncio.sleep(RETRY_S)
        if self._record is not None:
            self._record.close()
        log.warning("event_history_resumed", events_lost=self._lost)
        self._lost = 0
        self._storing = None

    async def _store_first(self) -> bool:
        """Store the oldest waiting event, or if none waits, note the loss.

        Return False if it must be tried again, as while the server restarts after a full disk.
        """
        if not self._waiting:
            is_noted = self._record is None or await self._record.note_loss()
            self._has_unnoted_loss = not is_noted
            return is_noted
        topic, body, message_id = self._waiting[0]
        self._is_publishing = True
        try:
            await self._publish(topic, body, message_id=message_id)
        except Unavailable:
            return False
        except BrokerError, CrewletError, ValueError:  # it would be refused again
            self._lose_one()
        finally:
            self._is_publishing = False
        self._waiting.popleft()
        self._bytes -= len(body)
        return True
