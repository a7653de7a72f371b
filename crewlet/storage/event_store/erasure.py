"""Removes an erased conversation's texts from one day's file of the node's event store.

The events themselves stay, so counts and costs still add up.
"""

from __future__ import annotations

from typing import Final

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
    """Remove the texts, overwrite their old bytes, and return how many events had any."""
    wanted = {
        "conversation": scope.conversation,
        "turns": msgspec.json.encode(scope.turns).decode(),
        "ids": msgspec.json.encode([id[:8] for id in scope.messages]).decode(),  # as indexed
        "types": msgspec.json.encode(_OUTSIDE_TURNS).decode(),
        "of_lessons": msgspec.json.encode(_OF_LESSONS if scope.lessons else []).decode(),
        # Only an item's conversation has recorded notifications. None is NULL, and matches no row.
        "source": TRACKER if scope.conversation.startswith(f"{TRACKER}:") else None,
        "delivery": types.INBOUND_DELIVERY,
    }
    count = 0
    with db:
        for (no,) in db.execute(_CANDIDATES, wanted).fetchall():
            body = uncompressed(db.execute("SELECT json FROM body WHERE no = ?", (no,)).get)
            if (erased := erased_if_covered(body, scope)) is not body:
                db.execute("UPDATE body SET json = ? WHERE no = ?", (erased, no))
                db.execute(
                    "UPDATE event SET summary = ?, actor = coalesce(seat, 'system'), source = NULL"
                    " WHERE no = ?",
                    (ERASED, no),
                )
                count += 1
    if count:  # the write-ahead log has earlier versions of the pages
        db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    return count
