"""Removes an erased conversation's texts from one day's file of the node's event store.

The events themselves stay, so counts and costs still add up.

A `Scope` has the ids that belong to the conversation: its turns, messages and questions to
colleagues. A colleague's turn on such a question names the conversation as its root. The events are
found by the columns of `event`, and by the table `mention`, which indexes the other names in their
bodies. In the SQL, `+type` keeps SQLite from choosing the index of types.
"""

from typing import Any, Final

import apsw
import msgspec

from crewlet.events import bodies, types
from crewlet.events.redaction import ERASED, without_text
from crewlet.sources.native import TRACKER
from crewlet.storage.event_store.schema import uncompressed
from crewlet.storage.event_store.scope import Mentions, Scope, lesson_part, mentions_in
from crewlet.storage.name_index import number_of

_CANDIDATES: Final = """
SELECT no FROM event WHERE conversation = :conversation
UNION SELECT no FROM event WHERE turn IN (SELECT value FROM json_each(:turns))
UNION SELECT no FROM event WHERE substr(id, 1, 8) IN (SELECT value FROM json_each(:ids))
UNION SELECT no FROM mention WHERE name IN (SELECT value FROM json_each(:names))
"""
"""Selects by index the events that may be the conversation's. `Scope.covers` then decides."""

_STARTED: Final = types.AGENT_TURN_STARTED

_TURN_STARTS: Final = """
SELECT json FROM event JOIN body USING (no) WHERE conversation = :conversation AND +type = :started
UNION ALL SELECT json FROM mention CROSS JOIN event USING (no) JOIN body USING (no)
  WHERE name = :name AND +type = :started
"""
"""The starts of the conversation's turns, and those that name it as a root."""

_QUESTIONS_OF_TURNS: Final = """
SELECT json FROM event JOIN body USING (no)
WHERE turn IN (SELECT value FROM json_each(?)) AND +type = ?
"""

_OUTSIDE_TURNS: Final = (
    *(types.DEAD_LETTER_STORED, types.TASK_ENDED),
    *(types.A2A_CHANNEL_CLOSED, types.TURN_TRIGGER_SKIPPED),
)
"""Event types that name no conversation or turn."""

_LESSON_EVENTS: Final = [
    body.TYPE
    for body in (
        *(bodies.LessonChanged, bodies.CounterpartyProfileUpdated, bodies.SkillRefined),
        *(bodies.PersistDeciderCompleted, bodies.PrefetchSummary, bodies.ToolSkillBlocked),
    )
]
"""Event types that name a lesson, also in the turns of other conversations."""


_MENTIONS: Final = """
CREATE TABLE IF NOT EXISTS mention (name INTEGER, no INTEGER, PRIMARY KEY (name, no)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS mentions_read (one INTEGER PRIMARY KEY, no INTEGER);
"""
"""`mention` indexes an event under the names for which `event` has no column, such as its root.

It is filled later than the inserts, which it would slow down. `mentions_read` has the number of the
last event that was indexed.
"""

_TO_INDEX: Final = """
SELECT no, json FROM event NOT INDEXED CROSS JOIN body USING (no)
WHERE no > :after AND no <= :through AND (
  type = :started AND conversation IS NULL OR type = :delivery AND source = :tracker
  OR type IN (SELECT value FROM json_each(:outside)) AND turn IS NULL
  OR type IN (SELECT value FROM json_each(:of_lessons)))
"""

LISTED_AT_ONCE: Final = 5000


def list_mentions(db: apsw.Connection) -> bool:
    """Add the next events to the index `mention`. Return whether more follow."""
    db.execute(_MENTIONS)
    after = db.execute("SELECT no FROM mentions_read").get or 0
    last = db.execute("SELECT max(no) FROM event").get or 0
    if (through := min(last, after + LISTED_AT_ONCE)) <= after:
        return False
    parameters = {"after": after, "through": through, "started": _STARTED, "tracker": TRACKER}
    parameters |= {"delivery": types.INBOUND_DELIVERY, "outside": _json(_OUTSIDE_TURNS)}
    found = db.execute(_TO_INDEX, parameters | {"of_lessons": _json(_LESSON_EVENTS)}).fetchall()
    rows = [
        (number_of(name), no)
        for no, body in found
        if isinstance(body, bytes) and (event := mentions_in(uncompressed(body)))
        for name in _names_without_column(event)
        if name
    ]
    with db:
        sql = "INSERT OR IGNORE INTO mention SELECT value->>0, value->>1 FROM json_each(?)"
        db.execute(sql, (_json(rows),))
        db.execute("REPLACE INTO mentions_read VALUES (1, ?)", (through,))
    return through < last


def _names_without_column(event: Mentions) -> list[str]:
    if event.type == _STARTED:
        return [event.root.partition("/")[2]]
    if event.type in _LESSON_EVENTS:
        return [lesson_part(id).id for id in event.lesson_ids]
    return event.names


def erased_if_covered(body: bytes, scope: Scope) -> bytes:
    """Return the event's JSON without its texts if the scope covers it, or else `body` itself."""
    event = mentions_in(body)
    return without_text(body) if event and not event.erased and scope.covers(event) else body


def erase_day(db: apsw.Connection, scope: Scope) -> int:
    """Remove the texts, overwrite their old bytes, and return how many events had any.

    It adds the turns and questions that it finds to `scope`, so call it for the oldest day first.
    Raises BusyError while another reader keeps the old bytes, and may then be repeated.
    """
    while list_mentions(db):
        pass
    name = {"conversation": scope.conversation, "name": number_of(scope.conversation)}
    _add_to_scope(db, scope, _TURN_STARTS, name | {"started": _STARTED})
    _add_to_scope(db, scope, _QUESTIONS_OF_TURNS, (_json(scope.turns), types.A2A_CHANNEL_OPENED))
    parameters = {
        "conversation": scope.conversation,
        "turns": _json(scope.turns),
        "ids": _json([id[:8] for id in scope.messages]),  # as indexed
        "names": _json(list(map(number_of, scope.names))),
    }
    count = 0
    has_any = False
    with db:
        for (no,) in db.execute(_CANDIDATES, parameters).fetchall():
            body = uncompressed(db.execute("SELECT json FROM body WHERE no = ?", (no,)).get)
            if (event := mentions_in(body)) is None or not scope.covers(event):
                continue
            has_any = True
            if not event.erased:
                db.execute("UPDATE body SET json = ? WHERE no = ?", (without_text(body), no))
                db.execute(
                    "UPDATE event SET summary = ?, actor = coalesce(seat, 'system'), source = NULL"
                    " WHERE no = ?",
                    (ERASED, no),
                )
                count += 1
    if has_any:  # also in a repeat, because the first try may have ended before this
        _empty_write_ahead_log(db)
    return count


def _add_to_scope(db: apsw.Connection, scope: Scope, sql: str, values: Any) -> None:
    for (body,) in db.execute(sql, values).fetchall():
        assert isinstance(body, bytes)
        if (event := mentions_in(uncompressed(body))) is not None:
            scope.follow(event)


def _empty_write_ahead_log(db: apsw.Connection) -> None:
    """Overwrite the file's pages with their new versions, and drop the log's earlier ones."""
    is_busy, _, _ = db.execute("PRAGMA wal_checkpoint(TRUNCATE)").get
    if is_busy:
        raise apsw.BusyError(f"a reader keeps the old texts in {db.filename}: close that reader")


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()
