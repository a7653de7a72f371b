"""Moves the conversation logs of storage format 2, which had a key for each row.

| key in `conversations`           | value                                                    |
|----------------------------------|----------------------------------------------------------|
| `HANDLE.head.DIGEST`             | the log's id, and the position of its latest `start` row |
| `HANDLE.rows.LOG.POSITION`       | a row; positions count from 1 without gaps               |
| `HANDLE.rows.LOG.POSITION-HASH`  | a part of a row that is too large for one value          |

Releases 0.3.0 to 0.9.1 moved logs in the background. So one log may have its first rows in format 2
and its later rows in the newer format.
"""

import asyncio
from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import msgspec
import structlog
from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import FencedValues, started_at
from crewlet.agents.conversation.transcripts.span import Span, raw
from crewlet.agents.conversation.transcripts.transcript import LogStorage, Transcript
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import CONVERSATIONS, Entry, Store
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade

READ_AHEAD: Final = 16

log = structlog.get_logger(__name__)


class Head(Struct, frozen=True, kw_only=True):
    """Where a log's latest turn starts, and when."""

    conversation: str
    log_id: str
    start: int
    at: datetime


class OldLog:
    """Reads the rows of one log. Its methods raise StoreUnavailable."""

    def __init__(self, store: Store, handle: str, head: Head) -> None:
        self._rows = FencedValues(store, CONVERSATIONS)
        self._head = head
        self.prefix = f"{handle}.rows.{head.log_id}."

    async def latest(self) -> Span | None:
        """The rows from the head on; None if they have expired."""
        head = self._head
        rows = raw([one async for one in self.scan(head.start)])
        span = Span(conversation=head.conversation, log_id=head.log_id, first=head.start, rows=rows)
        return span if rows else None

    async def value_at(self, position: int) -> bytes | None:
        return await self._rows.read(f"{self.prefix}{position}", bytes)

    async def scan(self, first: int) -> AsyncIterator[bytes]:
        """Read the encoded rows up to the first gap."""
        while True:
            positions = range(first, first + READ_AHEAD)
            for value in await asyncio.gather(*map(self.value_at, positions)):
                if value is None:
                    return
                yield value
            first += READ_AHEAD


class _MigratingTranscript(Transcript):
    """A `Transcript` whose first rows are in format 2, so that packing it moves them.

    `latest` has the old rows of its latest turn.
    """

    def __init__(self, storage: LogStorage, handle: str, old: OldLog, latest: Span) -> None:
        super().__init__(storage, handle, latest.conversation)
        self._old = old
        self._latest = latest

    async def _rows_before_open(self) -> Span | None:
        known = await super()._rows_before_open()
        old = self._latest
        is_behind = known is None or (known.log_id == old.log_id and known.last < old.last)
        return old if is_behind else known

    async def _pack_rows(self, known: Span | None) -> None:
        old = self._latest
        if self._lacks(old):
            label = self._packed.label if self._packed else None
            first = label.first if label and label.log_id == old.log_id else 0
            async for turn in _turns(self._old, old, first):
                _, began_at = turn.starts[-1]
                await self._pack_turn(turn, began_at + self._storage.retention)
        await super()._pack_rows(known)


async def _turns(log: OldLog, latest: Span, first: int) -> AsyncIterator[Span]:
    """Yield the old log's turns from the position `first`, or from its oldest remaining row.

    `latest` is the log's latest turn. Rows expire oldest first, so a binary search finds the oldest
    that is left.

    Rows whose turn has lost its `start` row are yielded together with the next turn.
    """
    low = max(1, first)
    high = latest.first
    if low < high and await log.value_at(low) is None:
        while low < high:
            middle = (low + high) // 2
            found = await log.value_at(middle) is not None
            low, high = (low, middle) if found else (middle + 1, high)
    # `values` collects one turn's rows, from the position `low` on. The next `start` row ends it.
    values: list[bytes] = []
    has_start_row = False
    while low + len(values) <= latest.last:
        async for value in log.scan(low + len(values)):
            if started_at(value) is not None:
                if has_start_row:
                    yield replace(latest, first=low, rows=raw(values))
                    low = low + len(values)
                    values = []
                has_start_row = True
            values.append(value)
        if low + len(values) <= latest.last:  # a row has expired meanwhile, and those before it
            low = low + len(values) + 1
            values = []
            has_start_row = False
    if has_start_row:
        yield replace(latest, first=low, rows=raw(values))


async def _move(storage: LogStorage, entry: Entry) -> None:
    """Move one log, whose head is this entry.

    The head is erased last, so that the next run finds a log whose move was interrupted.
    """
    store = storage.store
    handle = entry.key.partition(".")[0]
    try:
        old = OldLog(store, handle, msgspec.json.decode(entry.value, type=Head))
        if (latest := await old.latest()) is not None:
            # Packing writes the turns in the newer format, so the old rows can then be erased.
            # Any unpacked rows of the newer format are left for the sweeper to erase.
            await _MigratingTranscript(storage, handle, old, latest).read_and_pack()
            if last := await store.get(CONVERSATIONS, f"{old.prefix}{latest.last}"):
                await store.erase(CONVERSATIONS, old.prefix, last.revision)
    except (msgspec.MsgspecError, UnreadableRow) as error:  # the node must still start
        log.warning("conversation_log_unreadable", key=entry.key, error=str(error))
        return
    await store.erase(CONVERSATIONS, entry.key, entry.revision)


async def _move_logs(upgrade: Upgrade) -> None:
    store = archive_of(upgrade.store)
    storage = LogStorage(
        store, upgrade.clock, timedelta(hours=upgrade.settings.log_retention_hours)
    )
    heads: list[Entry] = []

    async def read(key: str) -> None:
        if (entry := await store.get(CONVERSATIONS, key)) is not None:
            heads.append(entry)

    keys = [key for key in await store.names(CONVERSATIONS, "") if key.split(".")[1:2] == ["head"]]
    await upgrade.each(keys, read, at_once=READ_AHEAD)
    # Move the logs in the order in which they were last used. Listings sort by the order of
    # writing, and the broker then reads each of its files only once.
    await upgrade.each(sorted(heads, key=lambda one: one.revision), partial(_move, storage))


MOVE_LOGS: Final = Step("conversation logs", _move_logs)
