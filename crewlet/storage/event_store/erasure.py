"""Removes an erased conversation's texts from one day's file of the node's event store.

The events themselves stay, so counts and costs still add up.
"""

from typing import Any, Final

import apsw
import msgspec

from crewlet.events import bodies, types
from crewlet.events.redaction import ERASED, without_text
from crewlet.sources.native import TRACKER
from crewlet.storage.event_store.schema import uncompressed
from crewlet.storage.event_store.scope import Scope, mentions_in

_CANDIDATES: Final = """
SELECT no FROM event WHERE conversation = :conversation
UNION SELECT no FROM event WHERE turn IN (SELECT value FROM json_each(:turns))
UNION SELECT no FROM event WHERE type IN (SELECT value FROM json_each(:types)) AND turn IS NULL
UNION SELECT no FROM event WHERE type IN (SELECT value FROM json_each(:of_lessons))
UNION SELECT no FROM event WHERE substr(id, 1, 8) IN (SELECT value FROM json_each(:ids))
UNION SELECT no FROM event WHERE source = :source AND type = :delivery
"""
"""Selects by index the events that may be the conversation's. `Scope.covers` then decides."""

_STARTED: Final = types.AGENT_TURN_STARTED

_STARTS: Final = """
SELECT json FROM event JOIN body USING (no) WHERE conversation = :conversation AND +type = :started
UNION ALL SELECT json FROM event JOIN body USING (no) WHERE type = :started AND conversation IS NULL
  AND (instr(json, CAST(:conversation AS BLOB)) OR substr(json, 1, 1) = CAST('x' AS BLOB))
"""
"""The starts of the conversation's turns, and those that name it as a root or are compressed."""

_QUESTIONS: Final = """
SELECT json FROM event JOIN body USING (no)
WHERE turn IN (SELECT value FROM json_each(?)) AND +type = ?
"""

_OUTSIDE_TURNS: Final = (
    *(types.DEAD_LETTER_STORED, types.TASK_ENDED),
    *(types.A2A_CHANNEL_CLOSED, types.TURN_TRIGGER_SKIPPED),
)
"""Event types that name no conversation or turn, so all of them are read. They are rare."""

_OF_LESSONS: Final = [
    body.TYPE
    for body in (
        *(bodies.LessonChanged, bodies.CounterpartyProfileUpdated, bodies.SkillRefined),
        *(bodies.PersistDeciderCompleted, bodies.PrefetchSummary, bodies.ToolSkillBlocked),
    )
]
"""Event types that name a lesson, also in the turns of other conversations."""


def erased_if_covered(body: bytes, scope: Scope) -> bytes:
    """Return the event's JSON without its texts if the scope covers it, or else `body` itself."""
    event = mentions_in(body)
    return without_text(body) if event and not event.erased and scope.covers(event) else body


def erase_day(db: apsw.Connection, scope: Scope) -> int:
    """Remove the texts, overwrite their old bytes, and return how many events had any.

    It adds the turns and questions that it finds to `scope`, so call it for the oldest day first.
    Raises BusyError while another reader keeps the old bytes, and may then be repeated.
    """
    _follow(db, scope, _STARTS, {"conversation": scope.conversation, "started": _STARTED})
    _follow(db, scope, _QUESTIONS, (_json(scope.turns), types.A2A_CHANNEL_OPENED))
    wanted = {
        "conversation": scope.conversation,
        "turns": _json(scope.turns),
        "ids": _json([id[:8] for id in scope.messages]),  # as indexed
        "types": _json(_OUTSIDE_TURNS),
        "of_lessons": _json(_OF_LESSONS if scope.lessons else []),
        # Only an item's conversation has recorded notifications. None is NULL, and matches no row.
        "source": TRACKER if scope.conversation.startswith(f"{TRACKER}:") else None,
        "delivery": types.INBOUND_DELIVERY,
    }
    count = 0
    has_any = False
    with db:
        for (no,) in db.execute(_CANDIDATES, wanted).fetchall():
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


def _follow(db: apsw.Connection, scope: Scope, sql: str, values: Any) -> None:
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
