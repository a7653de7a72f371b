"""An index from names, such as a turn's id, to the events and rows that mention them.

An erasure uses it to find a conversation's data without reading everything in the broker.

The index follows the broker's own logs, so it has what any node wrote. It catches up before each
search, and one node also does that in the background. An entry is only a hint: the caller must read
the event or row, which may have been deleted or belong to another conversation.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec import structs

from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Bucket, Entry
from crewlet.broker.coordination.sweep import oldest_first
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.erasing import Extent, FollowsLogs, SupportsErasure
from crewlet.broker.port import CompanyBroker
from crewlet.errors import StoreUnavailable
from crewlet.framework.erasure import ByEvents, TableIndex
from crewlet.node.erasure.pace import cooperatively
from crewlet.storage.event_store.scope import mentions_in
from crewlet.storage.name_index import NameIndex, Ref, number_of

FILE: Final = "erasure-index.db"
EVENTS: Final = "events"

BATCH: Final = 10_000
"""How many entries are stored in one write."""

ALWAYS: Final = -1
"""The number under which a row is indexed if every search must read it.

Names are indexed by their `number_of`, and negative numbers are for rows that do not name their
conversation. If an event links such a row to a conversation, the row's number is ALWAYS minus that
event's position. So the rows whose events have expired form one range, which each search reads.
"""

type _Page = tuple[int, list[tuple[int, Ref]]]
"""The last position that was read, and the new entries."""

type OnPage = Callable[[], Awaitable[None]]


class Index:
    """An index in `folder`, or in memory. Methods raise StoreUnavailable or a BrokerError.

    `read` counts the events and rows that it has read.
    """

    def __init__(
        self, broker: CompanyBroker, tables: Iterable[TableIndex[Any]], folder: Path | None = None
    ) -> None:
        assert isinstance(broker, SupportsErasure)
        self.tables = list(tables)
        self.read = 0
        self._broker: SupportsErasure = broker
        self._log_reader = broker if isinstance(broker, FollowsLogs) else None
        self._store = archive_of(broker.store)
        self._file = NameIndex(folder and folder / FILE)
        self._lock = asyncio.Lock()
        # The position of the broker's oldest event, or None while the file may lack entries. A
        # method that uses the file sets it to None and restores it at its end. So after an error
        # or a cancellation, searches are refused until the next `catch_up`.
        self._first_event: int | None = None
        self._last_event = 0
        by_bucket = defaultdict(list)
        for one in self.tables:
            by_bucket[one.table.bucket].append(one)
        # A log's name is made of its indexes' names, so adding an index rebuilds that log's
        # entries.
        self._indexes_by_log = {
            " ".join(one.name for one in indexes): indexes for indexes in by_bucket.values()
        }
        self._log_of = {
            one.name: name for name, indexes in self._indexes_by_log.items() for one in indexes
        }

    async def close(self) -> None:
        await self._file.close()

    async def catch_up(self, on_page: OnPage | None = None) -> None:
        """Add all that the broker had stored when this was called."""
        async with self._lock:
            self._first_event = None
            try:
                await self._follow_all(on_page)
            except StoreUnavailable:  # such as after the index was emptied
                await self._follow_all(on_page)

    async def is_behind_events(self) -> bool:
        """Whether the broker has stored an event since the last `catch_up`, or none has ended."""
        events, _ = await self._extent(None, Extent())
        return self._first_event is None or events.last != self._last_event

    async def _follow_all(self, on_page: OnPage | None) -> None:
        cursors = await self._file.cursors()
        for name in cursors.keys() - {EVENTS, *self._indexes_by_log}:
            await self._file.drop(name)
        # The events go first, because rows refer to them.
        events = await self._follow(EVENTS, None, cursors.get(EVENTS), on_page)
        for name, tables in self._indexes_by_log.items():
            await self._follow(name, tables[0].table.bucket, cursors.get(name), on_page)
        self._first_event, self._last_event = events.first, events.last

    async def prune(self) -> None:
        """Delete entries whose events or rows are gone."""
        async with self._lock:
            first_event, self._first_event = self._first_event, None
            await self._file.drop(EVENTS, first_event or 0)
            for name, tables in self._indexes_by_log.items():
                bucket = tables[0].table.bucket
                # The end is read first: if the bucket is empty, no row lies before that.
                end, _ = await self._extent(bucket, Extent())
                if end.last:
                    async with aclosing(oldest_first(self._store, bucket)) as entries:
                        first = await anext(entries, None)
                    sequence = self._store.sequence_of(first.revision) if first else end.last + 1
                    await self._file.drop(name, sequence)
            self._first_event = first_event

    async def events(self, names: Collection[str]) -> set[int]:
        """Return the positions of the events that may mention one of the names."""
        return await self._find(EVENTS, map(number_of, names), include_unknown=False)

    async def keys(self, index: TableIndex[Any], names: Collection[str]) -> set[str]:
        """Return the keys of the rows that may have one of the names, or have unknown ones."""
        log = self._log_of[index.name]
        numbers = (number_of(f"{index.name} {name}") for name in names)
        # The indexes of a bucket share its log, so each entry begins with the number of its index.
        prefix = f"{self._indexes_by_log[log].index(index)} "
        refs = await self._find(log, numbers, include_unknown=True)
        return {ref.removeprefix(prefix) for ref in refs if ref.startswith(prefix)}

    async def _find(self, log: str, numbers: Iterable[int], *, include_unknown: bool) -> set[Any]:
        async with self._lock:
            first_event, self._first_event = self._first_event, None
            if first_event is None:
                raise StoreUnavailable("the index of erasures is not complete; try again")
            found = await self._file.find(log, numbers)
            if include_unknown:  # the rows whose event is unknown or has expired; see ALWAYS
                found += await self._file.between(log, min(ALWAYS, -first_event), ALWAYS)
            self._first_event = first_event
        return {ref for _, ref in found}

    async def _extent(self, bucket: Bucket | None, known: Extent) -> tuple[Extent, bool]:
        """Return a log's first and last position, and whether it is still the log of `known`.

        `bucket` is None for the event log. If the broker cannot follow logs, the extent is empty.
        """
        if self._log_reader is None:
            return Extent(), True
        return await self._log_reader.extent_of(bucket, known)

    async def _follow(
        self, name: str, bucket: Bucket | None, cursor: bytes | None, on_page: OnPage | None
    ) -> Extent:
        """Index what one log has gained since `cursor`. `bucket` is None for the event log."""
        indexed = msgspec.json.decode(cursor, type=Extent) if cursor else Extent()
        extent, is_same_log = await self._extent(bucket, indexed)
        if not is_same_log:
            # Row entries refer to positions of events, so a restored event log invalidates them
            # too.
            for one in (name,) if bucket else (*self._indexes_by_log, name):
                await self._file.drop(one)
            raise StoreUnavailable("the broker was restored, so an index is built again")
        if self._log_reader is not None and extent.last == indexed.last:
            return extent
        last = indexed.last
        entries: list[tuple[int, Ref]] = []

        async def save(through: int) -> None:
            cursor = msgspec.json.encode(structs.replace(extent, last=through))
            await self._file.add(name, entries, last, cursor)
            entries.clear()

        pages = (
            self._event_pages(last) if bucket is None else self._row_pages(name, last, extent.last)
        )
        async for last, found in pages:
            entries += found
            if len(entries) >= BATCH:
                await save(min(last, extent.last or last))
            if on_page is not None:
                await on_page()
        await save(extent.last or last)
        return extent

    async def _event_pages(self, after: int) -> AsyncIterator[_Page]:
        async for page in self._broker.events_after(after):
            if page:
                self.read += len(page)
                entries: list[tuple[int, Ref]] = []
                async for at, body in cooperatively(page):
                    if event := mentions_in(body):
                        entries += [(number_of(name), at) for name in event.names if name]
                yield page[-1][0], entries

    async def _row_pages(self, name: str, after: int, last: int) -> AsyncIterator[_Page]:
        indexes = self._indexes_by_log[name]
        async for page in self._rows_between(indexes[0].table.bucket, after, last):
            self.read += len(page)
            entries: list[tuple[int, Ref]] = []
            # The rows that only an event links to a conversation. See ALWAYS for their numbers.
            by_events: list[tuple[int, str]] = []
            for number, index in enumerate(indexes):
                async for entry in cooperatively(page):
                    if entry.gone or (key := index.table.key_in(entry.key)) is None:
                        continue
                    ref = f"{number} {index.key_of(key)}"
                    for one in await self._names_in(index, entry):
                        if isinstance(one, ByEvents):
                            by_events.append((number_of(one.name), ref))
                        elif one:
                            entries.append((number_of(f"{index.name} {one}"), ref))
            if by_events:
                events = await self._file.find(EVENTS, {number for number, _ in by_events})
                first = dict(sorted(events, reverse=True))  # the oldest event of each name
                entries += [(ALWAYS - first.get(number, 0), ref) for number, ref in by_events]
            yield self._store.sequence_of(page[-1].revision), entries

    async def _names_in(self, index: TableIndex[Any], entry: Entry) -> Iterable[str | ByEvents]:
        try:
            return await index.names_in(index.table.decode(self._store, entry))
        except UnreadableRow:
            return [ByEvents("")]  # no event has this name, so every search reads the row

    async def _rows_between(
        self, bucket: Bucket, after: int, last: int
    ) -> AsyncIterator[Sequence[Entry]]:
        store = self._store
        if self._log_reader is not None:
            async for page in self._log_reader.rows_between(bucket, after, last):
                yield page
        elif bucket.history:
            while entry := await store.following(bucket, "", after + 1):
                yield [entry]
                after = store.sequence_of(entry.revision)
        elif new := [
            one for one in await store.list(bucket) if store.sequence_of(one.revision) > after
        ]:
            yield sorted(new, key=lambda one: one.revision)
