"""The reads of the store. Each opens one day at a time and holds no transaction open."""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import apsw
import msgspec
from msgspec.structs import replace

from crewlet.events import decode, types
from crewlet.storage.event_store.added import AddedPage, Cursor, added, last_row
from crewlet.storage.event_store.conditions import LATEST, Conditions, conditions_of, span_of
from crewlet.storage.event_store.day_files import FAILURES, DayFiles
from crewlet.storage.event_store.rows import (
    Bucket,
    EventRow,
    Filter,
    Key,
    NoEventStore,
    ReadTooSlow,
    StoredEvent,
    Sum,
    Tally,
)
from crewlet.storage.event_store.schema import COLUMNS, DAY, TALLIES, packed, read_event, read_row
from crewlet.storage.event_store.spend import Change, Period, Periods

FIRST_WINDOW: Final = 2000
LARGEST_WINDOW: Final = 32_000
MAX_TURN_EVENTS: Final = 50_000
SHORTEST_PREFIX: Final = 6
MATCHES: Final = 5
STEPS: Final = 200_000
"""SQLite instructions between two looks at the time budget."""

_WITH_BODY: Final = f"{COLUMNS}, (SELECT json FROM body WHERE body.no = event.no)"
_AMONG: Final = "IN (SELECT value FROM json_each(:among))"

_OF_TYPE: Final = (
    "FROM event INDEXED BY by_type WHERE type = :type AND at >= :since AND at < :until"
)
_DELIVERED: Final = f"""
SELECT coalesce(source, ''), iif(summary LIKE '% woke no seat', 'quiet', 'woke'), '', count(*),
  max(at) {_OF_TYPE} GROUP BY 1, 2"""
_SKIPPED: Final = f"""
SELECT source, 'dropped', substr(rest, 1, instr(rest, ': ') - 1), count(*) FROM (
  SELECT source, substr(summary, instr(summary, ': ') + 2) || ': ' AS rest {_OF_TYPE}
) WHERE source IS NOT NULL GROUP BY 1, 3"""
_MERGED: Final = f"SELECT {_WITH_BODY} {_OF_TYPE}"


class Reader:
    """One read. `late` says when its time is up. A day that fails is reported and left out."""

    def __init__(
        self,
        days: DayFiles,
        late: Callable[[], bool],
        report: Callable[[int, BaseException], None],
    ) -> None:
        self._days = days
        self._late = late
        self._report = report

    def page(
        self, wanted: Filter, before: Key | None, limit: int, floor: int
    ) -> tuple[list[EventRow], Key | None]:
        where = conditions_of(wanted)
        rows = list[EventRow]()
        low, high = span_of(wanted, before, floor)
        days = self._between(low, high.microseconds)[::-1]
        for day in days:
            stop = self._on(day, lambda db: self._scan(db, where, low, high, limit, rows))
            if len(rows) > limit:
                return rows[:limit], rows[limit - 1].key
            if stop is not None:
                return rows, stop
            if day != days[-1] and Key(day * DAY, "") < high and self._late():
                return rows, Key(day * DAY, "")
        return rows, None

    def _scan(
        self,
        db: apsw.Connection,
        where: Conditions,
        low: int,
        high: Key,
        limit: int,
        rows: list[EventRow],
    ) -> Key | None:
        """Add a day's rows, newest first, until there are more than `limit`. If the time is up
        first, return the key that was reached.

        Conditions beyond the index are tested on a window of it at a time. That bounds the time of
        one statement, also if nothing matches.
        """
        if "node" in where.values and not _has_origin(db, where.values["node"]):
            return None
        source = f"FROM event INDEXED BY {where.index} WHERE {where.indexed}"
        window = FIRST_WINDOW
        while True:
            values: dict[str, Any] = where.values | {
                "low": low,
                "at": high.microseconds,
                "id": high.id,
            }
            edge = None
            if where.rest:
                sql = f"SELECT at {source} at >= :low AND at < :at ORDER BY at DESC"
                edge = db.execute(f"{sql} LIMIT 1 OFFSET {window}", values).get
            sql = (
                f"SELECT {COLUMNS} {source} {where.rest} at BETWEEN :low AND :at "
                "AND (at < :at OR id < :id) ORDER BY at DESC, id DESC LIMIT :most"
            )
            values |= {"low": low if edge is None else edge, "most": limit + 1 - len(rows)}
            rows += [read_row(one) for one in db.execute(sql, values)]
            if edge is None or len(rows) > limit:
                return None
            high = Key(edge, "")
            window = min(4 * window, LARGEST_WINDOW)
            if self._late():
                return high

    def event(self, id: str, floor: int) -> StoredEvent | None:
        sql = (
            f"SELECT {_WITH_BODY} FROM event INDEXED BY by_id WHERE substr(id, 1, 8) = "
            "substr(:id, 1, 8) AND id = :id AND at >= :floor ORDER BY at DESC LIMIT 1"
        )
        for day in self._between(floor)[::-1]:
            if found := self._select(day, sql, {"id": id, "floor": floor}, read_event):
                return found[0]
        return None

    def ids_from(self, start: str, floor: int) -> tuple[tuple[str, ...], tuple[str, ...]]:
        if len(start := start.removeprefix("turn-")) < SHORTEST_PREFIX:
            return (), ()
        of_turns = (
            "SELECT DISTINCT turn FROM event INDEXED BY by_turn WHERE turn IS NOT NULL AND "
            "turn BETWEEN 'turn-' || :id AND 'turn-' || :id || '~'"
        )
        of_events = (
            "SELECT id FROM event INDEXED BY by_id WHERE substr(id, 1, 8) BETWEEN "
            "substr(:id, 1, 8) AND substr(:id || '~', 1, 8) AND id BETWEEN :id AND :id || '~'"
        )

        def ids(select: str) -> tuple[str, ...]:
            sql = f"{select} AND at >= :floor LIMIT {MATCHES}"
            values = {"id": start, "floor": floor}
            days = self._between(floor)[::-1]
            found = (id for day in days for (id,) in self._select(day, sql, values, tuple))
            return tuple(dict.fromkeys(found))[:MATCHES]

        return ids(of_turns), ids(of_events)

    def bodies(self, keys: Sequence[Key]) -> list[StoredEvent]:
        sql = (
            f"SELECT {_WITH_BODY} FROM event WHERE no IN (SELECT no FROM json_each(:among) AS key "
            "CROSS JOIN event INDEXED BY by_time ON at = value ->> 0 AND event.id = value ->> 1)"
        )
        by_day: dict[int, list[Key]] = {}
        for key in keys:
            by_day.setdefault(key.microseconds // DAY, []).append(key)
        found = {
            event.row.key: event
            for day in self._between(-LATEST)
            if day in by_day
            for event in self._select(day, sql, {"among": _json(by_day[day])}, read_event)
        }
        return [found[key] for key in keys if key in found]

    def trace(self, id: str, floor: int, limit: int) -> tuple[list[StoredEvent], int]:
        sql = "SELECT at, id, no FROM event INDEXED BY by_trace WHERE trace = :id AND at >= :floor"
        values = {"id": packed(id) or "", "floor": floor}
        keys = sorted(
            key for day in self._between(floor) for key in self._select(day, sql, values, tuple)
        )
        left_out = max(0, len(keys) - limit)
        head = (limit + 1) // 2
        numbers: dict[int, list[int]] = {}
        for at, _, no in keys[:head] + keys[head + left_out :]:
            numbers.setdefault(at // DAY, []).append(no)
        sql = f"SELECT {_WITH_BODY} FROM event WHERE no {_AMONG} ORDER BY at, id"
        events = [
            event
            for day, among in numbers.items()
            for event in self._select(day, sql, {"among": _json(among)}, read_event)
        ]
        return events, left_out

    def turn_starts(
        self, wanted: Filter, before: Key | None, limit: int, floor: int
    ) -> tuple[list[Key], Key | None]:
        """Page through the start events, and keep the first of each turn that meets the filter."""
        starts = replace(wanted, type=types.AGENT_TURN_STARTED, category="", failed=False, text="")
        low, high = span_of(wanted, before, floor)
        # The starts of one microsecond are ordered by turn id here, so all of them must be read.
        cursor = Key(high.microseconds + bool(high.id), "")
        found: set[Key] = set()
        size = limit + 2
        while True:
            rows, stop = self.page(starts, cursor, size, floor)
            keys = {Key(row.key.microseconds, row.turn_id) for row in rows}
            found |= {key for key in self._first_starts(keys, wanted, low) if key < high}
            edge = stop and Key(stop.microseconds + bool(stop.id), "")
            whole = sorted((key for key in found if edge is None or key >= edge), reverse=True)
            if len(whole) > limit:
                return whole[:limit], whole[limit - 1]
            if stop is None or edge is None:
                return whole, None
            if edge < high and self._late():
                return whole, edge
            cursor = stop
            size = min(4 * size, FIRST_WINDOW)

    def _first_starts(self, keys: set[Key], wanted: Filter, low: int) -> set[Key]:
        """Return the keys that are the earliest start of a turn which has the wanted events."""
        if not keys:
            return keys
        where = conditions_of(Filter(turn="any", failed=wanted.failed, text=wanted.text))
        sql = (
            f"SELECT turn, min(iif(type = :start, at, NULL)), max({where.rest} 1) FROM event "
            f"INDEXED BY by_turn WHERE turn {_AMONG} AND turn IS NOT NULL AND at >= :low "
            "GROUP BY turn"
        )
        values = where.values | {"start": types.AGENT_TURN_STARTED, "low": low}
        values["among"] = _json([key.id for key in keys])
        first: dict[str, int] = {}
        matching = set()
        for day in self._between(low):
            for turn, start, matches in self._select(day, sql, values, tuple):
                if start is not None:
                    first.setdefault(turn, start)
                if matches:
                    matching.add(turn)
        return keys & {Key(at, turn) for turn, at in first.items() if turn in matching}

    def turn_events(self, turn_ids: Sequence[str], floor: int) -> list[StoredEvent]:
        sql = (
            f"SELECT {_WITH_BODY} FROM event INDEXED BY by_turn WHERE turn {_AMONG} "
            "AND turn IS NOT NULL AND at >= :floor ORDER BY at, id LIMIT :most"
        )
        events: list[StoredEvent] = []
        for day in self._between(floor):
            most = MAX_TURN_EVENTS + 1 - len(events)
            values = {"among": _json(turn_ids), "floor": floor, "most": most}
            events += self._select(day, sql, values, read_event)
            if len(events) > MAX_TURN_EVENTS:
                raise ReadTooSlow(
                    f"these turns have more than {MAX_TURN_EVENTS:,} events; ask for fewer turns"
                )
        return events

    def counts(self, wanted: Filter, step: int) -> list[Bucket]:
        """Count from the tallies if they have the filter's columns, else from the rows."""
        where = conditions_of(wanted)
        low, high = span_of(wanted)
        tallied = where.values.keys() <= {"type", "category", "failed"}
        tallies = [table for table, unit in TALLIES.items() if tallied and step % unit == 0]
        parts = _parts(low, high.microseconds, tallies, f"event INDEXED BY {where.index}")
        counts = Counter[int]()
        failures = Counter[int]()
        for each, table, since, until in parts:
            sql = (
                f"SELECT at / :step, sum({each}), sum({each} * failed) FROM {table} WHERE "
                f"{where.indexed} {where.rest} at >= :since AND at < :until GROUP BY 1"
            )
            values = where.values | {"step": step, "since": since, "until": until}
            for day in self._between(since, until - 1):
                for bucket, count, failed in self._sums(day, sql, values):
                    counts[bucket] += count
                    failures[bucket] += failed
        return [Bucket(one * step, counts[one], failures[one]) for one in sorted(counts)]

    def deliveries(self, since: int, until: int) -> list[Tally]:
        """Deliveries and skips are counted by their summaries, because a body has the webhook."""
        values = {"since": since, "until": until}
        tallies: list[Tally] = []
        for day in self._between(since, until - 1):
            for sql, type in (
                (_DELIVERED, types.INBOUND_DELIVERY),
                (_SKIPPED, types.NOTIFICATION_SKIPPED),
            ):
                tallies += [Tally(*row) for row in self._sums(day, sql, values | {"type": type})]
            merged = Counter[str]()
            for row in self._sums(day, _MERGED, values | {"type": types.NOTIFICATIONS_COALESCED}):
                event = decode(bytes(read_event(row).body))
                source = event.value("partition_key", str, "").partition(":")[0]
                merged[source] += event.value("count", int, 1) - 1
            tallies += [Tally(source, "merged", count=count) for source, count in merged.items()]
        return tallies

    def spend(self, periods: Periods, seat: str, since: int, until: int) -> list[Sum]:
        period = periods.take(seat, since, until)
        try:
            while not self._update(period):
                period = Period(seat, since, until)
        except ReadTooSlow:
            periods.keep(period)  # the next read continues with the days that are left
            raise
        sums = list(period.sums.values())
        periods.keep(period)
        return sums

    def _update(self, period: Period) -> bool:
        """Correct the sums. Return False if a day that they include is gone or was replaced."""
        changes: dict[int, Change] = {}
        try:
            for day in sorted({*period.days, *self._between(period.since, period.until - 1)}):
                read = partial(period.change, day=day, generation=self._days.generation(day))
                if change := self._in_time(day, read):
                    changes[day] = change
                elif day in period.days:
                    return False
        finally:
            period.apply(changes)
        return True

    def heads(self) -> dict[int, Cursor]:
        return {day: last for day in self._between(0) if (last := self._on(day, last_row))}

    def origins(self, day: int) -> list[str]:
        return self._select(day, "SELECT node FROM origin", {}, lambda row: str(row[0]))

    def added(self, day: int, after: Cursor, types: Sequence[str], span: range) -> AddedPage | None:
        page = self._on(day, lambda db: added(db, after, types, span))
        return AddedPage([], after, more=False) if page is None and not after.no else page

    # -- days -------------------------------------------------------------------------

    def _between(self, low: int, high: int = LATEST) -> list[int]:
        try:
            days = self._days.days()
        except OSError as error:
            raise NoEventStore(
                f"the event store {self._days.folder} cannot be read: {error.strerror}"
            ) from None
        return [day for day in days if low <= high and low // DAY <= day <= high // DAY]

    def _on[T](self, day: int, read: Callable[[apsw.Connection], T]) -> T | None:
        try:
            with self._days.reading(day) as db:
                return None if db is None else read(db)
        except apsw.InterruptError, apsw.BusyError:
            raise ReadTooSlow(
                "the event store could not answer in time; choose a shorter period"
            ) from None
        except FAILURES as error:
            self._report(day, error)
            return None

    def _select[T](
        self, day: int, sql: str, values: dict[str, Any], convert: Callable[[Any], T]
    ) -> list[T]:
        return self._on(day, lambda db: [convert(one) for one in db.execute(sql, values)]) or []

    def _sums(self, day: int, sql: str, values: dict[str, Any]) -> list[Any]:
        return self._in_time(day, lambda db: db.execute(sql, values).fetchall()) or []

    def _in_time[T](self, day: int, read: Callable[[apsw.Connection], T]) -> T | None:
        """Run a read that has no partial answer. Raises ReadTooSlow when the time is up."""

        def watched(db: apsw.Connection) -> T:
            if self._late():
                raise apsw.InterruptError
            db.set_progress_handler(self._late, STEPS)
            try:
                return read(db)
            finally:
                db.set_progress_handler(None)

        return self._on(day, watched)


def _parts(
    since: int, until: int, tallies: Sequence[str], rows: str
) -> list[tuple[str, str, int, int]]:
    """Split a period into (count of a row, table, since, until), using the coarsest tables."""
    if not tallies:
        return [("1", rows, since, until)]
    unit = TALLIES[tallies[0]]
    finer = tallies[1:]
    first = -(-since // unit) * unit
    last = until // unit * unit
    if first >= last:
        return _parts(since, until, finer, rows)
    edges = _parts(since, first, finer, rows) + _parts(last, until, finer, rows)
    return [("events", tallies[0], first, last), *edges]


def _has_origin(db: apsw.Connection, node: str) -> bool:
    return bool(db.execute("SELECT 1 FROM origin WHERE node = ?", (node,)).get)


def _json(values: Sequence[object]) -> str:
    return msgspec.json.encode(values).decode()
