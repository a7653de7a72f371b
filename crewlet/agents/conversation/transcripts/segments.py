"""Stores the finished turns of one conversation as compressed segments, one for each turn.

All segments of a conversation are successive values of one key, and each names the sequence number
of the one before it. A segment that is too large for one value is split into parts, under a key
that all the seat's conversations share.
"""

import asyncio
import zlib
from collections.abc import AsyncIterator, Callable
from datetime import datetime, timedelta
from typing import Final

import msgspec
from msgspec import Raw, Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import PART_BYTES, encoded, parts_of
from crewlet.agents.conversation.transcripts.span import Span
from crewlet.broker.coordination.archive import TRANSCRIPTS, Archive
from crewlet.broker.coordination.store import Entry
from crewlet.broker.coordination.table import BYTES, Codec, StoreTable
from crewlet.broker.coordination.unreadable import DECODE_ERRORS, report

PARTS: Final = "parts"

LEAST_AGE: Final = timedelta(hours=1)
"""The shortest life of a segment. It must outlast the open rows from which it was made."""

MARGIN: Final = timedelta(minutes=1)
"""By this much a segment outlasts the one before it, also if the nodes' clocks differ a little."""

_rows: Final = msgspec.json.Decoder(tuple[Raw, ...])


class Label(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The first line of a segment. The rest is its rows as JSON under zlib, unless it has `parts`.

    - `first` and `last` are the positions of its first and last row in the log.
    - `at` is when the turn started, and `until` is when the segment expires.
    - `previous` is the sequence of the log's segment before it, or 0 (see `Archive.sequence_of`).
    - `parts` are the sequences of its parts, in order.
    """

    conversation: str
    log_id: str
    first: int
    last: int
    at: datetime
    until: datetime
    previous: int = 0
    parts: tuple[int, ...] = ()


class Segment(Struct, frozen=True):
    label: Label
    revision: int
    data: bytes = b""


def _split(value: bytes) -> tuple[Label, bytes]:
    line, _, data = value.partition(b"\n")
    return msgspec.json.decode(line, type=Label), data


_CODEC: Final = Codec(lambda segment: b"%s\n%s" % (encoded(segment[0]), segment[1]), _split)
_KEPT: Final = "the logs' retention has passed"

SEGMENTS: Final = StoreTable(
    TRANSCRIPTS, "{handle}.{short}.{rest}", _CODEC, until=_KEPT, erasure="delete"
)
SEGMENT_PARTS: Final = StoreTable(
    TRANSCRIPTS, "{handle}." + PARTS, BYTES, until=_KEPT, erasure="delete"
)
"""All conversations of a seat share this key, so its values are found by `Label.parts`."""


def segment_of(store: Archive, entry: Entry) -> Segment:
    label, data = SEGMENTS.decode(store, entry).value
    return Segment(label, entry.revision, data)


class Segments:
    """The segments of one log, whose `key` is `HANDLE.DIGEST`. Methods raise StoreUnavailable."""

    def __init__(self, store: Archive, key: str) -> None:
        self._store = store
        self._key = key
        self._parts_key = f"{key.partition('.')[0]}.{PARTS}"

    async def last(self) -> Segment | None:
        entry = await self._store.get(TRANSCRIPTS, self._key)
        return None if entry is None else segment_of(self._store, entry)

    async def back_from(self, segment: Segment | None) -> AsyncIterator[Segment]:
        """The segment and those before it that have not expired."""
        while segment is not None:
            yield segment
            entry = await self._at(self._key, segment.label.previous)
            segment = None if entry is None else segment_of(self._store, entry)

    async def rows_of(self, segment: Segment) -> Span | None:
        """Return the segment's rows as a Span, or None if its parts have expired."""
        label = segment.label
        parts = [segment.data]
        for sequence in label.parts:
            if (part := await self._at(self._parts_key, sequence)) is None:
                return None
            parts.append(part.value)
        data = b"".join(parts)
        try:
            text = await asyncio.to_thread(zlib.decompress, data) if label.parts else None
            rows = _rows.decode(text or zlib.decompress(data))
        except (zlib.error, *DECODE_ERRORS) as error:
            entry = Entry(self._key, _CODEC.encode((label, segment.data)), segment.revision)
            raise report(self._store, TRANSCRIPTS, entry, error) from None
        return Span(
            conversation=label.conversation, log_id=label.log_id, first=label.first, rows=rows
        )

    async def append(
        self, turn: Span, after: Segment | None, until: datetime, now: datetime
    ) -> Segment:
        """Store a turn as a segment that expires at `until`, or later if it must.

        Raises Conflict unless `after` is the last segment.
        """
        # The key's value is its newest unexpired segment. If this one expired before the previous
        # one, that older segment would be taken for the end of the log.
        until = max(until, now + LEAST_AGE, *([after.label.until] if after else []))
        if after is not None and until < after.label.until + MARGIN:
            age = until + MARGIN - now
        else:
            age = until - now
        store = self._store
        text = msgspec.json.encode(turn.rows)
        large = len(text) > PART_BYTES
        data = await asyncio.to_thread(zlib.compress, text) if large else zlib.compress(text)
        parts = parts_of(data) if len(data) > PART_BYTES else []
        # The parts expire later than the segment that refers to them.
        parts_bucket = replace(TRANSCRIPTS, age_s=(age + LEAST_AGE).total_seconds())
        sequences = [
            store.sequence_of(await store.put(parts_bucket, self._parts_key, one)) for one in parts
        ]
        continues = after is not None and after.label.log_id == turn.log_id
        label = Label(
            conversation=turn.conversation,
            log_id=turn.log_id,
            first=turn.first,
            last=turn.last,
            at=turn.starts[-1][1],
            until=until,
            previous=store.sequence_of(after.revision) if after and continues else 0,
            parts=tuple(sequences),
        )
        table = SEGMENTS.aged(age.total_seconds())
        value = label, b"" if parts else data
        revision = 0 if after is None else after.revision
        return Segment(label, await table.write(store, self._key, value, revision))

    async def erase(self) -> None:
        """Delete the segments. Their parts stay until `erase_parts`."""
        if (last := await self._store.get(TRANSCRIPTS, self._key)) is not None:
            await self._store.erase(TRANSCRIPTS, self._key, last.revision)

    async def rewrite(self, edit: Callable[[Span], Span], now: datetime) -> None:
        """Store each segment again with its rows edited, and then delete the old ones.

        The broker can only remove the oldest values of a key, so all are written again. Until the
        last is, the log seems to end early: no turn may read it, and an interrupted call must be
        repeated. Raises Conflict if another segment is appended meanwhile.
        """
        if not (stored := await self.all()):
            return
        latest = {one.label.last: one for one in stored}  # an interrupted call has left some twice
        old = stored[-1]
        # The first new segment neither continues the old ones, nor needs to outlast them.
        after = replace(old, label=replace(old.label, log_id="", until=now))
        for _, segment in sorted(latest.items()):
            if (turn := await self.rows_of(segment)) is not None:
                after = await self.append(edit(turn), after, segment.label.until, now)
        await self._store.erase(TRANSCRIPTS, self._key, old.revision)

    async def is_half_rewritten(self) -> bool:
        """Whether a `rewrite` was interrupted. It must be repeated even if it would change no row.

        The edited rows may all be stored already, while the log still seems to end early.
        """
        turns = [(one.label.log_id, one.label.last) for one in await self.all()]
        return len(set(turns)) < len(turns)

    async def last_part(self) -> int:
        """Return the sequence of this log's last part, or 0 if it has none."""
        return max(
            (sequence for one in await self.all() for sequence in one.label.parts), default=0
        )

    async def all(self) -> list[Segment]:
        """Return each stored segment, also those of an earlier log of the conversation."""
        return [segment_of(self._store, one) async for one in _values(self._store, self._key)]

    async def _at(self, key: str, sequence: int) -> Entry | None:
        """Return the key's value at exactly this sequence, or None if it has expired."""
        entry = await self._store.following(TRANSCRIPTS, key, sequence) if sequence else None
        return entry if entry and self._store.sequence_of(entry.revision) == sequence else None


async def erase_parts(store: Archive, handle: str, through: int) -> None:
    """Delete the parts of all the seat's logs, up to this sequence. Raises StoreUnavailable."""
    key = f"{handle}.{PARTS}"
    revision = 0
    async for entry in _values(store, key):
        if store.sequence_of(entry.revision) > through:
            break
        revision = entry.revision
    if revision:
        await store.erase(TRANSCRIPTS, key, revision)


async def _values(store: Archive, key: str) -> AsyncIterator[Entry]:
    sequence = 1
    while entry := await store.following(TRANSCRIPTS, key, sequence):
        yield entry
        sequence = store.sequence_of(entry.revision) + 1
