"""Finds the chat messages that may object to a branch, and that its agent has not yet read.

They wait in the seat's mailbox. A message stays there until its turn has ended, and that turn
records it in the branch's row (turn/start.py). So the row and the mailbox together have every
message.
"""

from __future__ import annotations

from contextlib import aclosing, suppress
from typing import Final

from msgspec import Struct

from crewlet import topics
from crewlet.broker.peeking import waiting_in
from crewlet.broker.queue.decode import conversation_identity
from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.thread import second_of
from crewlet.features.landing.checks.machine.yes import Remark
from crewlet.features.landing.checks.marks.messages import marks_in
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER

MAX_READ: Final = 1000
"""The most messages that are read of one mailbox. Each costs a request to the broker."""


class Mail(Struct, frozen=True):
    """The messages that wait for a seat, the oldest first. With `is_cut` there are more."""

    events: list[Event]
    is_cut: bool

    def of(self, conversation: str) -> list[Event]:
        return [one for one in self.events if conversation_identity(one) == conversation]


async def mail_of(host: Host, seat: str) -> Mail:
    """Read the seat's waiting messages without taking them. Raises BrokerError."""
    events = []
    count = 0
    async with aclosing(waiting_in(host.broker, topics.inbox_of(seat), MAX_READ + 1)) as mail:
        async for message in mail:
            count += 1
            with suppress(CorruptEvent):
                events.append(decode(message.body))
    return Mail(events, count > MAX_READ)


async def in_mailbox(host: Host, row: Landing) -> list[Remark]:
    """Return the possible objections that wait in the mailbox, from the branch's chat.

    Comments on an item are not included, because they are read from the tracker.
    """
    if not row.chat or row.chat.startswith(f"{TRACKER}:"):
        return []
    events = (await mail_of(host, row.seat)).of(row.chat)
    return [
        Remark(by=one.by, position=0, at=second_of(one.at), read_at=one.at, event_id=one.event_id)
        for event in events
        for one in marks_in(event, row.seat, host.company())
        if one.effect in ("words", "no") and one.at > row.asked_at
    ]
