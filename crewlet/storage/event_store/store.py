"""`EventStore`: the events that one node has published in the last `keep_days` days."""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

import apsw
import structlog

from actors.ports import Clock
from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode, encode, types
from crewlet.storage.event_store.added import AddedPage, Cursor
from crewlet.storage.event_store.backlog import Backlog
from crewlet.storage.event_store.conversation_sums import KeptSums
from crewlet.storage.event_store.day_files import FAILURES, DayFiles, DaysInMemory, is_corrupt
from crewlet.storage.event_store.erasure import erase_day, erased_if_covered, list_mentions
from crewlet.storage.event_store.gaps import Gaps
from crewlet.storage.event_store.reader import Reader
from crewlet.storage.event_store.rows import (
    KEEP_DAYS,
    MAX_ROWS,
    Bucket,
    ConversationSubtotal,
    EventRow,
    Filter,
    Key,
    NoEventStore,
    NotCommitted,
    ReadTooSlow,
    RecordHealth,
    StoredEvent,
    Sum,
    Tally,
    micros,
)
from crewlet.storage.event_store.schema import entry_of
from crewlet.storage.event_store.scope import Scope
from crewlet.storage.event_store.spend import Periods
from crewlet.storage.event_store.writer import Writer
from crewlet.storage.threads import run_in

READ_S: Final = 1.0
CATCH_UP_S: Final = 0.25
"""How long a read waits for the writer."""
STOP_S: Final = 2.0
READERS: Final = 2
REMEMBERED_ERASURES: Final = 100
"""How many erasures are remembered, to apply them to events that arrive later.

Those come from a refill, or from a node that has no store of its own.
"""

log = structlog.get_logger(__name__)


class EventStore:
    """A store in `folder`, or in memory if that is None. Call it from one event loop.

    With `threads=False`, and always in memory, all work runs in the caller and reads have no time
    budget, which keeps virtual time deterministic. `floor` is the oldest microsecond that a read
    may return. Reads raise NoEventStore if the store is stopped or its folder is unreadable.
    """

    def __init__(
        self, folder: Path | None, clock: Clock, *, threads: bool = True, keep_days: int = KEEP_DAYS
    ) -> None:
        self.gaps = Gaps(None if folder is None else folder / "gaps.json")
        self._days = DaysInMemory() if folder is None else DayFiles(folder)
        self.keep_days = keep_days
        self._writer = Writer(self._days, self.gaps, clock, keep_days)
        self._backlog = Backlog(self._writer, self.gaps)
        self._readers: ThreadPoolExecutor | None = None
        self._periods = Periods()
        self._sums = KeptSums()
        self._erased: deque[Scope] = deque(maxlen=REMEMBERED_ERASURES)
        self._indexed_days: set[int] = set()
        self._stopped = False
        if folder is None:
            return
        if threads:
            self._readers = ThreadPoolExecutor(READERS, "record-reader")
        self._backlog.start(self._writer.open, thread=threads)

    async def stop(self) -> None:
        """Write what waits and close the files. Gives up after 2 s."""
        if self._stopped:
            return
        self._stopped = True
        if isinstance(self._days, DaysInMemory):
            self._days.close_all()
            return

        def close() -> None:
            self._backlog.end()
            self._writer.close()

        if not await self._in_writer_within(STOP_S, close):
            log.warning("record_not_flushed", waiting=self._backlog.waiting)
        if self._readers is not None:
            self._readers.shutdown(wait=False)

    # -- writing ----------------------------------------------------------------------

    def add(self, event: Event, body: bytes | None = None) -> None:
        """Queue an event and its JSON. Never waits for the writer's thread."""
        if not self._stopped and types.category(event.type) is not None:
            self._backlog.add(event, encode(event) if body is None else body)

    async def insert(self, bodies: Sequence[bytes], *, durable: bool = True) -> int:
        """Store encoded events, and return how many were new once all are committed.

        `durable` also waits until the disk has them. Bytes that are no event are left out. Raises
        NotCommitted if any event was not written; inserting the batch again is safe.
        """

        def write() -> int:
            entries = []
            for body in bodies:
                for scope in self._erased:
                    body = erased_if_covered(body, scope)
                with contextlib.suppress(CorruptEvent):
                    entries.append(entry_of(decode(body), body))
            before = self._writer.written
            if failed := self._writer.write([*filter(None, entries)], durable=durable):
                raise NotCommitted(f"the events were not stored: {failed[0][1]}")
            return self._writer.written - before

        if self._stopped:
            raise NotCommitted("the events were not stored: the event store has stopped")
        return await self._in_writer(write)

    async def erase(self, scope: Scope) -> int:
        """Take the texts out of a conversation's events, and return how many had one.

        Raises NotCommitted, and may then be repeated."""

        def erase() -> int:
            if all((one.at, one.names) != (scope.at, scope.names) for one in self._erased):
                self._erased.append(scope.copy())
            scope_copy = scope.copy()  # `erase_day` adds to it
            return sum(
                self._in_day(day, partial(erase_day, scope=scope_copy)) for day in self._days.days()
            )

        if self._stopped:
            raise NotCommitted("the events were not erased: the event store has stopped")
        return await self._in_writer(erase)

    async def index_mentions(self) -> None:
        """Update each day's index of mentions, so that the next erasure has less to do."""
        days = self._days.days()
        for day in (one for one in days if one not in self._indexed_days):
            while not self._stopped and await self._in_writer(partial(self._list_mentions, day)):
                pass
        self._indexed_days = set(days[:-2])  # the newest ones still get events

    def _list_mentions(self, day: int) -> bool:
        with contextlib.suppress(NotCommitted):  # an erasure tries again, and reports it
            return day in self._days.days() and self._in_day(day, list_mentions)
        return False

    def _in_day[T](self, day: int, job: Callable[[apsw.Connection], T]) -> T:
        """Run a job of an erasure, in the writer. A corrupt file is set aside for its repeat."""
        try:
            return job(self._days.writing(day))
        except FAILURES as error:
            if is_corrupt(error):
                self._writer.unreadable(day, error)
            raise NotCommitted(f"{self._days.path(day)} was not changed: {error}") from error

    def damaged_files(self) -> list[str]:
        """Return the files that were set aside. No erasure can read or change them."""
        return [f"{self._days.path(day)}.broken" for day in self._days.days(broken=True)]

    async def flush(self) -> None:
        """Wait until the queued events are written or dropped, and `health` is up to date."""
        if not self._stopped:
            await self._in_writer(self._writer.tidy)

    def health(self) -> RecordHealth:
        state, detail = self._writer.trouble
        return RecordHealth(
            state=state,
            detail=detail,
            dropped=self.gaps.dropped,
            gaps=self.gaps.all,
            bytes=self._writer.bytes,
            written=self._writer.written,
            waiting=self._backlog.waiting,
        )

    # -- reading ----------------------------------------------------------------------

    async def page(
        self, filter: Filter, before: Key | None = None, limit: int = 50, floor: int = 0
    ) -> tuple[list[EventRow], Key | None]:
        """Return rows below `before`, newest first, and the key down to which they are complete.

        That key is the next `before`, or None if nothing is older. A read that runs out of time
        returns fewer rows than `limit`, perhaps none, and still a key.
        """
        return await self._read(lambda reader: reader.page(filter, before, _capped(limit), floor))

    async def event(self, id: str, floor: int = 0) -> StoredEvent | None:
        return await self._read(lambda reader: reader.event(id, floor))

    async def ids_from(self, start: str, floor: int = 0) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return some ids of turns, and some of events, that begin with `start`."""
        return await self._read(lambda reader: reader.ids_from(start, floor))

    async def bodies(self, keys: Sequence[Key]) -> list[StoredEvent]:
        """Return the events with these keys in the same order, without those that are missing."""
        return await self._read(lambda reader: reader.bodies(keys))

    async def trace(
        self, id: str, floor: int = 0, limit: int = MAX_ROWS
    ) -> tuple[list[StoredEvent], int]:
        """Return a trace's events, oldest first, and how many were cut from the middle."""
        return await self._read(lambda reader: reader.trace(id, floor, _capped(limit)))

    async def counts(self, filter: Filter, step_s: float) -> list[Bucket]:
        """Return the buckets that have rows, oldest first. Raises ReadTooSlow."""
        return await self._read(lambda reader: reader.counts(filter, max(1, round(step_s * 1e6))))

    async def deliveries(self, since: int, until: int) -> list[Tally]:
        """Count the outcomes of deliveries, for each day. Raises ReadTooSlow."""
        return await self._read(lambda reader: reader.deliveries(since, until))

    async def turn_starts(
        self, filter: Filter, before: Key | None = None, limit: int = 50, floor: int = 0
    ) -> tuple[list[Key], Key | None]:
        """Like `page`, for the keys (earliest start, turn id) of turns.

        `failed` and `text` may be met by any event of the turn, the other conditions by its start.
        """
        most = _capped(limit)
        return await self._read(lambda reader: reader.turn_starts(filter, before, most, floor))

    async def conversation(self, filter: Filter, floor: int = 0) -> ConversationSubtotal | None:
        """Sum the turns of `filter.conversation`, or return None if the filter selects no start.

        Raises ReadTooSlow.
        """
        read = partial(Reader.conversation, cache=self._sums, wanted=filter, floor=floor)
        try:
            return await self._read(read)
        except ReadTooSlow:  # the second read goes on where the first has stopped
            return await self._read(read)

    async def turn_events(self, turn_ids: Sequence[str], floor: int = 0) -> list[StoredEvent]:
        """Return all events of these turns, oldest first. Raises ReadTooSlow above 50,000."""
        return await self._read(lambda reader: reader.turn_events(list(turn_ids), floor))

    async def spend(self, since: datetime, until: datetime, seat: str = "") -> list[Sum]:
        """Sum the model requests from `since` up to `until` once for each dimension.

        The sums are in no order. Raises ReadTooSlow.
        """
        low = micros(since)
        high = micros(until)
        return await self._read(lambda reader: reader.spend(self._periods, seat, low, high))

    async def heads(self) -> dict[int, Cursor]:
        """Return the last row of each file, by its UTC day in days since 1970."""
        return await self._read(Reader.heads)

    async def origins(self, day: int) -> list[str]:
        """Return the nodes that published the events of a file."""
        return await self._read(lambda reader: reader.origins(day))

    async def added(
        self, day: int, after: Cursor, types: Sequence[str], span: range
    ) -> AddedPage | None:
        """Return the next events of these types and microseconds that a file has received.

        Return None if the file no longer has the row `after`."""
        return await self._read(lambda reader: reader.added(day, after, types, span))

    async def _read[T](self, read: Callable[[Reader], T]) -> T:
        """Run a read within the time budget, after a short wait for the events that are queued."""
        if self._stopped:
            raise NoEventStore("the event store has stopped")
        deadline = time.monotonic() + READ_S
        failed = dict[int, BaseException]()
        if self._backlog.waiting:
            await self._in_writer_within(CATCH_UP_S, lambda: None)
        if self._stopped:
            raise NoEventStore("the event store has stopped")
        if self._readers is None:
            found = read(Reader(self._days, lambda: False, failed.__setitem__))
        else:
            reader = Reader(self._days, lambda: time.monotonic() > deadline, failed.__setitem__)
            found = await run_in(self._readers, partial(read, reader))
        for day, error in failed.items():  # so that `health` names the day with this answer
            await self._in_writer_within(CATCH_UP_S, partial(self._writer.unreadable, day, error))
        return found

    async def _in_writer[T](self, job: Callable[[], T]) -> T:
        future = self._backlog.submit(job)
        return future.result() if future.done() else await asyncio.wrap_future(future)

    async def _in_writer_within(self, seconds: float, job: Callable[[], None]) -> bool:
        """Run the job in the writer, and return whether it ended in time. It runs in any case."""
        future = self._backlog.submit(job)
        if not future.done():
            await asyncio.wait([asyncio.wrap_future(future)], timeout=seconds)
        return future.done()


def _capped(limit: int) -> int:
    return max(1, min(limit, MAX_ROWS))
