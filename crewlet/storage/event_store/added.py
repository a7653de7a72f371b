"""Reads a day's events in the order of their insertion, for readers that keep a cursor."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import apsw
import msgspec

from crewlet.storage.event_store.schema import uncompressed

PAGE_ROWS: Final = 1000
PAGE_BYTES: Final = 4 * 2**20

# If a turn began on an earlier day, only its rows in `spend` have its item.
_EVENTS: Final = """
SELECT no, id, at, type, coalesce(seat, ''), coalesce(item, (
    SELECT item FROM event AS other INDEXED BY by_turn
    WHERE other.turn = event.turn AND other.item IS NOT NULL
), (
    SELECT item FROM spend INDEXED BY spend_by_time
    WHERE spend.at = event.at AND spend.seat = coalesce(event.seat, '')
), ''), json FROM event NOT INDEXED JOIN body USING (no)
WHERE no > :after AND no <= :last AND at >= :since AND at < :until
AND type IN (SELECT value FROM json_each(:types)) ORDER BY no
"""
_LAST: Final = "SELECT no, id FROM event WHERE no <= ? ORDER BY no DESC LIMIT 1"


class Cursor(NamedTuple):
    """A row's number and its event's id, which tells a file from one that has replaced it."""

    no: int = 0
    id: str = ""


class NewEvent(NamedTuple):
    """An event with its JSON. `at` is in microseconds, and `item` is what it is charged to."""

    at: int
    type: str
    seat: str
    item: str
    body: bytes


class AddedPage(NamedTuple):
    """Events, the cursor from which to go on, and whether the file has rows after it."""

    events: list[NewEvent]
    cursor: Cursor
    more: bool


def last_row(db: apsw.Connection, up_to: int = 2**62) -> Cursor:
    """Return the cursor of the last row whose number is at most `up_to`."""
    return Cursor._make(db.execute(_LAST, (up_to,)).fetchone() or Cursor())


def added(
    db: apsw.Connection, after: Cursor, types: Sequence[str], span: range
) -> AddedPage | None:
    """Return the next events of these types and times; None if `after` is not of this file."""
    if last_row(db, after.no) != after:
        return None
    last = last_row(db, after.no + PAGE_ROWS)
    events = []
    size = 0
    values = {"after": after.no, "last": last.no, "since": span.start, "until": span.stop}
    rows: Any = db.execute(_EVENTS, values | {"types": msgspec.json.encode(types).decode()})
    for no, id, at, type, seat, item, stored in rows:
        events.append(NewEvent(at, type, seat, item, uncompressed(stored)))
        if (size := size + len(events[-1].body)) >= PAGE_BYTES:
            rows.close(force=True)
            return AddedPage(events, Cursor(no, id), more=True)
    return AddedPage(events, last, more=last_row(db) != last)
