"""Reads which messages still wait in the inbox of a seat that was asked a question.

A question that only waits for a busy colleague is not lost, and should not expire.
"""

from collections.abc import Iterable
from contextlib import suppress

from msgspec import Struct

from actors.delivery import MAX_BATCH
from actors.ports import BrokerError
from crewlet import topics
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import decode
from crewlet.framework.feature import Host
from crewlet.turns.runs.events import triggers_of


class Backlog(Struct, frozen=True):
    """The ids of a mailbox's messages, and of the messages whose turns they resume.

    `is_partial` says that the mailbox could not be read whole, so it may have any message.
    """

    ids: frozenset[str] = frozenset()
    is_partial: bool = False

    def may_have(self, ids: Iterable[str]) -> bool:
        return self.is_partial or not self.ids.isdisjoint(ids)


async def backlog_of(host: Host, handle: str) -> Backlog:
    """Return what waits in the seat's inbox.

    A paused seat's backlog counts as empty, so that its questions can expire: a pause may never
    end.
    """
    try:
        if await host.is_paused(handle):
            return Backlog()
        mailbox = topics.inbox_of(handle)
        states = [one for one in await host.broker.list(mailbox.topic) if one.mailbox == mailbox]
        oldest = await host.broker.peek(mailbox, MAX_BATCH)
    except BrokerError, StoreUnavailable:
        return Backlog(is_partial=True)
    events = []
    for message in oldest:
        with suppress(CorruptEvent):
            events.append(decode(message.body))
    message_count = sum(one.waiting + one.in_flight for one in states)
    return Backlog(frozenset(triggers_of(events)), is_partial=len(oldest) < message_count)
