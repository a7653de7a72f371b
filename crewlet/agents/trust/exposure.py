"""Tells the text that a person wrote in a turn's events from text of any other origin. No I/O.

A model may obey instructions in any text that it reads. Text from a stranger is therefore a risk,
also if a colleague passes it on. This module answers two questions:

- Which text of an event did a person of the company write (`words_in`)? A model is shown that text
  as an instruction, and the rest of the event as data.
- Is all text of these events from such people or from schedules (`are_trusted`)? If not, the
  conversation's model is exposed to text of unknown origin.

For example, Ada comments "Please fix this:" and quotes a customer's mail below it. Her words are
"Please fix this:". Because of the quotation, the event is not trusted.
"""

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
"""The event types that open an issue or an item. Their sender wrote both its title and its text."""

_PLAIN_COMMENTS: Final = ("comment.created", "comment.asked")
"""The tracker's event types that add a comment and change nothing else.

The event of any other change repeats fields of the item, which an agent may have written.
"""


class Words(Struct, frozen=True):
    """What a person wrote, without quotations and code blocks.

    `by` is the handle of their human seat, or the name of an operator.
    """

    by: str
    text: str


def words_in(event: TurnEvent, company: Company) -> Words | None:
    """Like `message_in`, but leave out the quotations and code blocks of the person's message."""
    if (message := message_in(event, company)) is None:
        return None
    by, said = message
    return Words(by, own_words(said))


def message_in(event: TurnEvent, company: Company) -> tuple[str, str] | None:
    """Return the author and the whole text if the event is a person's new message, else None.

    Such a message is a task that was sent to the seat, or what a human seat or an operator wrote in
    a comment, a chat or a new issue.
    """
    if event.metadata.get(BY_MACHINE):
        return None
    if event.type == types.TASK_ASSIGNED:
        # Only a task that the node made has a subject: a scheduled one, or the report of a dead
        # letter. No person wrote its text.
        if event.subject:
            return None
        return event.sender or "operator", event.body
    if event.type != types.EXTERNAL_NOTIFICATION:
        return None
    notification = Notification(
        source=event.source,
        event_type=event.event_type,
        verdict="wake",
        sender=event.sender,
        body=event.body,
        occurrence=event.message,
        metadata=event.metadata,
    )
    act = act_in(notification, company)
    said = event.body if event.event_type in OPENINGS else act.said
    by = act.person or act.operator
    return (by, said) if by and said else None


def words_of_verdict(event: TurnEvent) -> Words | None:
    """Return the text that came with a yes or a no to one of the node's requests, or None.

    An example is the reason for which an approval was refused. The resumed turn follows that text.
    `words_in` leaves it out, because a program with an API token may have sent the answer, and
    lessons are drawn only from what a person wrote.
    """
    if event.type != types.RUN_COMPLETED or not event.metadata.get("words_by"):
        return None
    return Words(event.metadata["words_by"], own_words(event.metadata["words"]))


def advice_in(event: TurnEvent) -> str:
    """Return the node's advice in the event that sends a seat's work back, or '' if there is none.

    The advice says what the seat should do next. It is also the end of the event's body.
    """
    return str(event.metadata.get("advice", "")) if event.type == types.RUN_COMPLETED else ""


def are_trusted(events: Sequence[TurnEvent], company: Company, trusted_text: str) -> bool:
    """Whether people or schedules wrote all the text that a model reads in these events.

    `trusted_text` is the text of the conversation's earlier events that was found trusted.
    """
    for event in events:
        if event.type == types.TASK_ASSIGNED and event.metadata.get("schedule"):
            continue
        if not _is_all_by_a_person(event, company, trusted_text):
            return False
        trusted_text += event.subject
    return True


def _is_all_by_a_person(event: TurnEvent, company: Company, trusted_text: str) -> bool:
    """Whether the event is a person's message, and brings no text of unknown origin along."""
    if words_in(event, company) is None:
        return False
    has_quotation_or_code = own_words(event.body) != event.body.strip()
    if has_quotation_or_code:
        return False
    if SIDE_FIELDS in event.metadata:  # further fields of a Jira issue, whose author is unknown
        return False
    if event.source == "tracker" and event.event_type not in (*OPENINGS, *_PLAIN_COMMENTS):
        return False
    if event.source in CHATS or event.event_type in OPENINGS:
        return True
    # A comment repeats its issue's title and labels, which an agent may have edited. So they
    # are trusted only if an earlier trusted event had the same text.
    labels = event.metadata.get("labels") or ()
    return all(text in trusted_text for text in (event.subject, *labels))
