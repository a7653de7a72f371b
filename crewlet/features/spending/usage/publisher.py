"""Publishes this node's usage to a log that the fleet shares, one record for each day and seat.

The usage is counted from the node's event store, which has one file for each UTC day. A file is
identified by its day's number since 1970. A company's day follows its own time zone, so it may span
several files.

The log also has a `Progress` record for each node, with the last row of each file that was
published. Only files that have grown since are read. The node keeps no other state, so a first
start, a restart, and a log that was restored or deleted need no code of their own.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import date, timedelta
from typing import Final

import msgspec

from crewlet.broker.logs import LogEntry
from crewlet.features.spending.usage.counting import COUNTED_TYPES, SeatCount
from crewlet.features.spending.usage.days import Calendar
from crewlet.features.spending.usage.records import KEEP_DAYS, PROGRESS, Entries, Progress, SeatDay
from crewlet.storage.event_store.added import Cursor
from crewlet.storage.event_store.rows import micros
from crewlet.storage.event_store.schema import DAY
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.statelog.derived import MAX_RECORD_BYTES, DerivedLog

CACHED_DAYS: Final = 3
"""The counts of this many days stay in memory, so that only new events are read."""

PURGED_AFTER: Final = timedelta(days=KEEP_DAYS + 2)
"""The age at which the log drops a record.

The two extra days allow for time zones. Readers go by the date in a record, not by its age.
"""


@dataclass
class _SeatState:
    """The count of one seat and day. `seq` and `body` are those of its last record in the log."""

    count: SeatCount
    subject: str
    seq: int
    body: bytes
    changed: bool = True


@dataclass
class _DayState:
    """The counts of one day so far. `cursors` has the last row that was counted in each file."""

    cursors: dict[int, Cursor] = field(default_factory=dict)
    seats: dict[str, _SeatState] = field(default_factory=dict)


class UsagePublisher:
    def __init__(
        self, log: DerivedLog, store: EventStore, node_id: str, zone: Callable[[], str]
    ) -> None:
        self._log = log
        self._store = store
        self._node_id = node_id
        self._zone = zone
        self._subject = log.subject(node_id, PROGRESS)
        self._lock = asyncio.Lock()
        self._days: dict[date, _DayState] = {}
        self._progress: bytes | None = None
        """The `Progress` record that `_days` matches. None while a publication is unfinished."""
        self._written = -1  # the event store's count of written events at the last publication
        self._purged_on = 0  # the number of the day on which old records were last purged

    async def publish(self) -> None:
        """Publish the usage of each day that has new events.

        Raises the errors of the log and of the event store. If it fails or is cancelled, the next
        call makes up for it.
        """
        async with self._lock:
            await self._store.flush()
            written = self._store.health().written
            entry = await self._log.get(self._subject)
            body = b"" if entry is None else entry.body
            if body != self._progress:  # the log is not as this process left it, so count anew
                self._days.clear()
            elif written == self._written:
                return
            self._progress = None
            self._progress = await self._publish(entry) or body
            self._written = written

    async def _publish(self, entry: LogEntry | None) -> bytes:
        """Publish the changed days, and then the new progress. `entry` is the old progress.

        Return the body of the new progress, or b"" if no file has changed.
        """
        now = self._log.clock.now()
        today = micros(now) // DAY
        published = _decoded(entry, Progress) or Progress(node=self._node_id, at=now)
        heads = await self._store.heads()  # the last row of each file, by the file's number
        heads = {file: head for file, head in heads.items() if -2 <= today - file <= KEEP_DAYS}
        changed = [file for file, head in heads.items() if published.cursors.get(file) != head]
        if not changed:
            return b""
        # `starts` has the instant at which each published day began. It stays the same if the
        # company's time zone changes, so that no event is counted on two days.
        calendar = Calendar(self._zone(), published.starts)
        for day in sorted({day for file in changed for day in calendar.days_in(file)}):
            await self._publish_day(day, calendar, heads)
            for old in sorted(self._days)[:-CACHED_DAYS]:
                del self._days[old]
        oldest = (min(heads) - 2) * DAY
        starts = {day: start for day, start in calendar.starts.items() if start >= oldest}
        progress = Progress(node=self._node_id, at=now, cursors=heads, starts=starts)
        body = msgspec.json.encode(progress)
        await self._log.put(self._subject, body, 0 if entry is None else entry.seq)
        if today != self._purged_on:
            await self._log.purge_older(PURGED_AFTER)
            self._purged_on = today
        return body

    async def _publish_day(
        self, day: date, calendar: Calendar, heads: Mapping[int, Cursor]
    ) -> None:
        """Count the day's new events, and write the record of each seat whose count has changed."""
        files = [file for file in calendar.files_of(day) if file in heads]
        while not await self._count(day, calendar.span(day), files):
            del self._days[day]
        for seat in self._days[day].seats.values():
            if seat.changed and (body := seat.count.encoded(MAX_RECORD_BYTES)) != seat.body:
                seat.seq = await self._log.put(seat.subject, body, seat.seq)
                seat.body = body
            seat.changed = False
            calendar.fix(day)  # a published day keeps its start and end

    async def _count(self, day: date, span: range, files: list[int]) -> bool:
        """Add the day's new events to its counts.

        Return False if a file was replaced since it was last read. The day must then be counted
        anew.
        """
        counted = self._days.setdefault(day, _DayState())
        for file in files:
            if file not in counted.cursors:
                counted.cursors[file] = await self._published_under_another_id(file)
            more = True
            while more:
                page = await self._store.added(file, counted.cursors[file], COUNTED_TYPES, span)
                if page is None:
                    return False
                for event in page.events:
                    if event.seat not in counted.seats:
                        counted.seats[event.seat] = await self._load_seat(day, event.seat)
                    counted.seats[event.seat].count.add(event)
                    counted.seats[event.seat].changed = True
                counted.cursors[file] = page.cursor
                more = page.more
                await asyncio.sleep(0)  # a store without threads answers without yielding
        return True

    async def _published_under_another_id(self, file: int) -> Cursor:
        """Return the last row that this data folder published before its node was renamed."""
        last = Cursor()
        for node in await self._store.origins(file):
            if node != self._node_id:
                done = _decoded(await self._log.get(self._log.subject(node, PROGRESS)), Progress)
                cursor = last if done is None else done.cursors.get(file, last)
                # This empty read returns None if the file no longer has the row `cursor`.
                if cursor > last and await self._store.added(file, cursor, (), range(0)):
                    last = cursor
        return last

    async def _load_seat(self, day: date, seat: str) -> _SeatState:
        """Begin the count of a seat's day, given the record that the log already has for it."""
        subject = self._log.subject(self._node_id, day.isoformat(), seat)
        entry = await self._log.get(subject)
        count = SeatCount(day, seat, _decoded(entry, SeatDay[Entries]))
        return _SeatState(count, subject, *((0, b"") if entry is None else (entry.seq, entry.body)))


def _decoded[T](entry: LogEntry | None, kind: type[T]) -> T | None:
    """Decode a record of the log. Return None if it is missing or unreadable."""
    try:
        return None if entry is None else msgspec.json.decode(entry.body, type=kind)
    except msgspec.MsgspecError, UnicodeError, RecursionError:
        return None
