"""The tables of a day's file, and the conversion between events and their columns."""

import re
import zlib
from collections.abc import Sequence
from typing import Any, Final

from msgspec import Raw, Struct

from crewlet.events import Event, types
from crewlet.events.bodies import WorkItem
from crewlet.events.phases import Round, Spend
from crewlet.storage.event_store.rows import EventRow, StoredEvent, micros, moment, row_of

VERSION: Final = 2
MINUTE: Final = 60_000_000
HOUR: Final = 60 * MINUTE
DAY: Final = 24 * HOUR
TALLIES: Final = {"hour_tally": HOUR, "tally": MINUTE}
"""The tables of event counts, coarsest first, with the microseconds that one row covers."""

COMPRESS_ABOVE: Final = 1024
"""The bytes above which a body is stored compressed."""

SUMS: Final = ("rounds", "input", "output", "cached", "cost", "unpriced")

GUESSED: Final = "\nguessed"
"""Follows the `model` in a row of spend whose rounds have a guessed price."""

# Listings never touch `body`. The tallies and `day_spend` hold sums, so that a histogram or a month
# of spend reads no events. The id index has only a prefix, which saves 28 bytes an event.
TABLES: Final = f"""
CREATE TABLE event (
  no INTEGER PRIMARY KEY, at INTEGER NOT NULL, id TEXT NOT NULL, type TEXT NOT NULL,
  category TEXT NOT NULL, seat TEXT, source TEXT, actor TEXT, trace BLOB, span BLOB, parent BLOB,
  turn TEXT, conversation TEXT, node TEXT, failed INTEGER NOT NULL, summary TEXT, item TEXT,
  outcome TEXT);
CREATE TABLE body (no INTEGER PRIMARY KEY, json BLOB NOT NULL);
CREATE UNIQUE INDEX by_time ON event(at, id);
CREATE INDEX by_id ON event(substr(id, 1, 8));
CREATE INDEX by_trace ON event(trace, at) WHERE trace IS NOT NULL;
CREATE INDEX by_turn ON event(turn, at) WHERE turn IS NOT NULL;
CREATE INDEX by_conversation ON event(conversation, at) WHERE conversation IS NOT NULL;
CREATE INDEX by_seat ON event(seat, at) WHERE seat IS NOT NULL;
CREATE INDEX by_source ON event(source, at) WHERE source IS NOT NULL;
CREATE INDEX by_failed ON event(at) WHERE failed = 1;
CREATE INDEX by_type ON event(type, at);
CREATE INDEX by_category ON event(category, at);
CREATE TABLE origin (node TEXT PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE tally (at INTEGER, type TEXT, category TEXT, failed INTEGER, events INTEGER,
  PRIMARY KEY (at, type, category, failed)) WITHOUT ROWID;
CREATE TABLE hour_tally (at INTEGER, type TEXT, category TEXT, failed INTEGER, events INTEGER,
  PRIMARY KEY (at, type, category, failed)) WITHOUT ROWID;
CREATE TABLE spend (at INTEGER, seat TEXT, model TEXT, item TEXT, {", ".join(SUMS)});
CREATE INDEX spend_by_time ON spend(at);
CREATE TABLE day_spend (seat TEXT, model TEXT, item TEXT, {", ".join(SUMS)},
  PRIMARY KEY (seat, model, item)) WITHOUT ROWID;
PRAGMA user_version = {VERSION};
"""

COLUMNS: Final = (
    "at, id, type, category, seat, source, actor, trace, span, parent, turn, conversation, node, "
    "failed, summary"
)

_HEX: Final = re.compile(r"(?:[0-9a-f]{16}){1,2}")
_ZLIB: Final = b"x"
"""The first byte of compressed data. The JSON of an event starts with a brace or a blank."""


class Entry(Struct, frozen=True, gc=False):
    """An event that is ready to be inserted. `spend` has its totals by model; see GUESSED."""

    at: int
    row: EventRow
    body: bytes
    work_item: str = ""
    spend: tuple[tuple[str, Spend], ...] = ()
    outcome: str = ""


def entry_of(event: Event, body: bytes) -> Entry | None:
    """Return the entry of an event and its JSON, or None if the event is not stored."""
    row = row_of(event)
    if row is None:
        return None
    item: WorkItem | None = None
    if "work_item" in event.body:
        item = event.value("work_item", WorkItem, None)
    spend: dict[str, list[Round]] = {}
    if event.type in (types.AGENT_PHASE_COMPLETED, types.AUXILIARY_SPEND):
        for one in event.value("rounds", tuple[Round, ...], ()):
            spend.setdefault(one.model + (GUESSED if one.guessed else ""), []).append(one)
    return Entry(
        micros(row.at),
        row,
        _compressed(body) if len(body) > COMPRESS_ABOVE else body,
        str(item or ""),
        tuple((model, Spend.of(rounds)) for model, rounds in spend.items()),
        _outcome_of(event),
    )


def _outcome_of(event: Event) -> str:
    """Return what became of a delivery, so that a count reads no body with a webhook's payload."""
    if event.type == types.INBOUND_DELIVERY:
        return "woke" if event.value("woken", tuple[str, ...], ()) else "quiet"
    return event.value("reason", str, "") if event.type == types.NOTIFICATION_SKIPPED else ""


def _compressed(body: bytes) -> bytes:
    """Compress with a low `memLevel`. At zlib's default, allocating takes longer than the work."""
    compressor = zlib.compressobj(1, memLevel=6)
    return compressor.compress(body) + compressor.flush()


def packed(digits: str) -> bytes | str | None:
    """Return a trace or span id as bytes. An id of another form stays text."""
    return bytes.fromhex(digits) if _HEX.fullmatch(digits) else digits or None


def _unpacked(value: bytes | str | None) -> str:
    return value.hex() if isinstance(value, bytes) else value or ""


def columns_of(entry: Entry) -> tuple[Any, ...]:
    """Return the values of COLUMNS, `item` and `outcome`. Empty text is NULL, and in no index."""
    row = entry.row
    return (
        entry.at,
        row.id,
        row.type,
        row.category,
        row.seat or None,
        row.source or None,
        row.actor,
        packed(row.trace_id),
        packed(row.span_id),
        packed(row.parent_span_id),
        row.turn_id or None,
        row.conversation or None,
        row.node,
        int(row.failed),
        row.summary,
        entry.work_item or None,
        entry.outcome or None,
    )


def read_row(values: Sequence[Any]) -> EventRow:
    """Return the row for the values of COLUMNS."""
    return EventRow(
        at=moment(values[0]),
        id=values[1],
        type=values[2],
        category=values[3],
        seat=values[4] or "",
        source=values[5] or "",
        actor=values[6],
        trace_id=_unpacked(values[7]),
        span_id=_unpacked(values[8]),
        parent_span_id=_unpacked(values[9]),
        turn_id=values[10] or "",
        conversation=values[11] or "",
        node=values[12],
        failed=bool(values[13]),
        summary=values[14],
    )


def read_event(values: Sequence[Any]) -> StoredEvent:
    """Return the event for the values of COLUMNS and the body. Raises zlib.error if damaged."""
    return StoredEvent(read_row(values), Raw(uncompressed(values[-1])))


def uncompressed(body: bytes) -> bytes:
    return zlib.decompress(body) if body[:1] == _ZLIB else body
