"""Decides which words of a turn are a person's, and whether it has read any others. No I/O.

The right to start a turn says nothing about its text: a colleague may pass on what a stranger
wrote. So a conversation counts as exposed unless all of its text is known to be a person's.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from crewlet.company import Company
from crewlet.events import types
from crewlet.inbound.acts import act_in
from crewlet.inbound.quotes import own_words
from crewlet.sources import Notification
from crewlet.sources.chats import CHATS
from crewlet.sources.jira_fields import SIDE_FIELDS
from crewlet.sources.native import BY_MACHINE
from crewlet.turns.contract.turn import TurnEvent

OPENINGS: Final = ("issues.opened", "item.created")
"""The sender of these has written both the title and the text."""

_PLAIN_COMMENTS: Final = ("comment.created", "comment.asked")
"""Any other change of an item repeats fields that a seat may have written."""


class Words(Struct, frozen=True):
    """What a person wrote, without quotations and code blocks. `by` is a handle or an operator."""

    by: str
    text: str


def words_in(event: TurnEvent, company: Company) -> Words | None:
    """Return the words of a new message of a person; None for any other event."""
    if (message := message_in(event, company)) is None:
        return None
    by, said = message
    return Words(by, own_words(said))


def message_in(event: TurnEvent, company: Company) -> tuple[str, str] | None:
    """Return the author and the whole text of a new message of a person, or None."""
    if event.metadata.get(BY_MACHINE):
        return None
    if event.type == types.TASK_ASSIGNED:
        # The tasks of schedules and the reports of dead letters have a subject.
        if event.subject:
            return None
        return event.sender or "operator", event.body
    if event.type != types.EXTERNAL_NOTIFICATION:
        return None
    found = Notification(
        source=event.source,
        event_type=event.event_type,
        verdict="wake",
        sender=event.sender,
        body=event.body,
        occurrence=event.message,
        metadata=event.metadata,
    )
    act = act_in(found, company)
    said = event.body if event.event_type in OPENINGS else act.said
    by = act.person or act.operator
    return (by, said) if by and said else None


def words_of_verdict(event: TurnEvent) -> Words | None:
    """Return the reason or the answer that ended a request. A token may have given it, so it
    directs the turn and teaches no lesson."""
    if event.type != types.RUN_COMPLETED or not event.metadata.get("words_by"):
        return None
    return Words(event.metadata["words_by"], own_words(event.metadata["words"]))


def advice_in(event: TurnEvent) -> str:
    """Return the end of the body in which the node says what to do with work that goes back."""
    return str(event.metadata.get("advice", "")) if event.type == types.RUN_COMPLETED else ""


def are_trusted(events: Sequence[TurnEvent], company: Company, trusted_text: str) -> bool:
    """Whether people or schedules wrote all that a model reads of these events.

    `trusted_text` is what the conversation has read so far."""
    for event in events:
        if event.type == types.TASK_ASSIGNED and event.metadata.get("schedule"):
            continue
        if words_in(event, company) is None or own_words(event.body) != event.body.strip():
            return False
        if SIDE_FIELDS in event.metadata:
            return False
        if event.source == "tracker" and event.event_type not in (*OPENINGS, *_PLAIN_COMMENTS):
            return False
        if event.source not in CHATS and event.event_type not in OPENINGS:
            # A comment repeats its issue's title and labels, which a seat may have edited.
            labels = event.metadata.get("labels") or ()
            if any(text not in trusted_text for text in (event.subject, *labels)):
                return False
        trusted_text += event.subject
    return True
