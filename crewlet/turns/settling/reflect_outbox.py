"""Hands each finished turn to its seat's reflection, at least once, also across a crash.

A reflection looks back on a turn, for example to draw a lesson. It gets each turn as an event in
the seat's `reflect` mailbox. The event is made only if that mailbox has a reader. It is stored
before the turn is recorded as finished, and is published and deleted afterwards.

If the node dies in between, the turn's messages come again, and their row in the ledger names the
stored event. If the node had lost the seat, no row names it, so a sweep erases it unsent.
"""

import asyncio
from collections.abc import Container
from contextlib import suppress
from datetime import datetime
from typing import Final

import structlog
from msgspec import Struct

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Ack, Defer, FreeDefer, Nak, ReceivedMessage
from actors.fleet.lease import SeatLease
from actors.ports import BrokerError, NotLive
from actors.retry import level_of, retry_until_answered
from crewlet import topics
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Codec, StoreTable
from crewlet.broker.queue import Publisher
from crewlet.errors import CrewletError, PublishUnknown, StoreUnavailable
from crewlet.events import Event, decode, encode
from crewlet.events.bodies import TurnCompleted
from crewlet.events.envelope import MAX_EVENT_BYTES
from crewlet.events.ids import derived_id
from crewlet.events.phases import Spend
from crewlet.turns.attempt import ABANDONED, FINISHED, Attempt, Settlement, Stopped, settlement_of
from crewlet.turns.contract.turn import Abandon, Answered, Outcome
from crewlet.turns.ledger.store import LedgerRow
from crewlet.turns.services import Services
from crewlet.turns.settling.completion import LEDGER_RETRY_S, LEDGER_TRIES

UNSENT: Final = Bucket("unsent", log=OWNERSHIP)

EVENTS: Final = StoreTable(
    UNSENT, "{handle}.{event}", Codec(encode, decode), until="it is published", erasure="delete"
)
"""The `turn_completed` events that are not published yet."""

_TOMBSTONES: Final = EVENTS.aged(24 * 3600.0)
"""The same table, for deleting: the marker of a deleted row then expires after a day."""

PUBLISH_TIMEOUT_S: Final = 10.0
RETRY_S: Final = 1.0

NOT_KEPT: Final = "could not store the finished turn for its reflection"
NOT_SENT: Final = "could not publish the finished turn for its reflection"

log = structlog.get_logger(__name__)


class _Message(Struct, frozen=True):
    id: str


class _Turn(Struct, frozen=True):
    events: tuple[_Message, ...] = ()


class ReflectOutbox:
    """Stores and publishes the events of finished turns.

    Call `keep` before a turn is settled, and `send` afterwards. Call `resend` if a message of a
    finished turn is delivered again.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._queue = services.queue
        self._store = services.store

    async def keep(self, attempt: Attempt, outcome: Outcome | Stopped) -> Settlement | None:
        """Store the event of a turn that the ledger is about to record.

        Returns a deferral if the store does not answer: the turn must not complete then."""
        store = self._store
        if store is None or not isinstance(outcome, Ack | Answered | Abandon):
            return None
        if not await self._has_reader(attempt.handle):
            return None
        if isinstance(outcome, Abandon):
            event = self._event(attempt, ABANDONED, None)
        else:
            event = self._event(attempt, FINISHED, outcome.answer)
        if len(encode(event)) > MAX_EVENT_BYTES:
            return None  # `send` logs it
        try:
            await retry_until_answered(
                lambda: EVENTS.put(store, _key(attempt.handle, event.id), event, check=False),
                StoreUnavailable,
                tries=LEDGER_TRIES,
                pause_s=LEDGER_RETRY_S,
            )
        except StoreUnavailable as error:
            log.log(
                level_of(error), "reflection_not_kept", turn=attempt.turn.turn_id, error=str(error)
            )
            return settlement_of(Defer(NOT_KEPT))
        return None

    async def send(
        self, attempt: Attempt, settlement: Settlement, completion: Event
    ) -> Defer | None:
        """Record the `completion` and, for a finished turn with a reader, publish its event.

        Returns a deferral if the turn's messages must come again, for `resend`."""
        handle = attempt.handle
        if not (self._is_finished(attempt, settlement) and await self._has_reader(handle)):
            await self._queue.record(completion)
            return None
        settled = settlement.settled
        answer = settled.answer if isinstance(settled, Ack) else None
        event = self._event(attempt, settlement.outcome_name, answer)
        publishing = _publish(self._store, self._queue, handle, event)
        _, is_decided = await asyncio.gather(self._queue.record(completion), publishing)
        if is_decided or self._store is None or not isinstance(settled, Ack):
            return None
        return _later(attempt.work.messages[0])

    async def resend(self, handle: str, message: ReceivedMessage, row: LedgerRow) -> Defer | None:
        """Publish the stored event of the turn in this ledger row, if it is still unsent.

        Returns a deferral if that fails.
        """
        if self._store is not None and await self._has_reader(handle):
            try:
                await send_unsent(self._store, self._queue, handle, row)
            except StoreUnavailable:
                return _later(message)
        return None

    async def _has_reader(self, handle: str) -> bool:
        """Whether the seat's own reflection or another group reads the seat's finished turns."""
        if self._services.reflects(handle):
            return True
        return not await self._queue.is_only_mailbox(topics.reflect_of(handle))

    def _is_finished(self, attempt: Attempt, settlement: Settlement) -> bool:
        """Whether the turn has finished, was abandoned, or was ended for good by a guard."""
        if not isinstance(settled := settlement.settled, Nak):
            return isinstance(settled, Ack) and settlement.outcome_name in (FINISHED, ABANDONED)
        # A failed turn writes no ledger row, so nothing has checked that the seat is still ours.
        lease = attempt.work.partition.lease
        if isinstance(lease, SeatLease) and not lease.may_settle(self._services.clock.monotonic()):
            return False
        return attempt.context.state.guard is not None and not settled.retry

    def _event(self, attempt: Attempt, outcome: str, answer: str | None) -> Event:
        services = self._services
        state = attempt.context.state
        body = TurnCompleted(
            turn=attempt.turn,
            answer=answer,
            outcome=outcome,
            guard=state.guard or "",
            tools=() if state.session is None else state.session.tool_names,
            spend=state.spend() or Spend(),
        )
        id = _event_id(attempt.turn.turn_id, services.node_id, attempt.work.messages[0].id)
        trace = attempt.trace.child()
        return Event.new(body.TYPE, id=id, at=services.clock.now(), trace=trace, body=body)


async def send_unsent(store: Store, queue: Publisher, handle: str, row: LedgerRow) -> None:
    """Publish the stored event of the turn in this ledger row, if any. Raises StoreUnavailable."""
    key = _key(handle, _event_id(row.turn_id, row.node, row.event_id))
    event = await EVENTS.get(store, key)
    if event is not None and not await _publish(store, queue, handle, event):
        raise StoreUnavailable(NOT_SENT)


async def erase_unsent(store: Store, open_ids: Container[str], before: datetime) -> None:
    """Erase the events from before `before` whose messages will not come again.

    `open_ids` has the ids of the messages that may still be delivered. Raises StoreUnavailable.
    """
    for row in await EVENTS.readable(store):
        event = row.value
        is_open = any(one.id in open_ids for one in event.value("turn", _Turn, _Turn()).events)
        if event.timestamp < before and not is_open:
            await EVENTS.discard(store, row.key, row.revision)


async def _publish(store: Store | None, queue: Publisher, handle: str, event: Event) -> bool:
    """Publish the event and delete its row. Return False if the caller should try again later.

    After a permanent error, the event is logged and dropped, and the result is True.
    """
    try:
        await queue.publish(topics.reflect(handle), event, within_s=PUBLISH_TIMEOUT_S)
    except (PublishUnknown, NotLive) as error:
        log.log(level_of(error), "reflection_not_sent", seat=handle, id=event.id, error=str(error))
        return False
    except (BrokerError, CrewletError) as error:
        log.error("turn_not_reflected", seat=handle, id=event.id, error=str(error))
    if store is not None:
        with suppress(StoreUnavailable):  # a sweep erases the row
            await _TOMBSTONES.delete(store, _key(handle, event.id))
    return True


def _event_id(turn_id: str, node: str, trigger: str) -> str:
    """Derive the id of a finished turn's event.

    The turn's id is not enough: a resumed or adopted turn keeps the id of an earlier one.
    """
    return derived_id(TurnCompleted.TYPE, turn_id, node, trigger)


def _key(handle: str, event_id: str) -> str:
    return f"{handle}.{event_id}"


def _later(message: ReceivedMessage) -> Defer:
    return (FreeDefer if is_leased(message.delivery) else Defer)(NOT_SENT, RETRY_S)
