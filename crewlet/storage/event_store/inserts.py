"""Inserts a batch of entries into one day's file, in one transaction."""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from collections import Counter
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any, Final

import apsw

from crewlet.storage.event_store.schema import SUMS, TALLIES, Entry, columns_of

_ROWS_PER_INSERT: Final = (256, 64, 16, 4, 1)
"""The numbers of rows that one INSERT may have, largest first.

Large statements are faster: each gives up the interpreter lock, and a busy event loop takes up to 5
ms to return it. Only a few sizes are used, so that the prepared statements stay in the cache.
"""

_ADD_TALLY: Final = "ON CONFLICT DO UPDATE SET events = events + excluded.events"
_ADD_SPEND: Final = "ON CONFLICT DO UPDATE SET " + ", ".join(
    f"{name} = {name} + excluded.{name}" for name in SUMS
)


def insert(db: apsw.Connection, entries: Sequence[Entry], item_of: Callable[[str], str]) -> int:
    """Insert the entries whose time and id are new, and return their number.

    `item_of` returns the work item of a turn.
    """
    with db:
        first = 1 + db.execute("SELECT coalesce(max(no), 0) FROM event").get
        new = dict(enumerate(entries, first))
        before = db.total_changes()
        _insert_rows(
            db, "OR IGNORE INTO event", [(no, *columns_of(one)) for no, one in new.items()]
        )
        if db.total_changes() - before != len(new):  # some were duplicates
            kept = db.execute("SELECT no FROM event WHERE no >= ?", (first,)).fetchall()
            new = {no: new[no] for (no,) in kept}  # type: ignore[index,misc]
        _insert_rows(db, "INTO body", [(no, one.body) for no, one in new.items()])
        _add_to_sums(db, list(new.values()), item_of)
    return len(new)


def _add_to_sums(db: apsw.Connection, new: Sequence[Entry], item_of: Callable[[str], str]) -> None:
    for table, unit in TALLIES.items():
        tally = Counter(
            (one.at - one.at % unit, one.row.type, one.row.category, int(one.row.failed))
            for one in new
        )
        _insert_rows(
            db, f"INTO {table}", [(*key, count) for key, count in tally.items()], _ADD_TALLY
        )
    _insert_rows(db, "OR IGNORE INTO origin", [(node,) for node in {one.row.node for one in new}])
    spend = [
        (
            *(one.at, one.row.seat, model, item_of(one.row.turn_id)),
            *(used.rounds, used.input_tokens, used.output_tokens, used.cached_tokens),
            *(used.cost_usd, used.unpriced_rounds),
        )
        for one in new
        for model, used in one.spend
    ]
    _insert_rows(db, "INTO spend", spend)
    _insert_rows(db, "INTO day_spend", [row[1:] for row in spend], _ADD_SPEND)


def _insert_rows(
    db: apsw.Connection, into: str, rows: Sequence[tuple[Any, ...]], suffix: str = ""
) -> None:
    """Run `INSERT {into} VALUES ... {suffix}` for all rows, with _ROWS_PER_INSERT in each."""
    done = 0
    for size in _ROWS_PER_INSERT:
        while len(rows) - done >= size:
            placeholders = ",".join([f"({','.join('?' * len(rows[0]))})"] * size)
            values = tuple(chain.from_iterable(rows[done : done + size]))
            db.execute(f"INSERT {into} VALUES {placeholders} {suffix}", values)
            done += size
