"""Publishes the days of this node's event store that have changed.

The log itself says how far that has come. So the first start, a restart and a log that was
restored or deleted all take the same way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import date, timedelta
from typing import Final

import msgspec

from crewlet.broker.logs import LogEntry
from crewlet.features.spending.usage.counting import COUNTED, SeatCount
from crewlet.features.spending.usage.days import Calendar
from crewlet.features.spending.usage.records import KEEP_DAYS, PROGRESS, Entries, Progress, SeatDay
from crewlet.storage.event_store.added import Cursor
from crewlet.storage.event_store.rows import micros
from crewlet.storage.event_store.schema import DAY
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.statelog.derived import MAX_RECORD_BYTES, DerivedLog

OPEN_DAYS: Final = 3
"""The counts of this many days stay in memory, so that only new events are read."""

PURGED_AFTER: Final = timedelta(days=KEEP_DAYS + 2)
"""A record is written on its day or later, in some time zone. Readers go by its own date."""


@dataclass
class _Seat:
    count: SeatCount
    subject: str
    seq: int
    body: bytes
    changed: bool = True


@dataclass
class _Day:
    cursors: dict[int, Cursor] = field(default_factory=dict)
    seats: dict[str, _Seat] = field(default_factory=dict)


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
        self._days: dict[date, _Day] = {}
        self._progress: bytes | None = None
        """The progress for which `_days` is right. None while a publication is unfinished."""
        self._written = -1
        self._purged_on = 0

    async def publish(self) -> None:
        """Raises the errors of the log and of the event store. Cancelling it loses nothing."""
        async with self._lock:
            await self._store.flush()
            written = self._store.health().written
            entry = await self._log.get(self._subject)
            body = b"" if entry is None else entry.body
            if body != self._progress:
                self._days.clear()
            elif written == self._written:
                return
            self._progress = None
            self._progress = await self._publish(entry) or body
            self._written = written

    async def _publish(self, entry: LogEntry | None) -> bytes:
        """Return the new progress, or nothing if no file has changed."""
        now = self._log.clock.now()
        today = micros(now) // DAY
        done = _decoded(entry, Progress) or Progress(node=self._node_id, at=now)
        heads = await self._store.heads()
        heads = {file: head for file, head in heads.items() if -2 <= today - file <= KEEP_DAYS}
        changed = [file for file, head in heads.items() if done.cursors.get(file) != head]
        if not changed:
            return b""
        calendar = Calendar(self._zone(), done.starts)
        for day in sorted({day for file in changed for day in calendar.days_in(file)}):
            await self._publish_day(day, calendar, heads)
            for old in sorted(self._days)[:-OPEN_DAYS]:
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
        files = [file for file in calendar.files_of(day) if file in heads]
        while not await self._count(day, calendar.span(day), files):
            del self._days[day]
        for seat in self._days[day].seats.values():
            if seat.changed and (body := seat.count.encoded(MAX_RECORD_BYTES)) != seat.body:
                seat.seq = await self._log.put(seat.subject, body, seat.seq)
                seat.body = body
            seat.changed = False
            calendar.fix(day)

    async def _count(self, day: date, span: range, files: list[int]) -> bool:
        """Count the new events. Return False if a file is no longer the one that was counted."""
        counted = self._days.setdefault(day, _Day())
        for file in files:
            if file not in counted.cursors:
                counted.cursors[file] = await self._published_under_another_id(file)
            more = True
            while more:
                page = await self._store.added(file, counted.cursors[file], COUNTED, span)
                if page is None:
                    return False
                for event in page.events:
                    if event.seat not in counted.seats:
                        counted.seats[event.seat] = await self._seat(day, event.seat)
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
                if cursor > last and await self._store.added(file, cursor, (), range(0)):
                    last = cursor
        return last

    async def _seat(self, day: date, seat: str) -> _Seat:
        subject = self._log.subject(self._node_id, day.isoformat(), seat)
        entry = await self._log.get(subject)
        count = SeatCount(day, seat, _decoded(entry, SeatDay[Entries]))
        return _Seat(count, subject, *((0, b"") if entry is None else (entry.seq, entry.body)))


def _decoded[T](entry: LogEntry | None, kind: type[T]) -> T | None:
    try:
        return None if entry is None else msgspec.json.decode(entry.body, type=kind)
    except msgspec.MsgspecError, UnicodeError, RecursionError:
        return None
