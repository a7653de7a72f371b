"""Tells a thread at a vendor that the agent has failed, and that no answer will come.

The notice is stored before it is posted. So after a crash, a node that starts posts those that are
still pending.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import structlog
from msgspec import Struct, field
from msgspec.structs import replace

from crewlet import topics
from crewlet.broker.coordination.store import UNFINISHED
from crewlet.broker.coordination.table import FLAG, StoreTable
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, decode, types
from crewlet.events.bodies import DeadLetterStored
from crewlet.events.ids import derived_id
from crewlet.features.outbound.answer_destination import answer_destination
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.poster import Poster
from crewlet.framework.feature import Host
from crewlet.framework.retrying import BackgroundRetrier
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.turn import Nak, Turn
from crewlet.turns.ending import Ending, bare_turn
from crewlet.turns.running import waker_of
from crewlet.turns.runs.events import resumed_turn

NO_ANSWER: Final = "I could not finish this, and a part may be done. `crewlet report` says why."
"""The notice. It gives no reason, because strangers may read the thread."""


log = structlog.get_logger(__name__)


class Notice(Struct, frozen=True):
    handle: str
    destination: Destination = field(name="place")


PENDING_NOTICES: Final = StoreTable(
    replace(UNFINISHED, age_s=24 * 3600.0), "owed.{id}", Notice, erasure="no_text"
)
"""The notices that are stored and not yet posted."""

NOTIFIED_MESSAGES: Final = StoreTable(UNFINISHED, "told.{id}", FLAG, erasure="no_text")
"""The messages that have had a notice."""


class UnansweredNotices:
    """Stores and posts these notices. Each method is safe to repeat."""

    def __init__(self, host: Host, poster: Poster) -> None:
        self._host = host
        self._store = host.store
        self._poster = poster
        self._retrying = BackgroundRetrier("failure-notice", host.closers)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """At the node's start, resume posting the notices that are still pending."""
        if self._host.company().posting.seats:
            self._retrying.start(self._resume)
        yield

    async def after_turn(self, ending: Ending) -> None:
        """Post a notice if a model's turn has failed. Runs after each turn.

        A Python handler counts as a model if the turn has phases, as that of an agent framework
        does.
        """
        has_failed = ending.has_given_up or isinstance(ending.outcome, Nak)
        if has_failed and (ending.has_model or ending.state.phases):
            await self._retrying.run(partial(self._store_and_post, ending.turn, ending.events))

    def hear(self, topic: str, event: Event) -> None:
        """Post a notice for a new dead letter, in case its last turn died before `after_turn`."""
        if event.type == types.DEAD_LETTER_STORED:
            stored = event.read(DeadLetterStored)
            handle = stored.agent_role
            if self._host.company().posts_answers(handle) and self._host.has_model(handle):
                self._retrying.start(partial(self._after_dead_letter, stored))

    async def _after_dead_letter(self, stored: DeadLetterStored) -> None:
        handle = stored.agent_role
        letter = await self._host.broker.dead_letter(stored.letter_id)
        if letter is not None and stored.event_id and letter.mailbox == topics.inbox_of(handle):
            event = decode(letter.body)
            await self._store_and_post(bare_turn(handle, resumed_turn(event), [event]), (event,))

    async def _store_and_post(self, turn: Turn, events: tuple[Event, ...]) -> None:
        """Store a notice for the turn's thread and start to post it, unless it has had one."""
        handle = turn.seat.handle
        destination = await answer_destination(self._host, turn)
        # An item needs no notice: the node follows up on stalled items anyway.
        if destination is None or destination.vendor == TRACKER:
            return
        sender = self._host.company().seat(waker_of(turn, self._host.company()))
        from_agent = sender is not None and sender.is_agent
        # One id for each message that expects an answer. The last is also the key of the notice.
        ids = [
            derived_id(handle, one.id)
            for one in events
            if expects_answer(one, from_agent=from_agent)
        ]
        if not ids or await NOTIFIED_MESSAGES.get(self._store, ids[-1]):
            return
        await PENDING_NOTICES.put(self._store, ids[-1], Notice(handle, destination))
        try:
            for id in ids:
                await NOTIFIED_MESSAGES.put(self._store, id, True)
        finally:
            self._retrying.start(partial(self._post, ids[-1]))

    async def _resume(self) -> None:
        for row in await PENDING_NOTICES.readable(self._store):
            self._retrying.start(partial(self._post, row.key))

    async def _post(self, id: str) -> None:
        if (notice := await PENDING_NOTICES.get(self._store, id)) is None:
            return
        key = PENDING_NOTICES.stored_key(id)
        sent = await self._poster.post_at(notice.handle, notice.destination, NO_ANSWER, key=key)
        if sent.retry:
            raise StoreUnavailable(f"the notice waits to be posted: {sent.reason}")
        if not sent.posted:
            log.warning("failure_not_posted", seat=notice.handle, reason=sent.reason)
        await PENDING_NOTICES.delete(self._store, id)


def expects_answer(event: Event, *, from_agent: bool) -> bool:
    """Whether the event's thread expects an answer.

    An agent's message that only matches a route does not. Otherwise two failing agents could wake
    each other for ever with these notices.
    """
    if event.type != types.EXTERNAL_NOTIFICATION:  # it continues an earlier turn
        return True
    why = event.value("why", str, "")
    return why == "addressed" or (why == "route" and not from_agent)
