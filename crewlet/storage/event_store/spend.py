"""The sums of spend for a period, which are kept between reads and then only corrected.

The dashboard asks for almost the same period again and again. The `spend` table of a day only
grows, so the next answer differs only by the rows that were added and by those at the two ends of
the period.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import threading
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final, NamedTuple

import apsw

from crewlet.storage.event_store.day_files import day_name
from crewlet.storage.event_store.rows import NANO, Sum
from crewlet.storage.event_store.schema import DAY, GUESSED, SUMS

MAX_CACHED_PERIODS: Final = 16
MAX_CACHED_GROUPS: Final = 100_000
"""The most sums that all kept periods may have together. The oldest periods are dropped."""

_AMOUNTS: Final = [f"round(cost * {NANO})" if name == "cost" else name for name in SUMS]
"""A cost is a whole number of nanodollars. SQLite keeps it a float, which cannot overflow."""

_OUTSIDE: Final = (
    "SELECT 1 FROM spend WHERE at < :since UNION ALL SELECT 1 FROM spend WHERE at >= :until LIMIT 1"
)
"""Finds a row of the day that lies outside the period."""

_BY_TIME: Final = "INDEXED BY spend_by_time WHERE rowid <= :last"
_ADDED: Final = "NOT INDEXED WHERE rowid > :last"


class CountedRows(NamedTuple):
    """The rows of one day that a period's sums include: those up to `last`, within the times."""

    generation: int
    last: Any
    """The table's last row with its rowid first, or None if the table was empty."""
    since: int
    until: int


class Change(NamedTuple):
    """Rows of (seat, model, item, *SUMS, guessed) to add for one day, or negative to take out."""

    counted: CountedRows
    rows: list[Any]


class Period:
    """The sums of one seat, or of all if `seat` is empty. One thread uses it at a time."""

    def __init__(self, seat: str, since: int, until: int) -> None:
        self.seat = seat
        self.since = since
        self.until = until
        self.days: dict[int, CountedRows] = {}
        self.sums: dict[tuple[str, str], Sum] = {}

    def change(self, db: apsw.Connection, day: int, generation: int) -> Change | None:
        """Read how a day differs from what the sums include. None if its file was replaced."""
        since = min(max(self.since, day * DAY), (day + 1) * DAY)
        until = min(max(self.until, since), (day + 1) * DAY)
        with db:  # one snapshot, because the writer may add rows between the statements
            last = db.execute("SELECT rowid, * FROM spend ORDER BY rowid DESC LIMIT 1").fetchone()
            new = CountedRows(generation, last, since, until)
            rows = self._changed_rows(db, self.days.get(day), new)
        return None if rows is None else Change(new, [_with_guessed(*row) for row in rows])

    def _changed_rows(
        self, db: apsw.Connection, old: CountedRows | None, new: CountedRows
    ) -> list[Any] | None:
        if old == new:
            return []
        if old is None or old.last is None:
            return self._whole_day(db, new)
        row = db.execute("SELECT rowid, * FROM spend WHERE rowid = ?", old.last[:1]).fetchone()
        if (new.generation, row) != (old.generation, old.last):
            return None
        return self._difference(db, old, new)

    def _whole_day(self, db: apsw.Connection, new: CountedRows) -> list[Any]:
        """Return all of a day's rows in the period, from `day_spend` if none lies outside it."""
        if new.last is None:
            return []
        if db.execute(_OUTSIDE, {"since": new.since, "until": new.until}).get:
            return self._sum_rows(db, _BY_TIME, new.last[0], new.since, new.until)
        where = "WHERE seat = :seat" if self.seat else ""
        sql = f"SELECT seat, model, item, {', '.join(_AMOUNTS)} FROM day_spend {where}"
        return db.execute(sql, {"seat": self.seat}).fetchall()

    def _difference(self, db: apsw.Connection, old: CountedRows, new: CountedRows) -> list[Any]:
        """Return the rows added since `old`, and those that the period's ends gained or lost."""
        last = old.last[0]
        rows = self._sum_rows(db, _ADDED, last, new.since, new.until)
        for sign, one, other in ((1, new, old), (-1, old, new)):
            rows += self._sum_rows(db, _BY_TIME, last, one.since, min(one.until, other.since), sign)
            rows += self._sum_rows(db, _BY_TIME, last, max(one.since, other.until), one.until, sign)
        return rows

    def _sum_rows(
        self, db: apsw.Connection, where: str, last: int, since: int, until: int, sign: int = 1
    ) -> list[Any]:
        sums = ", ".join(f":sign * sum({name})" for name in _AMOUNTS)
        sql = (
            f"SELECT seat, model, item, {sums} FROM spend {where} AND at >= :since "
            "AND at < :until AND :seat IN ('', seat) GROUP BY 1, 2, 3"
        )
        values: dict[str, int | str]
        values = {"last": last, "since": since, "until": until, "seat": self.seat, "sign": sign}
        return db.execute(sql, values).fetchall()

    def apply(self, changes: dict[int, Change]) -> None:
        """Add the changes of these days to the sums by day, seat, model and work item."""
        for day, change in changes.items():
            self.days[day] = change.counted
            if change.counted.since == change.counted.until:
                del self.days[day]
            if change.rows:
                self._add("day", day_name(day), change.rows)
        # Days mostly repeat the same groups, so adding those first leaves few rows.
        groups = _grouped(chain(*(one.rows for one in changes.values())), itemgetter(0, 1, 2))
        rows = [(*key, *_totals(group)) for key, group in groups.items()]
        for column, dimension in enumerate(("seat", "model", "work_item")):
            for key, group in _grouped(rows, itemgetter(column)).items():
                self._add(dimension, key, group)

    def _add(self, dimension: str, key: str, rows: Sequence[Any]) -> None:
        new = Sum(dimension, key, *_totals(rows))
        if old := self.sums.pop((dimension, key), None):
            new += old
        if new.rounds:
            self.sums[dimension, key] = new


class Periods:
    """The periods that were read last. Any thread may call it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: list[Period] = []

    def take(self, seat: str, since: int, until: int) -> Period:
        """Remove the nearest kept period and move it to these times, or return a new one."""

        def distance(period: Period) -> int:
            return abs(period.since - since) + abs(period.until - until)

        with self._lock:
            nearest = min((p for p in self._kept if p.seat == seat), key=distance, default=None)
            # A longer move reads more single rows than a new period, which has the days' sums.
            if nearest is None or distance(nearest) > min(DAY, until - since):
                return Period(seat, since, until)
            self._kept.remove(nearest)
        nearest.since = since
        nearest.until = until
        return nearest

    def keep(self, period: Period) -> None:
        if len(period.sums) > MAX_CACHED_GROUPS:
            return
        with self._lock:
            self._kept = [*self._kept, period][-MAX_CACHED_PERIODS:]
            while sum(len(one.sums) for one in self._kept) > MAX_CACHED_GROUPS:
                del self._kept[0]


def _with_guessed(seat: str, model: str, item: str, rounds: int, *sums: float) -> tuple[Any, ...]:
    """Take the mark GUESSED off a stored row's model, and add its number of guessed rounds."""
    guessed = rounds if model.endswith(GUESSED) else 0
    return seat, model.removesuffix(GUESSED), item, rounds, *sums, guessed


def _grouped(rows: Iterable[Any], key: Callable[[Any], Any]) -> dict[Any, list[Any]]:
    groups = defaultdict(list)
    for row in rows:
        groups[key(row)].append(row)
    return groups


def _totals(rows: Sequence[Any]) -> tuple[int, ...]:
    """Add the amounts as integers, so that a row can be taken out again without a remainder."""
    _, _, _, *counts, costs, unpriced, guessed = zip(*rows, strict=True)
    return (*map(sum, counts), sum(map(int, costs)), sum(unpriced), sum(guessed))
