"""The checks that a seat's messages pass before they get a turn. `pipeline` sets their order.

A stage may take out messages that need no turn: duplicates, those that are already done, and
answers to a question. It may defer the rest, as while the seat is held, or merge them into the
turn's one input (its trigger). A stage returns None to pass the messages on.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import structlog
from msgspec import Struct

from actors.delivery import Defer, Nak, ReceivedMessage
from actors.ports import BrokerError, Clock
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.queue import Publisher
from crewlet.broker.queue.decode import alone, event_of
from crewlet.company import Company
from crewlet.errors import CorruptEvent, CrewletError, StoreUnavailable
from crewlet.events import Event, types
from crewlet.events.bodies import NotificationsCoalesced
from crewlet.events.ids import derived_id
from crewlet.inbound.acts import act_of
from crewlet.turns.guard_events import trigger_skipped
from crewlet.turns.hooks import Outbox
from crewlet.turns.ledger.store import Ledger, LedgerRow, message_key, resumed_key
from crewlet.turns.messages.coalesce import Trigger, coalesce
from crewlet.turns.messages.constituent import lenient_constituent_of
from crewlet.turns.pending import HoldControl, PendingTurn
from crewlet.turns.runs.events import woken_task
from crewlet.turns.runs.runs import Runs
from crewlet.turns.settling.reflect_outbox import ReflectOutbox

LEASE_UNCONFIRMED: Final = "the node could not confirm its session before the turn began"

LEASE_RETRY_S: Final = 1.0

RESERVED_DELIVERIES: Final = 5
"""With this many deliveries left, a message is no longer offered to a run, and gets a turn."""

ANSWER_RETRY_S: Final = 1.0

ANSWER_NOT_RECORDED: Final = "the answer to a run could not be recorded"

SPLIT_FAILED: Final = "the messages could neither be merged nor split"

NO_HANDLER: Final = "no handler"
"""The hold on a seat without a handler. Its messages wait in order and use no deliveries."""

HELD_RETRY_S: Final = 1.0
"""How long a held seat's messages are deferred. The named hold keeps them waiting after that."""

Reason = Callable[[PendingTurn], Awaitable[str]]
"""Returns the name of a hold that the seat needs, or an empty string."""

ALREADY_WORKED: Final = "a finished turn has worked this trigger"

ANSWERED_IN_THREAD: Final = "a later turn answered this message in its thread"

log = structlog.get_logger(__name__)


class CheckSeatLease:
    """Defers the messages unless this node is sure that it still owns the seat.

    The result holds only for the moment, so check again after any wait.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    async def __call__(self, work: PendingTurn) -> Defer | None:
        lease = work.partition.lease
        if lease is None or lease.may_start(self._clock.monotonic()):
            return None
        return Defer(LEASE_UNCONFIRMED, retry_after_s=LEASE_RETRY_S)


class OfferRunAnswers:
    """Offers messages to runs that wait for an answer. Does no I/O if no run waits."""

    def __init__(self, runs: Runs, company: Callable[[], Company] | None = None) -> None:
        self._runs = runs
        self._company = company

    async def __call__(self, work: PendingTurn) -> Defer | None:
        try:
            accepted = await self._accepted_by_run(work)
        except StoreUnavailable as error:  # defer, so that the answer stays ahead of later messages
            log.log(level_of(error), "answer_not_recorded", seat=work.seat.handle, error=str(error))
            return Defer(ANSWER_NOT_RECORDED, retry_after_s=ANSWER_RETRY_S)
        if accepted is not None:
            work.finish([accepted.id])
        # An active run may hold the seat. The remaining messages then wait.
        held = await self._runs.holding(work) if work.messages else ""
        return Defer(f"held: {held}", retry_after_s=ANSWER_RETRY_S) if held else None

    async def _accepted_by_run(self, work: PendingTurn) -> ReceivedMessage | None:
        """The message that a run accepted, if any."""
        for message in work.messages:
            event = event_of(message)
            run = self._runs.asked(work.seat.handle, event, partial(self._writer, event))
            if run is None or _is_near_delivery_limit(message):
                continue
            if await self._runs.offer(run, event):
                return message
        return None

    def _writer(self, event: Event) -> str:
        """The human seat that wrote this message from its verified account, or ''."""
        act = None if self._company is None else act_of(event, self._company())
        return act.person if act is not None and act.said else ""


def _is_near_delivery_limit(message: ReceivedMessage) -> bool:
    """Whether the message has so few deliveries left that it must become a turn.

    A first delivery is never near the limit, however few attempts the seat allows.
    """
    # A first delivery has `limit - 1` deliveries left, so the reserve must be smaller than that.
    reserve = min(RESERVED_DELIVERIES, message.delivery.limit - 2)
    return message.headroom is not None and message.headroom <= reserve


class CoalesceMessages:
    """Merges the remaining messages into the turn's trigger."""

    def __init__(self, queue: Publisher, clock: Clock) -> None:
        self._queue = queue
        self._clock = clock

    async def __call__(self, work: PendingTurn) -> Nak | None:
        events = [event_of(message) for message in work.messages]
        if not events:
            return None
        try:
            work.trigger = coalesce(events)
        except CorruptEvent as fault:
            return await self._split(work, str(fault))
        if len(events) > 1:
            await self._record(work, work.trigger)
        return None

    async def _split(self, work: PendingTurn, fault: str) -> Nak | None:
        """Split messages that cannot be merged. Only the first stays for this turn.

        The others are published again, to be handled singly. That happens before the turn, so that
        a failed publish cannot make a completed turn run again. The copies keep their event ids, so
        the ledger also recognises a redelivered original.
        """
        handle = work.seat.handle
        (_, *tail) = work.messages
        log.warning("partition_not_mergeable", seat=handle, key=work.partition.key, error=fault)
        for message in tail:
            try:
                await self._requeue(handle, message)
            except (BrokerError, CrewletError) as error:
                return Nak(f"{SPLIT_FAILED}: {fault}; {error}"[:500])
        work.finish([message.id for message in tail])
        work.trigger = coalesce([event_of(work.messages[0])])
        return None

    async def _requeue(self, handle: str, message: ReceivedMessage) -> None:
        """Republish with a derived message id, so that a repeated split stores the copy once."""
        event = event_of(message)
        again = derived_id(event.id, handle, "apart")
        await self._queue.publish(topics.inbox(handle), alone(event), message_id=again)

    async def _record(self, work: PendingTurn, trigger: Trigger) -> None:
        ids = tuple(one.id for one in trigger.constituents)
        body = NotificationsCoalesced(
            agent_id=work.seat.agent_id,
            agent_role=work.seat.handle,
            partition_key=work.partition.key,
            triggers=ids,
            count=len(ids),
        )
        event = Event.new(
            types.NOTIFICATIONS_COALESCED,
            id=derived_id(work.seat.handle, "coalesced", *ids),
            at=self._clock.now(),
            trace=trigger.trace.child(),
            body=body,
        )
        await self._queue.record(event)


async def drop_duplicates(work: PendingTurn) -> None:
    """Keep only the first message of each id."""
    first: dict[str, ReceivedMessage] = {}
    for message in work.messages:
        first.setdefault(message.id, message)
    work.messages = tuple(first.values())


class CheckHolds:
    """Sets the first hold that one of the `reasons` asks for, and defers."""

    def __init__(self, holds: HoldControl, *reasons: Reason) -> None:
        self._holds = holds
        self._reasons = reasons

    async def __call__(self, work: PendingTurn) -> Defer | None:
        for reason in self._reasons:
            if name := await reason(work):
                await self._holds.hold(work.seat.handle, name)
                return Defer(f"held: {name}", retry_after_s=HELD_RETRY_S)
        return None


async def missing_handler(work: PendingTurn) -> str:
    """Hold a seat that has no handler. The revision that adds a handler lifts the hold."""
    return NO_HANDLER if work.handler is None else ""


class SkipCompleted:
    """Skips the messages that the ledger lists as completed. If it is unreadable, none is skipped.

    The completed turn's node may have died before it sent the turn's replies and its request for a
    reflection, so those are sent again. A message counts as completed under its own id, or if a
    turn was shown it as part of its thread (`source_key`).
    """

    def __init__(
        self,
        ledger: Ledger,
        queue: Publisher,
        clock: Clock,
        outboxes: Sequence[Outbox] = (),
        reflections: ReflectOutbox | None = None,
    ) -> None:
        self._ledger = ledger
        self._queue = queue
        self._clock = clock
        self._outboxes = outboxes
        self._reflections = reflections

    async def __call__(self, work: PendingTurn) -> Defer | None:
        # The ledger id of each message's source message, such as a chat post, by the message's id.
        source_keys = {one.id: key for one in work.messages if (key := source_key(event_of(one)))}
        ids = [*(one.id for one in work.messages), *source_keys.values()]
        # If a message resumes a waiting task and its turn ends that task, the ledger gets no row
        # for the message, but only one for the task's result.
        result_keys = {
            m.id: resumed_key(task) for m in work.messages if (task := woken_task(event_of(m)))
        }
        ids += result_keys.values()
        fence = work.partition.fence
        rows = await self._ledger.worked(work.seat.handle, list(dict.fromkeys(ids)), fence)
        worked: list[str] = []
        for message in work.messages:
            row = rows.get(message.id) or rows.get(result_keys.get(message.id, ""))
            reason = ALREADY_WORKED
            if row is None:
                row = rows.get(source_keys.get(message.id, ""))
                reason = ANSWERED_IN_THREAD
            if row is None:
                continue
            if self._reflections is not None and (
                deferral := await self._reflections.resend(work.seat.handle, message, row)
            ):
                return deferral
            if not row.turn_id and row.result is not None:  # it has ended without a turn
                reason = row.result.reason
            worked.append(message.id)
            await self._record_skip(work.seat.handle, message, row, reason)
            for outbox in self._outboxes:
                await outbox.send(work.seat.handle, [message])
        work.finish(worked)
        return None

    async def _record_skip(
        self, handle: str, message: ReceivedMessage, row: LedgerRow, reason: str
    ) -> None:
        skip = trigger_skipped(
            event_of(message),
            handle,
            reason=reason,
            turn_id=row.turn_id,
            completed_at=row.completed_at,
            at=self._clock.now(),
        )
        await self._queue.record(skip)


class _Occurrence(Struct):
    """The one field of a notification that the ledger needs. It decodes faster than all."""

    occurrence: str = ""


def source_key(event: Event) -> str:
    """The ledger id of the source message behind an event; empty if it has none."""
    if event.type == types.EXTERNAL_NOTIFICATION and (
        found := event.value("notification", _Occurrence, None)
    ):
        return message_key(found.occurrence)
    if event.type != types.EXTERNAL_NOTIFICATION and "occurrence" not in event.body:
        return ""  # common case: a task, whose whole body need not be decoded
    return message_key(lenient_constituent_of(event).message)
