"""Reads all that is stored of a seat's logs, to find those that an erasure must write again.

A log's newest rows are *open*: stored one by one. A *fold* packs each turn's rows into a *segment*,
and a large segment keeps its data in *parts*. A *place* is a value's position in the bucket.
"""

from collections.abc import AsyncIterator, Callable, Sequence

from crewlet.agents.conversation.transcripts.interrupted import INTERRUPTED, Copies
from crewlet.agents.conversation.transcripts.segments import PARTS, Segments, segment_of
from crewlet.agents.conversation.transcripts.span import Span
from crewlet.agents.conversation.transcripts.sweeper import open_span
from crewlet.agents.conversation.transcripts.transcript import positions_in
from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS, Archive
from crewlet.broker.coordination.store import Entry


class LogSearch:
    """A search of one seat's logs. `found` are the conversations with rows that `is_wanted`."""

    def __init__(self, is_wanted: Callable[[Span], bool]) -> None:
        self.is_wanted = is_wanted
        self.found: set[str] = set()
        self.next_place = 1

    def look_at(self, span: Span) -> None:
        if span.conversation not in self.found and self.is_wanted(span):
            self.found.add(span.conversation)


async def search_logs(store: Archive, handle: str, searches: Sequence[LogSearch]) -> None:
    """Read the seat's logs once for all these searches. A repeat gives none a segment twice.

    The segments are read last, so that rows which a fold moves there meanwhile are not missed.
    Raises StoreUnavailable.
    """
    async for span in _unfolded(store, handle):
        for search in searches:
            search.look_at(span)
    async for entry in _segments(store, handle, min(one.next_place for one in searches)):
        segment = segment_of(store, entry)
        place = store.place_of(entry.revision)
        behind = [one for one in searches if one.next_place <= place]
        is_needed = any(segment.label.conversation not in one.found for one in behind)
        turn = await Segments(store, entry.key).rows_of(segment) if is_needed else None
        for search in behind:
            if turn is not None:
                search.look_at(turn)
            search.next_place = place + 1


async def _unfolded(store: Archive, handle: str) -> AsyncIterator[Span]:
    """Yield the open rows, and the copies of interrupted turns."""
    for name in await store.names(OPEN_TURNS, f"{handle}."):
        for position in positions_in([name]):
            if span := await open_span(store, name.rpartition(".")[0], position):
                yield span
    names = await store.names(INTERRUPTED, f"{handle}.")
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
