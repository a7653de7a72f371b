"""Lists and counts dead letters (messages that failed for good) without loading them all.

A broker that implements `ReadsLetters` reads them in pages, or without their bodies. For the
in-memory broker, the functions here work on its whole list.

Each function raises as `CompanyBroker.dead_letters` does.
"""

import sys
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from datetime import datetime
from typing import Protocol, runtime_checkable

from msgspec import Struct

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.port import CompanyBroker, DeadLetter
from crewlet.broker.queue.decode import conversation_identity
from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode
from crewlet.events.bodies.tasks import task_id_of


class LetterCursor(Struct, frozen=True):
    """A dead letter's position in the stream of dead letters, and the time when it was stored."""

    position: int
    at: datetime

    def covers(self, other: LetterCursor) -> bool:
        """Whether `other` is this dead letter or an earlier one.

        The time is compared too, because positions restart if the stream is recreated.
        """
        return other.position <= self.position and other.at <= self.at


class EventHead(Struct, frozen=True, omit_defaults=True):
    """What listings show of a dead letter's event. All is empty if the body is no event."""

    id: str = ""
    type: str = ""
    at: datetime | None = None
    conversation: str = ""
    task_id: str = ""


class LetterHead(Struct, frozen=True):
    """A `DeadLetter` without its body, which has `size` bytes."""

    id: str
    mailbox: Mailbox
    reason: str
    deliveries: int
    at: datetime
    message_id: str
    size: int
    event: EventHead

    @property
    def handle(self) -> str:
        """The seat whose mailbox had the message, or '' if that was no seat's mailbox."""
        return topics.handle_of(self.mailbox.topic) or ""


class Counts(Struct, frozen=True):
    """How many dead letters each seat has, with the key '' for mailboxes of no seat.

    `since` is the time of the oldest.
    """

    by_seat: Mapping[str, int] = {}
    since: datetime | None = None


@runtime_checkable
class ReadsLetters(Protocol):
    """An optional part of `CompanyBroker`, for one whose dead letters are not in memory.

    The functions of this module say what each method returns."""

    async def last_letter(self) -> LetterCursor | None: ...

    def letters_after(self, cursor: LetterCursor | None) -> AsyncIterator[DeadLetter]: ...

    async def letter_heads(self, limit: int, topic: str) -> Sequence[LetterHead]: ...

    async def count_letters(self) -> Counts: ...


async def last_letter(broker: CompanyBroker) -> LetterCursor | None:
    """Return a `LetterCursor` that covers all stored dead letters, or None if there are none."""
    if isinstance(broker, ReadsLetters):
        return await broker.last_letter()
    return next(map(cursor_of, await broker.dead_letters(1)), None)


async def letters_after(
    broker: CompanyBroker, cursor: LetterCursor | None = None
) -> AsyncGenerator[DeadLetter]:
    """Yield the dead letters after `cursor`, or all of them without one, the oldest first."""
    if isinstance(broker, ReadsLetters):
        async for letter in broker.letters_after(cursor):
            yield letter
        return
    for letter in reversed(await broker.dead_letters(sys.maxsize)):
        if cursor is None or not cursor.covers(cursor_of(letter)):
            yield letter


async def letter_heads(
    broker: CompanyBroker, limit: int = sys.maxsize, topic: str = ""
) -> Sequence[LetterHead]:
    """Return the newest `limit`, newest first. With a `topic`, only those of its mailboxes."""
    if isinstance(broker, ReadsLetters):
        return await broker.letter_heads(limit, topic)
    letters = await broker.dead_letters(sys.maxsize if topic else limit)
    wanted = [one for one in letters if topic in ("", one.mailbox.topic)]
    return [head_of(one) for one in wanted[:limit]]


async def count_letters(broker: CompanyBroker) -> Counts:
    if isinstance(broker, ReadsLetters):
        return await broker.count_letters()
    letters = await broker.dead_letters(sys.maxsize)
    by_seat = Counter(topics.handle_of(one.mailbox.topic) or "" for one in letters)
    return Counts(dict(by_seat), letters[-1].at if letters else None)


def cursor_of(letter: DeadLetter | LetterHead) -> LetterCursor:
    return LetterCursor(int(letter.id), letter.at)


def copy_id(letter: DeadLetter | LetterHead) -> str:
    """Return the message id of the copy that a replay publishes.

    It is derived from the dead letter, so a repeated replay is stored once. It differs from the
    original id, which the broker would drop as a duplicate."""
    return f"replay-{letter.id}-{letter.at.timestamp():.6f}"


def event_of(letter: DeadLetter) -> Event | None:
    """Return the event in a dead letter; None if its body is no event."""
    try:
        return decode(letter.body)
    except CorruptEvent:
        return None


def event_head(body: bytes) -> EventHead:
    try:
        event = decode(body)
    except CorruptEvent:
        return EventHead()
    conversation = conversation_identity(event)
    return EventHead(event.id, event.type, event.timestamp, conversation, task_id_of(event))


def head_of(letter: DeadLetter) -> LetterHead:
    return LetterHead(
        id=letter.id,
        mailbox=letter.mailbox,
        reason=letter.reason,
        deliveries=letter.deliveries,
        at=letter.at,
        message_id=letter.message_id,
        size=len(letter.body),
        event=event_head(letter.body),
    )
