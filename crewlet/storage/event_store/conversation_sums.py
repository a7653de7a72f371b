"""Sums up the turns of one conversation, with their failures and their spend.

A turn belongs to the conversation of its start. Its other events may name none, and may lie in the
file of another day, so they are found by the turn's id. A day's file only grows, so the sums of a
long conversation are kept, and the next read adds only the new rows.

`no` numbers the rows of a day's file, and `at` is a row's time in microseconds. No row before the
time `floor` is counted.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import threading
import zlib
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

import apsw
import msgspec
from msgspec import Struct
from msgspec.structs import replace

from crewlet.events import types
from crewlet.events.phases import Spend, total
from crewlet.storage.event_store.added import Cursor, last_row
from crewlet.storage.event_store.conditions import END_OF_TIME_US, conditions_of, span_of
from crewlet.storage.event_store.rows import ConversationSubtotal, Filter, Key
from crewlet.storage.event_store.schema import uncompressed

MIN_CACHED_TURNS: Final = 100
"""The sums of a conversation with at least this many turns are cached between reads."""

MAX_CACHED_TURNS: Final = 200_000
"""The most turns that all kept sums may have together. Their ids take about 30 MB."""

ROWS_PER_LOOKUP: Final = 5
"""Looking up one turn in the index costs about as much as scanning this many rows."""

_SPENT: Final = (types.AGENT_PHASE_COMPLETED, types.AUXILIARY_SPEND)
_AMONG: Final = "IN (SELECT value FROM json_each(:among))"
_NEW: Final = "no > :after AND no <= :last"

_BODY_IF_RESUMED: Final = """(SELECT json FROM body WHERE body.no = event.no AND
  (instr(json, CAST('"resumed":true' AS BLOB)) OR substr(json, 1, 1) = CAST('x' AS BLOB)))"""
"""The body of a start that may be a resumed turn's: it has that text, or is compressed."""

_COUNTED: Final = f"""{_NEW} AND at >= :floor AND turn IS NOT NULL
AND (type IN {_SPENT} OR (failed AND type = '{types.AGENT_TURN_COMPLETED}'))"""
_SCAN_NEW_ROWS: Final = f"SELECT turn, no, at, type FROM event NOT INDEXED WHERE {_COUNTED}"
_LOOK_UP_TURNS: Final = (
    f"SELECT turn, no, at, type FROM event INDEXED BY by_turn WHERE turn {_AMONG} AND {_COUNTED}"
)


class _Fields(Struct):
    """What is read of a body. Skipping the rest makes it several times faster."""

    resumed: bool = False
    spend: Spend | None = None


_FIELDS: Final = msgspec.json.Decoder(_Fields)


class FailuresAndSpend(Struct, frozen=True):
    """The failures and the spend of some turns. `first` is the time of the earliest."""

    failed: int = 0
    spend: Spend = Spend()
    first: int = END_OF_TIME_US

    def __add__(self, other: FailuresAndSpend) -> FailuresAndSpend:
        spend = total([self.spend, other.spend])
        return FailuresAndSpend(self.failed + other.failed, spend, min(self.first, other.first))


class ConversationSums:
    """The sums of the turns whose starts meet a filter. One thread uses it at a time.

    An update calls `add_starts` for each stored day, which finds the turns. It then calls
    `uncounted_in` for each day, and passes the results to `finish`. If it is interrupted, the next
    update goes on with the starts that are left.
    """

    def __init__(self, wanted: Filter, floor: int) -> None:
        self.key = replace(wanted, since=None)  # in the cache; `move_to` changes the beginning
        self.heads: dict[int, Cursor] = {}  # by day, the last row that was searched for starts
        self._since, until = span_of(wanted, None, floor)
        self._floor = floor
        where = conditions_of(replace(wanted, type=types.AGENT_TURN_STARTED))
        self._starts_sql = (
            f"SELECT at, id, turn, coalesce(seat, ''), coalesce(item, ''), {_BODY_IF_RESUMED} "
            f"FROM event INDEXED BY {where.index} WHERE {where.indexed} {_NEW} AND {where.rest} "
            "turn IS NOT NULL AND at >= :since AND at < :until"
        )
        self._values = where.values | {"until": until.microseconds}
        self._counted: dict[int, Cursor] = {}  # the heads at the last `finish`
        self._turns: set[str] = set()  # the turns at the last `finish`
        self._new: set[str] = set()  # the turns that were found since
        self._first_runs: set[str] = set()  # the turns that have a start which is no resumption
        self._seats: set[str] = set()
        self._first_start = END_OF_TIME_US
        self._last = (-END_OF_TIME_US, "", "")  # the time, the id and the turn of the latest start
        self._item = ""
        self._totals = FailuresAndSpend()

    def __len__(self) -> int:
        return len(self._turns) + len(self._new)

    def move_to(self, wanted: Filter, floor: int) -> bool:
        """Let the period begin later.

        Return False if that would change what is counted. The sums are then of no further use.
        """
        since, _ = span_of(wanted, None, floor)
        fits = (
            self._since <= since <= self._first_start and self._floor <= floor <= self._totals.first
        )
        self._since, self._floor = since, floor
        return fits

    def add_starts(self, db: apsw.Connection, day: int) -> bool:
        """Add a day's new starts. Return False if its file was replaced since the last update."""
        after = self.heads.get(day, Cursor())
        if after.no and last_row(db, after.no) != after:
            return False
        last = last_row(db)
        values = self._values | {"since": self._since, "after": after.no, "last": last.no}
        rows: Any = db.execute(self._starts_sql, values) if last != after else ()
        for at, id, turn, seat, item, body in rows:
            if turn not in self._turns:
                self._new.add(turn)
            if body is None or not _fields_of(body).resumed:
                self._first_runs.add(turn)
            self._seats.add(seat)
            self._first_start = min(self._first_start, at)
            self._last = max(self._last, (at, id, turn))
            self._item = max(self._item, item.strip())
        self.heads[day] = last
        return True

    def uncounted_in(self, db: apsw.Connection, day: int) -> list[FailuresAndSpend]:
        """Return the failures and spend in a day's file that are not counted yet.

        Those are all rows of the newly found turns, and the new rows of the turns known before.
        """
        after, last = self._counted.get(day, Cursor()).no, self.heads[day].no
        parts = self._read(db, self._new, 0, last), self._read(db, self._turns, after, last)
        return [part for part in parts if part]

    def _read(
        self, db: apsw.Connection, turns: set[str], after: int, last: int
    ) -> FailuresAndSpend | None:
        if not turns or after == last:
            return None
        values = {"floor": self._floor, "after": after, "last": last}
        rows: Any
        if last - after < ROWS_PER_LOOKUP * len(turns):
            rows = db.execute(_SCAN_NEW_ROWS, values)
        else:
            rows = db.execute(_LOOK_UP_TURNS, values | {"among": _json(turns)})
        if not (rows := [row for row in rows if row[0] in turns]):
            return None
        spent = [no for _, no, _, type in rows if type in _SPENT]
        bodies: Any = db.execute(
            f"SELECT json FROM body WHERE no {_AMONG}", {"among": _json(spent)}
        )
        spend = total(_fields_of(body).spend for (body,) in bodies)
        return FailuresAndSpend(len(rows) - len(spent), spend, min(at for _, _, at, _ in rows))

    def finish(self, uncounted: Iterable[FailuresAndSpend]) -> ConversationSubtotal | None:
        """Return the sums, or None if no turn has started in the period."""
        self._totals = sum(uncounted, self._totals)
        self._counted = dict(self.heads)
        self._turns |= self._new
        self._new.clear()
        if not self._turns:
            return None
        at, id, turn = self._last
        return ConversationSubtotal(
            key=self.key.conversation,
            seats=tuple(sorted(self._seats)),
            turns=len(self._first_runs),
            failed=self._totals.failed,
            first=self._first_start,
            last=Key(at, id),
            last_turn=turn,
            work_item=self._item,
            spend=self._totals.spend,
        )


class KeptSums:
    """The sums of the long conversations that were read last. Any thread may call it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: dict[Filter, ConversationSums] = {}

    def take(self, wanted: Filter, floor: int) -> ConversationSums:
        """Remove the kept sums that fit the filter and return them, or return new ones."""
        with self._lock:
            kept = self._kept.pop(replace(wanted, since=None), None)
        return (
            kept
            if kept is not None and kept.move_to(wanted, floor)
            else ConversationSums(wanted, floor)
        )

    def keep(self, sums: ConversationSums) -> None:
        if not MIN_CACHED_TURNS <= len(sums) <= MAX_CACHED_TURNS:
            return
        with self._lock:
            self._kept[sums.key] = sums
            while sum(map(len, self._kept.values())) > MAX_CACHED_TURNS:
                del self._kept[next(iter(self._kept))]


def _fields_of(body: bytes) -> _Fields:
    """A body that is damaged, or that another program has published, counts as empty."""
    with suppress(msgspec.MsgspecError, zlib.error, UnicodeError, RecursionError):
        return _FIELDS.decode(uncompressed(body))
    return _Fields()


def _json(values: object) -> str:
    return msgspec.json.encode(values).decode()
