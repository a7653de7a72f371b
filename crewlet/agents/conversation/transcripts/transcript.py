"""Reads, writes and packs one conversation's log.

New rows are stored one by one in the bucket `open`, under the seat's lease. Later each turn is
packed into one compressed segment, which expires. So a log is its last segment and the open rows
after it. A turn that is packed before its end also gets a copy that never expires, because it may
wait longer than the retention. This package's docstring has the keys.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from actors.failpoints import reached
from actors.fleet.lease import Fence
from actors.ports import Clock
from crewlet.agents.conversation.log_store import (
    FencedValues,
    Numbered,
    digest_of,
    encoded,
)
from crewlet.agents.conversation.rows import Note, Row
from crewlet.agents.conversation.transcripts.interrupted import INTERRUPTED, Copies, ids_in
from crewlet.agents.conversation.transcripts.segments import LEAST_AGE, Segment, Segments
from crewlet.agents.conversation.transcripts.span import Span, joined, raw, span_decoder, turns_of
from crewlet.broker.coordination.archive import OPEN_TURNS, Archive
from crewlet.broker.coordination.store import Bucket, Conflict
from crewlet.errors import StoreUnavailable
from crewlet.events.redaction import ERASED

ERASE_AFTER_S: Final = 60.0
"""Packed rows stay this long. A reader may have read the last segment just before the packing, or
from a leader that was deposed seconds ago; it then still finds the rows."""

FRESH_S: Final = ERASE_AFTER_S / 2
"""The time within which a read of the log must end, or it might miss rows that were packed.

It also spares a read before each write. The broker refuses a second write of a key for at least a
minute. So within this time after a read or a write began, the next key is free or the write fails.
"""

DIGEST_PREFIX_CHARS: Final = 10
"""The length of the first part of a conversation's digest; see `key_of`."""


class LogStorage(Struct, frozen=True):
    """Where logs are stored, and for how long after a turn was packed."""

    store: Archive
    clock: Clock
    retention: timedelta


class Erasure(Struct, frozen=True):
    """Arguments of `Archive.erase`, to delete open rows that have been packed."""

    bucket: Bucket
    selection: str
    through: int


def key_of(handle: str, conversation: str) -> str:
    """Return the store key of a log.

    The digest is split in two, so that a log can be found by its first part, which is in the name
    of the conversation's branch.
    """
    digest = digest_of(conversation.encode(errors="replace"))
    return f"{handle}.{digest[:DIGEST_PREFIX_CHARS]}.{digest[DIGEST_PREFIX_CHARS:]}"


def positions_in(keys: Iterable[str]) -> list[int]:
    """The positions of open keys, ascending. Parts of large values have none."""
    return sorted(int(name) for key in keys if (name := key.rpartition(".")[2]).isdecimal())


class Transcript:
    """The stored log of one conversation. Implements `StoredLog`.

    `on_end` is called after each write that leaves the latest turn ended. `event_ids` are the
    messages of the attempt that reads the log. `last` is the position of the log's last row.
    """

    def __init__(
        self,
        storage: LogStorage,
        handle: str,
        conversation: str,
        fence: Fence | None = None,
        *,
        on_end: Callable[[Transcript], None] = lambda transcript: None,
        event_ids: Collection[str] = (),
    ) -> None:
        self._storage = storage
        self._store = store = storage.store
        self._conversation = conversation
        self._on_end = on_end
        self._event_ids = event_ids
        self.key = key_of(handle, conversation)
        self._segments = Segments(store, self.key)
        self._copies = Copies(store, self.key)
        self._open = FencedValues(store, OPEN_TURNS, fence)
        self._packed: Segment | None = None  # the last segment
        self._known: Span | None = None
        """The rows from the start of the last packed turn on."""
        self._last_key = ""  # of the last open row
        self._ended = False  # whether the latest turn has its `end` row
        self._fresh_until = 0.0  # see FRESH_S
        self.log_id = secrets.token_hex(12)
        self.last = 0

    def copy(self) -> Transcript:
        """Another object for the same log. It has read nothing and does not write rows."""
        handle = self.key.partition(".")[0]
        return Transcript(self._storage, handle, self._conversation)

    async def read(self) -> Numbered:
        """Read the rows from the latest `start`. Raises StoreUnavailable."""
        await self._load()
        latest = turns_of(self._known)[-1:]
        self._ended = any(turn.ended for turn in latest)
        return [row for turn in latest for row in turn.between(turn.starts[0][0]).decoded()]

    async def attempts(self, ids: Collection[str]) -> list[Numbered]:
        """Return the rows of each turn that has one of these turn or event ids.

        It searches the known turns, and the copies that packing keeps of unfinished ones.
        """
        turns = [*await self._copies.read(), *turns_of(self._known)]
        return [turn.decoded() for turn in turns if not ids_in(turn).isdisjoint(ids)]

    async def _load(self) -> None:
        """Read the last segment and the open rows after it, and set `last` and `log_id`."""
        self._fresh_until = self._storage.clock.monotonic() + FRESH_S
        self._packed = packed = await self._segments.last()
        known = await self._rows_before_open()
        listed: list[int] = []
        if known is None:
            # No segment says where the open rows begin, so they are listed. If all segments have
            # expired, the log goes on from the copy of its unfinished turn.
            naming = self._store.names(OPEN_TURNS, f"{self.key}.")
            names, copies = await asyncio.gather(naming, self._copies.read())
            listed = positions_in(names)
            known = copies[-1] if copies and packed is None else None
        self.last = known.last if known else packed.label.last if packed else 0
        has_only_open_rows = packed is None and known is None
        ended_at: datetime | None = None
        # Read the open rows in order. `known` is what has been read so far, and `listed` has the
        # positions that the store has listed, with which the loop gets past expired rows.
        while known or listed:
            key = f"{self.key}.{self.last + 1}"
            span = await self._open.read(key, span_decoder.decode)
            if isinstance(span, Span):
                ended_at = span.ended_at or ended_at
                known = joined(known, span)
                self.last = known.last
                self._last_key = key
            elif later := [one for one in listed if one > self.last + 1]:
                self.last = later[0] - 1  # the rows before them have expired
            elif span is None:
                break
            else:  # the parts of a large value have expired
                known = None
                self.last = self.last + 1
        if self._storage.clock.monotonic() >= self._fresh_until:
            raise StoreUnavailable("the conversation log took too long to read; try again")
        if has_only_open_rows and self._has_expired(known, ended_at):
            known = None
        # Without a `start` row the log counts as expired, and starts anew under a new id.
        self._known = known if known and known.last == self.last and known.starts else None
        if self._known is not None:
            self.log_id = self._known.log_id

    def _has_expired(self, known: Span | None, ended_at: datetime | None) -> bool:
        """Whether a log that has only open rows is past its retention.

        Open rows have no TTL, and stay if the node stops before it has erased them. The log does
        not count as expired for a message of its last turn, so that a redelivery repeats no write.
        """
        storage = self._storage
        if ended_at is None or storage.clock.now() < ended_at + max(storage.retention, LEAST_AGE):
            return False
        latest = turns_of(known)[-1:]
        return any(turn.ended and ids_in(turn).isdisjoint(self._event_ids) for turn in latest)

    async def _rows_before_open(self) -> Span | None:
        """Return the rows of the last segment, or None if it has none or they have expired."""
        return None if self._packed is None else await self._segments.rows_of(self._packed)

    async def append(self, *rows: Row) -> None:
        """Write the next rows together. Raises Fenced, or StoreUnavailable if that is unknown."""
        span = Span(
            conversation=self._conversation,
            log_id=self.log_id,
            first=self.last + 1,
            rows=raw(map(encoded, rows)),
        )
        has_end = span.ended
        stored = replace(span, ended_at=self._storage.clock.now()) if has_end else span
        key = f"{self.key}.{span.first}"
        now = self._storage.clock.monotonic()
        await self._open.create(key, encoded(stored), free=now < self._fresh_until)
        self._fresh_until = now + FRESH_S
        self._known = joined(self._known, span)
        self.last = span.last
        self._last_key = key
        self._ended = has_end or (self._ended and not span.starts)
        if self._ended:
            self._on_end(self)

    async def turns(self) -> AsyncIterator[Span]:
        """The turns that have not expired, the latest first. Raises StoreUnavailable."""
        await self._load()
        if self._known is None:
            return
        for turn in reversed(turns_of(self._known)):
            yield turn
        before = self._known.first
        async for segment in self._segments.back_from(self._packed):
            # A turn that got more rows after its packing is also in the next segment.
            if segment.label.log_id == self.log_id and segment.label.first < before:
                if (rows := await self._segments.rows_of(segment)) is None:
                    return
                before = rows.first
                yield rows

    async def erase(self) -> None:
        """Delete all rows and segments, while no turn writes. Raises StoreUnavailable.

        For two minutes the broker refuses a key that it has seen, so the next turn cannot begin at
        position 1 again. One empty row stays to keep the position, until the `Sweeper` takes it."""
        store = self._store
        await self._load()
        if self.last:
            await self.append(Note(key=ERASED, text=""))
            # The open rows go first, because packing would make a segment of them.
            if (empty := await store.get(OPEN_TURNS, self._last_key)) is not None:
                await store.erase(OPEN_TURNS, f"{self.key}.", empty.revision - 1)
        if copies := await store.list(INTERRUPTED, f"{self.key}."):
            await store.erase(INTERRUPTED, f"{self.key}.", max(one.revision for one in copies))
        await self._segments.erase()

    async def rewrite(self, edit: Callable[[Span], Span]) -> None:
        """Store the log again with its rows edited, and delete all that it was stored in before.

        No turn may use the log, and no node may pack it, until a call has succeeded. The old parts
        of segments stay until `erase_parts`. Raises StoreUnavailable.
        """
        store = self._store
        try:
            await self._copies.rewrite(edit)
            if open_rows := await store.list(OPEN_TURNS, f"{self.key}."):
                await self._load()
                await self._pack_rows(self._known and edit(self._known))
                through = max(one.revision for one in open_rows)
                await store.erase(OPEN_TURNS, f"{self.key}.", through)
            await self._segments.rewrite(edit, self._storage.clock.now())
        except Conflict as error:
            raise StoreUnavailable("the log changed while it was rewritten; try again") from error

    async def pack(self) -> list[Erasure]:
        """Pack the rows that this object has read or written, and return what to erase later.

        Raises StoreUnavailable, or Conflict if another object has packed some of them.
        `read_and_pack` then does the rest.
        """
        known = self._known
        key = self._last_key
        await self._pack_rows(known)
        entry = await self._store.get(OPEN_TURNS, key) if key else None
        return [] if entry is None else [Erasure(OPEN_TURNS, f"{self.key}.", entry.revision)]

    async def read_and_pack(self, through: int = 0) -> list[Erasure]:
        """Read the log and pack it. Return the erasures of its open rows.

        `through` is the revision of an open row that the caller has read. If the packing finds no
        open row, the rows up to that one are erased.
        """
        await self._load()
        erasures = await self.pack()
        if through and not erasures:
            erasures.append(Erasure(OPEN_TURNS, f"{self.key}.", through))
        return erasures

    async def _pack_rows(self, known: Span | None) -> None:
        storage = self._storage
        for turn in turns_of(known):
            await self._pack_turn(turn, storage.clock.now() + storage.retention)

    def _lacks(self, span: Span) -> bool:
        """Whether the span reaches beyond the last segment."""
        return self._packed is None or self._packed.label.last < span.last

    async def _pack_turn(self, turn: Span, until: datetime) -> None:
        if self._lacks(turn):
            await self._copies.follow(turn)
            reached("transcript_before_segment")
            now = self._storage.clock.now()
            self._packed = await self._segments.append(turn, self._packed, until, now)
            reached("transcript_after_segment")
