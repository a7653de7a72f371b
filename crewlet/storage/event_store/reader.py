"""The queries of one node's event store, which has one SQLite file for each day.

Each query opens one day at a time and holds no transaction open. Times are microseconds since 1970,
a `day` is such a time divided by DAY, and `floor` is the oldest time that a query returns.

Rows are ordered by their `Key`: the time, and then the event's id. So `Key(at, "")` lies below all
rows of that microsecond. Of a filter's `Conditions`, `indexed` is the SQL that the index answers
alone, and `rest` needs the rows. Each is empty or ends with AND.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import apsw
import msgspec
from msgspec.structs import replace

from crewlet.events import decode, types
from crewlet.storage.event_store.added import AddedPage, Cursor, added, last_row
from crewlet.storage.event_store.conditions import (
    END_OF_TIME_US,
    Conditions,
    conditions_of,
    span_of,
)
from crewlet.storage.event_store.conversation_sums import ConversationSums, KeptSums
from crewlet.storage.event_store.day_files import FAILURES, DayFiles
from crewlet.storage.event_store.rows import (
    Bucket,
    ConversationSubtotal,
    EventRow,
    Filter,
    Key,
    NoEventStore,
    ReadTooSlow,
    StoredEvent,
    Sum,
    Tally,
)
from crewlet.storage.event_store.schema import (
    COLUMNS,
    DAY,
    TALLIES,
    packed,
    read_event,
    read_row,
)
from crewlet.storage.event_store.spend import Change, Period, Periods

FIRST_WINDOW: Final = 2000
LARGEST_WINDOW: Final = 32_000
"""The index entries that one statement of `_scan` tests: at first, and at most."""

MAX_TURN_EVENTS: Final = 50_000
SHORTEST_PREFIX: Final = 6
MAX_PREFIX_MATCHES: Final = 5
"""The most ids of one kind that a search by prefix returns."""

DEADLINE_CHECK_STEPS: Final = 200_000
"""How many SQLite instructions run between two checks of the time budget."""

_WITH_BODY: Final = f"{COLUMNS}, (SELECT json FROM body WHERE body.no = event.no)"
_AMONG: Final = "IN (SELECT value FROM json_each(:among))"

_OF_TYPE: Final = (
    "FROM event INDEXED BY by_type WHERE type = :type AND at >= :since AND at < :until"
)
_DELIVERED: Final = f"""
SELECT coalesce(source, ''), outcome, '', count(*), max(at) {_OF_TYPE} GROUP BY 1, 2"""
"""For each source: the deliveries that woke a seat, and those that woke none."""

_SKIPPED: Final = f"""
SELECT source, 'dropped', coalesce(outcome, ''), count(*) {_OF_TYPE} AND source IS NOT NULL
GROUP BY 1, 3"""
"""For each source and reason: the skipped notifications."""

_MERGED: Final = f"SELECT {_WITH_BODY} {_OF_TYPE}"


class Reader:
    """The queries of one read. `is_time_up` returns True once the read's time is up.

    If a day's file cannot be read, the day and the error go to `report`, and the day is left out.
    """

    def __init__(
        self,
        days: DayFiles,
        is_time_up: Callable[[], bool],
        report: Callable[[int, BaseException], None],
    ) -> None:
        self._days = days
        self._is_time_up = is_time_up
        self._report = report

    def page(
        self, wanted: Filter, before: Key | None, limit: int, floor: int
    ) -> tuple[list[EventRow], Key | None]:
        """Return up to `limit` matching rows below the key `before`, newest first.

        The second result is the `before` of the next page, or None if there are no more rows. If
        the time is up, a page may be short or empty and still have a next one.
        """
        where = conditions_of(wanted)
        rows = list[EventRow]()
        low, high = span_of(wanted, before, floor)
        days = self._days_between(low, high.microseconds)[::-1]
        for day in days:
            stop = self._read_day(day, lambda db: self._scan(db, where, low, high, limit, rows))
            if len(rows) > limit:
                return rows[:limit], rows[limit - 1].key
            if stop is not None:
                return rows, stop
            if day != days[-1] and Key(day * DAY, "") < high and self._is_time_up():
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
            edge = None  # the time at which this window ends; None if it reaches `low`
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
            if self._is_time_up():
                return high

    def event(self, id: str, floor: int) -> StoredEvent | None:
        sql = (
            f"SELECT {_WITH_BODY} FROM event INDEXED BY by_id WHERE substr(id, 1, 8) = "
            "substr(:id, 1, 8) AND id = :id AND at >= :floor ORDER BY at DESC LIMIT 1"
        )
        for day in self._days_between(floor)[::-1]:
            if found := self._select(day, sql, {"id": id, "floor": floor}, read_event):
                return found[0]
        return None

    def ids_from(self, start: str, floor: int) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return the turn ids and the event ids that begin with `start`."""
        if len(start := start.removeprefix("turn-")) < SHORTEST_PREFIX:
            return (), ()
        turns_sql = (
            "SELECT DISTINCT turn FROM event INDEXED BY by_turn WHERE turn IS NOT NULL AND "
            "turn BETWEEN 'turn-' || :id AND 'turn-' || :id || '~'"
        )
        events_sql = (
            "SELECT id FROM event INDEXED BY by_id WHERE substr(id, 1, 8) BETWEEN "
            "substr(:id, 1, 8) AND substr(:id || '~', 1, 8) AND id BETWEEN :id AND :id || '~'"
        )

        def ids(select: str) -> tuple[str, ...]:
            sql = f"{select} AND at >= :floor LIMIT {MAX_PREFIX_MATCHES}"
            values = {"id": start, "floor": floor}
            days = self._days_between(floor)[::-1]
            found = (id for day in days for (id,) in self._select(day, sql, values, tuple))
            return tuple(dict.fromkeys(found))[:MAX_PREFIX_MATCHES]

        return ids(turns_sql), ids(events_sql)

    def bodies(self, keys: Sequence[Key]) -> list[StoredEvent]:
        """Return the events at these keys with their payloads. Unknown keys are left out."""
        sql = (
            f"SELECT {_WITH_BODY} FROM event WHERE no IN (SELECT no FROM json_each(:among) AS key "
            "CROSS JOIN event INDEXED BY by_time ON at = value ->> 0 AND event.id = value ->> 1)"
        )
        by_day: dict[int, list[Key]] = {}
        for key in keys:
            by_day.setdefault(key.microseconds // DAY, []).append(key)
        found = {
            event.row.key: event
            for day in self._days_between(-END_OF_TIME_US)
            if day in by_day
            for event in self._select(day, sql, {"among": _json(by_day[day])}, read_event)
        }
        return [found[key] for key in keys if key in found]

    def trace(self, id: str, floor: int, limit: int) -> tuple[list[StoredEvent], int]:
        """Return up to `limit` events of a trace, oldest first, and how many were left out.

        A longer trace loses its middle, so that its beginning and its end are shown.
        """
        sql = "SELECT at, id, no FROM event INDEXED BY by_trace WHERE trace = :id AND at >= :floor"
        values = {"id": packed(id) or "", "floor": floor}
        keys = sorted(
            key
            for day in self._days_between(floor)
            for key in self._select(day, sql, values, tuple)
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
        """Return a page of the turns that meet the filter, as `page` does for events.

        A turn's key is the time of its first start event and the turn's id. A turn that ran again
        has several starts, so pages of start events are read until enough first ones are found.
        """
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
            # All starts from `edge` on are read. A page may have ended within a microsecond.
            edge = stop and Key(stop.microseconds + bool(stop.id), "")
            complete = sorted((key for key in found if edge is None or key >= edge), reverse=True)
            if len(complete) > limit:
                return complete[:limit], complete[limit - 1]
            if stop is None or edge is None:
                return complete, None
            if edge < high and self._is_time_up():
                return complete, edge
            cursor = stop
            size = min(4 * size, FIRST_WINDOW)

    def _first_starts(self, keys: set[Key], wanted: Filter, low: int) -> set[Key]:
        """Return the keys that are the earliest start of a turn which has the wanted events."""
        if not keys:
            return keys
        # Only `where.rest` is used. Naming a turn keeps the other conditions out of the index part.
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
        for day in self._days_between(low):
            for turn, start, matches in self._select(day, sql, values, tuple):
                if start is not None:
                    first.setdefault(turn, start)
                if matches:
                    matching.add(turn)
        return keys & {Key(at, turn) for turn, at in first.items() if turn in matching}

    def conversation(
        self, cache: KeptSums, wanted: Filter, floor: int
    ) -> ConversationSubtotal | None:
        """Sum the turns of `wanted.conversation` whose starts meet the filter."""
        sums, days = cache.take(wanted, floor), self._days_between(floor)
        try:
            readable_days = self._add_starts(sums, days)
            if any(day >= floor // DAY and day not in readable_days for day in sums.heads):
                sums = ConversationSums(wanted, floor)  # a day that was counted is gone or replaced
                readable_days = self._add_starts(sums, days)
            totals = [
                self._read_day_in_time(day, partial(sums.uncounted_in, day=day))
                for day in readable_days
            ]
        except ReadTooSlow:
            cache.keep(sums)
            raise
        subtotal = sums.finish(one for of_day in totals for one in of_day or ())
        if None not in totals:  # the cache would never reread a missing day
            cache.keep(sums)
        return subtotal

    def _add_starts(self, sums: ConversationSums, days: list[int]) -> list[int]:
        """Return the days that could be read, and have not been replaced."""
        return [
            day for day in days if self._read_day_in_time(day, partial(sums.add_starts, day=day))
        ]

    def turn_events(self, turn_ids: Sequence[str], floor: int) -> list[StoredEvent]:
        sql = (
            f"SELECT {_WITH_BODY} FROM event INDEXED BY by_turn WHERE turn {_AMONG} "
            "AND turn IS NOT NULL AND at >= :floor ORDER BY at, id LIMIT :most"
        )
        events: list[StoredEvent] = []
        among = _json(turn_ids)
        for day in self._days_between(floor):
            most = MAX_TURN_EVENTS + 1 - len(events)
            values = {"among": among, "floor": floor, "most": most}
            events += self._select(day, sql, values, read_event)
            if len(events) > MAX_TURN_EVENTS:
                raise ReadTooSlow(
                    f"these turns have more than {MAX_TURN_EVENTS:,} events; ask for fewer turns"
                )
        return events

    def counts(self, wanted: Filter, step: int) -> list[Bucket]:
        """Count the matching events, and the failed ones, in buckets of `step` microseconds.

        The tallies are tables of counts by type, category and failure. They are used if the filter
        needs no other column. Otherwise the events themselves are counted.
        """
        where = conditions_of(wanted)
        low, high = span_of(wanted)
        tallied = where.values.keys() <= {"type", "category", "failed"}
        tallies = [table for table, unit in TALLIES.items() if tallied and step % unit == 0]
        parts = _split_by_tally(low, high.microseconds, tallies, f"event INDEXED BY {where.index}")
        counts = Counter[int]()
        failures = Counter[int]()
        for weight, table, since, until in parts:
            sql = (
                f"SELECT at / :step, sum({weight}), sum({weight} * failed) FROM {table} WHERE "
                f"{where.indexed} {where.rest} at >= :since AND at < :until GROUP BY 1"
            )
            values = where.values | {"step": step, "since": since, "until": until}
            for day in self._days_between(since, until - 1):
                for bucket, count, failed in self._sums(day, sql, values):
                    counts[bucket] += count
                    failures[bucket] += failed
        return [Bucket(one * step, counts[one], failures[one]) for one in sorted(counts)]

    def deliveries(self, since: int, until: int) -> list[Tally]:
        """Count each source's deliveries, skipped notifications and merged notifications."""
        values = {"since": since, "until": until}
        tallies: list[Tally] = []
        for day in self._days_between(since, until - 1):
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
        """Return the sums of spending in a period. `periods` caches them between reads."""
        period = periods.take(seat, since, until)
        try:
            while not self._update_period(period):
                period = Period(seat, since, until)
        except ReadTooSlow:
            periods.keep(period)  # the next read continues with the days that are left
            raise
        sums = list(period.sums.values())
        periods.keep(period)
        return sums

    def _update_period(self, period: Period) -> bool:
        """Bring the cached sums of `period` up to date.

        Return False if a day that they include is gone or was replaced: they must be computed anew.
        """
        changes: dict[int, Change] = {}
        try:
            for day in sorted({*period.days, *self._days_between(period.since, period.until - 1)}):
                read = partial(period.change, day=day, generation=self._days.generation(day))
                if change := self._read_day_in_time(day, read):
                    changes[day] = change
                elif day in period.days:
                    return False
        finally:
            period.apply(changes)
        return True

    def heads(self) -> dict[int, Cursor]:
        """Return the position of the last row of each day."""
        return {
            day: last for day in self._days_between(0) if (last := self._read_day(day, last_row))
        }

    def origins(self, day: int) -> list[str]:
        """Return the ids of the nodes whose events this day has."""
        return self._select(day, "SELECT node FROM origin", {}, lambda row: str(row[0]))

    def added(self, day: int, after: Cursor, types: Sequence[str], span: range) -> AddedPage | None:
        page = self._read_day(day, lambda db: added(db, after, types, span))
        return AddedPage([], after, more=False) if page is None and not after.no else page

    # -- days -------------------------------------------------------------------------

    def _days_between(self, low: int, high: int = END_OF_TIME_US) -> list[int]:
        """Return the stored days that overlap the times `low` to `high`, oldest first."""
        try:
            days = self._days.days()
        except OSError as error:
            raise NoEventStore(
                f"the event store {self._days.folder} cannot be read: {error.strerror}"
            ) from None
        return [day for day in days if low <= high and low // DAY <= day <= high // DAY]

    def _read_day[T](self, day: int, read: Callable[[apsw.Connection], T]) -> T | None:
        """Run `read` on a day's file. Return None if the file is missing or cannot be read."""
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
        return (
            self._read_day(day, lambda db: [convert(one) for one in db.execute(sql, values)]) or []
        )

    def _sums(self, day: int, sql: str, values: dict[str, Any]) -> list[Any]:
        return self._read_day_in_time(day, lambda db: db.execute(sql, values).fetchall()) or []

    def _read_day_in_time[T](self, day: int, read: Callable[[apsw.Connection], T]) -> T | None:
        """Run a read that has no partial answer. Raises ReadTooSlow when the time is up."""

        def watched(db: apsw.Connection) -> T:
            if self._is_time_up():
                raise apsw.InterruptError
            db.set_progress_handler(self._is_time_up, DEADLINE_CHECK_STEPS)
            try:
                return read(db)
            finally:
                db.set_progress_handler(None)

        return self._read_day(day, watched)


def _split_by_tally(
    since: int, until: int, tallies: Sequence[str], rows: str
) -> list[tuple[str, str, int, int]]:
    """Split a period into parts that are each counted from one table, the coarsest that fits.

    `tallies` names the tally tables, coarsest first. The ends of the period that fill no unit of
    any tally are counted from `rows`, the table of events. A part is (SQL for the number of events
    that one row stands for, table, since, until).
    """
    if not tallies:
        return [("1", rows, since, until)]
    unit = TALLIES[tallies[0]]
    finer = tallies[1:]
    first = -(-since // unit) * unit
    last = until // unit * unit
    if first >= last:
        return _split_by_tally(since, until, finer, rows)
    edges = _split_by_tally(since, first, finer, rows) + _split_by_tally(last, until, finer, rows)
    return [("events", tallies[0], first, last), *edges]


def _has_origin(db: apsw.Connection, node: str) -> bool:
    return bool(db.execute("SELECT 1 FROM origin WHERE node = ?", (node,)).get)


def _json(values: Sequence[object]) -> str:
    return msgspec.json.encode(values).decode()
