"""Reads all that is stored of a seat's logs, to find those that an erasure must write again.

A log's newest rows are *open*: stored one by one. A *fold* packs each turn's rows into a *segment*,
and a large segment keeps its data in *parts*. A *place* is a value's position in the bucket.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable

from crewlet.agents.conversation.transcripts.interrupted import INTERRUPTED, Copies
from crewlet.agents.conversation.transcripts.segments import PARTS, Segments, segment_of
from crewlet.agents.conversation.transcripts.span import Span
from crewlet.agents.conversation.transcripts.sweeper import open_span
from crewlet.agents.conversation.transcripts.transcript import positions_in
from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS, Archive
from crewlet.broker.coordination.store import Entry


class LogSearch:
    """A search of one seat's logs that can be repeated, and then reads no segment twice."""

    def __init__(self, store: Archive, handle: str) -> None:
        self._store = store
        self._handle = handle
        self._next_place = 1
        self._found: set[str] = set()

    async def having(self, is_wanted: Callable[[Span], bool]) -> set[str]:
        """Return the conversations with rows that `is_wanted` has accepted, in any call so far.

        The segments are read last, so that rows which a fold moves there meanwhile are not missed.
        Raises StoreUnavailable.
        """
        store = self._store
        async for span in self._unfolded():
            if is_wanted(span):
                self._found.add(span.conversation)
        async for entry in _segments(store, self._handle, self._next_place):
            segment = segment_of(store, entry)
            if segment.label.conversation not in self._found:
                turn = await Segments(store, entry.key).rows_of(segment)
                if turn is not None and is_wanted(turn):
                    self._found.add(turn.conversation)
            self._next_place = store.place_of(entry.revision) + 1
        return self._found

    async def _unfolded(self) -> AsyncIterator[Span]:
        """Yield the open rows, and the copies of interrupted turns."""
        store = self._store
        for name in await store.names(OPEN_TURNS, f"{self._handle}."):
            for position in positions_in([name]):
                if span := await open_span(store, name.rpartition(".")[0], position):
                    yield span
        names = await store.names(INTERRUPTED, f"{self._handle}.")
        for key in sorted({name.rsplit(".", 2)[0] for name in names}):
            for copy in await Copies(store, key).read():
                yield copy


async def logs_with_parts(store: Archive, handle: str, through: int) -> set[str]:
    """Return the seat's conversations that have a part at the place `through` or before it."""
    labels = (segment_of(store, entry).label async for entry in _segments(store, handle, 1))
    return {one.conversation async for one in labels if one.parts and one.parts[0] <= through}


async def _segments(store: Archive, handle: str, place: int) -> AsyncIterator[Entry]:
    """Yield the segments of all the seat's logs, from this place on, without their parts."""
    while entry := await store.following(TRANSCRIPTS, f"{handle}.", place):
        if entry.key != f"{handle}.{PARTS}":
            yield entry
        place = store.place_of(entry.revision) + 1
