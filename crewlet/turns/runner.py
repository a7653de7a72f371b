"""Runs one turn, acts on its outcome and records a finished turn before its messages are acked.

The completion carries the seat's fence. If another node owns the seat by then, the store refuses it
and the runner does nothing more for the turn.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

import structlog
from msgspec import UNSET, Struct, field

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Ack, Defer, FreeDefer, FreeNak, HandlerDefer, Nak
from actors.delivery import Outcome as Settled
from actors.failpoints import reached
from actors.ports import BrokerError
from crewlet import topics
from crewlet.errors import CrewletError, StoreUnavailable, TurnStopped
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import (
    AgentTurnCompleted,
    AgentTurnStarted,
    AgentTurnStopped,
    Guard,
    end_in_words,
)
from crewlet.handlers.outcomes import TimedOut, ended_with, nak, outcome_of, raised
from crewlet.inbound.followers import joined_by_router
from crewlet.queue.decode import event_of
from crewlet.runs.events import resumed_turn
from crewlet.turn import Abandon, Answered, Misconfigured, Outcome, Suspend, Turn, Unavailable
from crewlet.turns.build import build_turn, is_scheduled, new_turn_id, timeout_of
from crewlet.turns.completion import CompletedTurn, CompletionRecorder
from crewlet.turns.context import NodeTurnContext, asker_of
from crewlet.turns.guard_events import GuardEvents
from crewlet.turns.pending import PendingTurn
from crewlet.turns.role import with_role
from crewlet.turns.running import RunningTurn, waker_of
from crewlet.turns.services import Services
from crewlet.turns.suspend import TurnSuspender

FINISHED: Final = "ack"
STOPPED: Final = "stopped"
ABANDONED: Final = "abandon"
SUSPENDED: Final = "suspend"
UNAVAILABLE: Final = "unavailable"
MISCONFIGURED: Final = "misconfigured"

CHOKES: Final = "the provider rejects only this message"
UNDECIDED: Final = "could not confirm that the ledger recorded the turn"

log = structlog.get_logger(__name__)


class Attempt(Struct, frozen=True):
    """A running turn with its input and start time. `notes` go into its completion event."""

    turn: Turn
    work: PendingTurn
    trace: Trace
    started: datetime
    context: NodeTurnContext
    notes: list[str] = field(default_factory=list)

    @property
    def handle(self) -> str:
        return self.work.seat.handle


class Stopped(Struct, frozen=True):
    """The result of a turn that an operator stopped. Handlers cannot return it."""

    by: str


class TurnResult(Struct, frozen=True):
    """How the turn's messages are settled, and the outcome name (`word`) for the event log.

    `run_id` is set if the turn continues as a long run.
    """

    settled: Settled
    word: str
    run_id: str = ""

    @property
    def stopped(self) -> bool:
        return self.word == STOPPED


class TurnRunner:
    """Runs turns."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._queue = services.queue
        self._clock = services.clock
        self._completions = CompletionRecorder(services)
        self._guard_events = GuardEvents(services)
        self._suspender = TurnSuspender(services)

    async def run(self, work: PendingTurn) -> Settled:
        turn_id = _resumed(work) or new_turn_id()
        trace = event_of(work.letters[0]).trace.child()
        try:
            attempt = self._begun(work, turn_id, trace)
            ending = await self._ended(attempt)
        except Exception as error:
            if _is_outage(error):  # includes Fenced; the messages are not at fault
                raise
            return await self._panicked(work, turn_id, trace, error)
        await self._publish_result(attempt, ending)
        return ending.settled

    async def _ended(self, attempt: Attempt) -> TurnResult:
        """Record the start of the turn, call the handler and act on its outcome."""
        turns, turn = self._services.turns, attempt.turn
        key = attempt.work.letters[0].key
        running = RunningTurn(
            turn.turn_id,
            attempt.handle,
            key,
            attempt.started,
            woken_by=waker_of(turn, self._services.company()),
        )
        turns.started(running, attempt.context)
        try:
            await self._record(types.AGENT_TURN_STARTED, attempt.trace, _started(attempt, running))
            reached("before_turn")
            outcome = await self._handled(attempt)
            reached("after_effect")
            ending = await self._end(attempt, outcome)
        except asyncio.CancelledError:
            cut = _result_of(Defer(reason="the node stopped before the turn ended"))
            self._queue.record_soon(self._completion(attempt, cut))
            raise
        finally:
            attempt.context.close()
            turns.ended(turn.turn_id, self._clock.now())
        return ending

    def _begun(self, work: PendingTurn, turn_id: str, trace: Trace) -> Attempt:
        assert work.trigger is not None, "CoalesceMessages sets the trigger"
        started = self._clock.now()
        timeout_s = timeout_of(work.letters, work.timeout_s)
        turn = build_turn(
            work.letters,
            work.trigger,
            seat=work.seat,
            company=self._services.company().name,
            trace=trace,
            turn_id=turn_id,
            deadline=started + timedelta(seconds=timeout_s),
            timeout_s=timeout_s,
        )
        services = self._services
        turn = with_role(turn, services.company(), work.seat)
        context = NodeTurnContext(
            asker_of(turn, trace), services.ask_service, services.turns, services.data
        )
        return Attempt(turn.at(context), work, trace, started, context)

    async def _handled(self, attempt: Attempt) -> Outcome | Stopped:
        """Call the handler and normalise its outcome.

        An exception is a failure of the turn, unless an operator asked the turn to stop.
        """
        handler = attempt.work.handler
        assert handler is not None, "a seat without a handler is held"
        try:
            return outcome_of(await handler(attempt.turn))
        except TurnStopped as error:
            by = self._services.turns.stopped_by(attempt.turn.turn_id)
            return Stopped(by) if by else ended_with(error)
        except Exception as error:
            log.exception("handler_raised", seat=attempt.handle, turn=attempt.turn.turn_id)
            return ended_with(error)

    # -- outcomes ----------------------------------------------------------------------

    async def _end(self, attempt: Attempt, outcome: Outcome | Stopped) -> TurnResult:
        """Do what the outcome requires and return how to settle the messages."""
        match outcome:
            case Unavailable() | Misconfigured():
                return await self._unavailable(attempt, outcome)
            case Defer():
                if attempt.work.letters[0].delivery.is_strict:
                    return TurnResult(HandlerDefer(outcome.reason, outcome.retry_after_s), "defer")
                return _result_of(outcome)
            case Stopped():
                return await self._stopped(attempt, outcome)
        await self._got_through(attempt, outcome)
        match outcome:
            case Ack():
                return _result_of(await self._complete(attempt, outcome))
            case Answered():
                ack = Ack(outcome.answer)
                return _result_of(await self._complete(attempt, ack, outcome.shown))
            case Suspend():
                return await self._suspend(attempt, outcome.run_id)
            case Abandon():
                return await self._abandon(attempt, outcome.reason)
            case TimedOut():
                return await self._timed_out(attempt, outcome)
            case Nak():
                return _result_of(outcome)
        raise AssertionError(f"{outcome} is not an outcome")

    async def _unavailable(
        self, attempt: Attempt, outcome: Unavailable | Misconfigured
    ) -> TurnResult:
        """Hold the seat and requeue the messages, unless a message caused the failure.

        The deferral lasts as long as the hold, in case the hold could not be set.
        """
        handler, outages = attempt.work.handler, self._services.outages
        assert handler is not None
        first = attempt.work.letters[0]
        word, blame = MISCONFIGURED, "provider"
        if isinstance(outcome, Unavailable):
            word, blame = UNAVAILABLE, outages.classify_failure(attempt.handle, handler, first.id)
        if blame == "message":
            await outages.provider_recovered(attempt.handle)
            return _result_of(nak(f"{CHOKES}: {outcome.reason}"))
        free = is_leased(first.delivery)
        outage = await outages.provider_failed(
            attempt.work.seat,
            handler,
            outcome,
            turn_id=attempt.turn.turn_id,
            trace=attempt.trace,
            free=free,
        )
        if blame == "unclear":  # a nak lets the seat's other messages go first
            return TurnResult((FreeNak if free else Nak)(outcome.reason), word)
        return TurnResult((FreeDefer if free else Defer)(outcome.reason, outage.wait_s), word)

    async def _got_through(self, attempt: Attempt, outcome: Outcome) -> None:
        """End the seat's outage, if any. A nak does not count as a provider success for others."""
        handler, letters = attempt.work.handler, attempt.work.letters
        await self._services.outages.provider_recovered(attempt.handle)
        if handler is not None and not isinstance(outcome, Nak):
            ids = tuple(message.id for message in letters)
            self._services.outages.turn_succeeded(attempt.handle, handler, ids)

    async def _timed_out(self, attempt: Attempt, outcome: TimedOut) -> TurnResult:
        """Nak a turn that timed out.

        A scheduled turn also records a guard breach, because no sender would notice the failure.
        """
        work, turn_id = attempt.work, attempt.turn.turn_id
        if is_scheduled(work.letters):
            await self._guard_events.breach(work, turn_id, "scheduled_timeout", outcome.reason)
        return _result_of(Nak(outcome.reason))

    async def _stopped(self, attempt: Attempt, stopped: Stopped) -> TurnResult:
        """Complete a turn that an operator stopped. Its messages are not retried."""
        ack = Ack(answer=f"{stopped.by} stopped the turn before it had an answer")
        settled = await self._complete(attempt, ack)  # an asking seat gets this answer
        if not isinstance(settled, Ack):
            return _result_of(settled)
        turn, seat = attempt.turn, attempt.work.seat
        body = AgentTurnStopped(
            turn_id=turn.turn_id,
            agent_id=seat.agent_id,
            agent_role=seat.handle,
            triggers=tuple(event.id for event in turn.events),
            stopped_by=stopped.by,
        )
        await self._record(types.AGENT_TURN_STOPPED, attempt.trace.child(), body)
        return TurnResult(Ack(), STOPPED)

    async def _complete(self, attempt: Attempt, outcome: Ack, shown: Sequence[str] = ()) -> Settled:
        """Record the triggers and the `shown` messages in the ledger, then send replies.

        Defers if the ledger write stays unknown. Raises Fenced if another node owns the seat.
        """
        finished = CompletedTurn(attempt.work, attempt.turn.turn_id, attempt.trace, outcome.answer)
        notes = await self._completions.record(finished, shown)
        if notes is None:
            return Defer(reason=UNDECIDED)
        reached("after_complete_before_ack")
        attempt.notes[:] = [*notes, *await self._completions.send(finished)]
        await self._follow(attempt)
        return outcome

    async def _suspend(self, attempt: Attempt, run_id: str) -> TurnResult:
        """Open a long run. Replies stay pending until the turn resumes after the run."""
        settled = await self._suspender.suspend(attempt.work, attempt.turn, run_id)
        if not isinstance(settled, Ack):
            return _result_of(settled)
        await self._follow(attempt)  # so that answers to the run's questions reach the seat
        return TurnResult(settled, SUSPENDED, run_id)

    async def _abandon(self, attempt: Attempt, reason: str) -> TurnResult:
        turn_id = attempt.turn.turn_id
        if not await self._give_up(attempt.work, turn_id, attempt.trace, "abandoned", reason):
            return _result_of(Defer(reason=UNDECIDED))
        attempt.notes.append(reason)
        return TurnResult(Ack(), ABANDONED)

    async def _panicked(
        self, work: PendingTurn, turn_id: str, trace: Trace, error: Exception
    ) -> Settled:
        """Abandon a turn after an error in the runner itself, not in the handler.

        The effects so far are unknown and the error would recur, so the messages are not retried.
        """
        log.exception("turn_runner_failed", seat=work.seat.handle, turn=turn_id)
        reason = f"internal error in the turn runner: {raised(error).reason}"
        done = await self._give_up(work, turn_id, trace, "panic", reason)
        return Ack() if done else Defer(reason=UNDECIDED)

    async def _give_up(
        self, work: PendingTurn, turn_id: str, trace: Trace, guard: Guard, reason: str
    ) -> bool:
        """Record the triggers as handled, notify asking seats and log the reason as events."""
        finished = CompletedTurn(work, turn_id, trace, f"given up: {reason}")
        if await self._completions.record(finished) is None:
            return False
        await self._completions.send(finished)
        await self._guard_events.announce(work, turn_id, guard, reason)
        return True

    async def _follow(self, attempt: Attempt) -> None:
        """Add the seat to the conversation's followers. A failure may cost a later notification."""
        turn, handle, now = attempt.turn, attempt.handle, self._clock.now()
        if joined_by_router(turn.events, now):
            return
        identity = turn.conversation.conversation_identity
        try:
            await self._services.followers.joined(identity, [handle], at=now)
        except StoreUnavailable as error:
            log.warning("follower_not_recorded", seat=handle, error=str(error))

    # -- events ------------------------------------------------------------------------

    def _completion(self, attempt: Attempt, ending: TurnResult) -> Event:
        now, seat, turn = self._clock.now(), attempt.work.seat, attempt.turn
        outcome = ending.settled
        reason = _noted(attempt) if isinstance(outcome, Ack) else outcome.reason
        body = AgentTurnCompleted(
            turn_id=turn.turn_id,
            agent_id=seat.agent_id,
            agent_role=seat.handle,
            triggers=tuple(event.id for event in turn.events),
            conversation_key=turn.conversation.conversation_identity,
            outcome=ending.word,
            answer=outcome.answer if isinstance(outcome, Ack) else None,
            reason=reason,
            failed=isinstance(outcome, Nak) or ending.word == ABANDONED,
            suspended=ending.run_id or None,
            stopped=ending.stopped,
            duration_s=(now - attempt.started).total_seconds(),
            work_item=turn.work_item or UNSET,
            summary=end_in_words(seat.handle, ending.word, reason),
        )
        return Event.new(types.AGENT_TURN_COMPLETED, at=now, trace=attempt.trace.child(), body=body)

    async def _publish_result(self, attempt: Attempt, ending: TurnResult) -> None:
        """Publish the completion event and the reflection message concurrently."""
        completion = self._completion(attempt, ending)
        self._services.turns.record_outcome(attempt.handle, ending.settled)
        publishes = [self._queue.record(completion)]
        if ending.word == FINISHED and isinstance(ending.settled, Ack):
            publishes.append(self._reflect(attempt, ending.settled))
        try:
            await asyncio.gather(*publishes)
        except asyncio.CancelledError:
            self._queue.record_soon(completion)  # same id, so it is stored once
            raise

    async def _reflect(self, attempt: Attempt, outcome: Ack) -> None:
        """Send a finished turn to the seat's reflect mailbox."""
        turn, now = attempt.turn, self._clock.now()
        body = {"turn": turn, "answer": outcome.answer}
        event = Event.new(types.TURN_COMPLETED, at=now, trace=attempt.trace.child(), body=body)
        try:
            await self._queue.publish(topics.reflect(attempt.handle), event, within_s=10.0)
        except (BrokerError, CrewletError) as error:
            log.error("turn_not_reflected", turn=turn.turn_id, error=str(error))

    async def _record(self, event_type: str, trace: Trace, body: Struct) -> None:
        at = self._clock.now()
        await self._queue.record(Event.new(event_type, at=at, trace=trace, body=body))


def _is_outage(error: Exception) -> bool:
    """Whether the error comes from a peer: the broker, the store or a seat's actor."""
    if isinstance(error, CrewletError):
        return error.blame == "peer"
    return isinstance(error, BrokerError | TimeoutError)


def _resumed(work: PendingTurn) -> str:
    """The id of the suspended turn that these messages resume; empty for a new turn."""
    return next(filter(None, (resumed_turn(event_of(message)) for message in work.letters)), "")


def _noted(attempt: Attempt) -> str:
    return "; ".join(dict.fromkeys(note for note in attempt.notes if note))


def _result_of(settled: Settled) -> TurnResult:
    """A result whose outcome name is the lower-case class name."""
    return TurnResult(settled, type(settled).__name__.lower())


def _started(attempt: Attempt, running: RunningTurn) -> AgentTurnStarted:
    turn, seat = attempt.turn, attempt.work.seat
    return AgentTurnStarted(
        turn_id=turn.turn_id,
        agent_id=seat.agent_id,
        agent_role=seat.handle,
        triggers=tuple(event.id for event in turn.events),
        conversation_key=turn.conversation.conversation_identity,
        attempt=turn.attempt,
        woken_by=running.woken_by,
        woken_as=turn.events[-1].event_type,
        work_item=turn.work_item or UNSET,
        work_item_basis=turn.work_item_basis or UNSET,
        resumed=turn.turn_id == _resumed(attempt.work),
    )
