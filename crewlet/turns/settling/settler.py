"""Acts on what a handler returned: completes, retries, suspends or gives up its turn.

A finished turn is recorded before its messages are acked, so that a crash cannot run it twice. If
another node owns the seat by then, the store refuses that write, and nothing more is done for the
turn.
"""

from collections.abc import Sequence
from typing import Final

import structlog

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Ack, Defer, FreeDefer, FreeNak, HandlerDefer, Nak
from actors.delivery import Outcome as Settled
from actors.failpoints import reached
from crewlet.broker.queue.decode import event_of
from crewlet.common.task_status import in_words
from crewlet.common.wording import with_work
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events import Trace, types
from crewlet.events.bodies import (
    Guard,
)
from crewlet.inbound.followers import joined_by_router
from crewlet.turns import turn_events
from crewlet.turns.attempt import (
    ABANDONED,
    FINISHED,
    MISCONFIGURED,
    OVER_BUDGET,
    STOPPED,
    SUSPENDED,
    UNAVAILABLE,
    Attempt,
    Settlement,
    Stopped,
    settlement_of,
)
from crewlet.turns.build import is_scheduled
from crewlet.turns.contract.attempt_state import AttemptState
from crewlet.turns.contract.branch import with_subject
from crewlet.turns.contract.outcomes import (
    Interrupted,
    OverBudget,
    PostDelayed,
    TimedOut,
    Unusable,
    nak,
    raised,
)
from crewlet.turns.contract.turn import (
    Abandon,
    Answered,
    Misconfigured,
    Outcome,
    Suspend,
    Unavailable,
)
from crewlet.turns.durable.rows import read_steps
from crewlet.turns.durable.undo import to_undo
from crewlet.turns.durable.waits import Waits
from crewlet.turns.ending import Ending, bare_turn
from crewlet.turns.guard_events import GuardEvents
from crewlet.turns.hooks import CompletedTurn
from crewlet.turns.inquiries.of_turn import TurnInquiries
from crewlet.turns.ledger.store import Result
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.state_machine import RunTaken
from crewlet.turns.services import Services
from crewlet.turns.settling.completion import CompletionRecorder
from crewlet.turns.settling.suspend import TurnSuspender

MESSAGE_REJECTED: Final = "the provider rejects only this message"
LEDGER_UNCONFIRMED: Final = "could not confirm that the ledger recorded the turn"

log = structlog.get_logger(__name__)


def reply_text(company: Company, asker: str, answer: str, work: str) -> str:
    """Return the reply to the question of the seat `asker`.

    `work` is the node's line about what the turn pushed. It is added only for an asker whose
    handler is a model or a program, because a user's own code may parse the answer.
    """
    seat = company.seat(asker)
    handler = seat and company.handler_of(seat)
    work = with_subject(work)
    return with_work(answer, work) if handler and (handler.agent or handler.program) else answer


def _is_final(work: PendingTurn, failure: Nak) -> bool:
    """Whether all messages of the turn become dead letters."""
    if isinstance(failure, FreeNak):
        return False
    return not failure.retry or all(message.headroom == 0 for message in work.messages)


class TurnSettler:
    """Turns a handler's outcome into a `Settlement`: whether its messages are acked or return.

    A FreeDefer or FreeNak returns them without using up one of their deliveries.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._clock = services.clock
        self._completions = CompletionRecorder(services)
        self._guard_events = GuardEvents(services)
        self._suspender = TurnSuspender(services)

    async def settle(self, attempt: Attempt, outcome: Outcome | Stopped) -> Settlement:
        """Do what the outcome requires and return how to settle the messages."""
        settlement = await self._settle(attempt, outcome)
        if isinstance(settled := settlement.settled, Nak) and _is_final(attempt.work, settled):
            await self._run_end_hooks(attempt, settled)
        return settlement

    async def _settle(self, attempt: Attempt, outcome: Outcome | Stopped) -> Settlement:
        match outcome:
            case OverBudget():
                return await self._over_budget(attempt, outcome)
            case Unavailable() | Misconfigured():
                return await self._unavailable(attempt, outcome)
            case Interrupted():
                defer = FreeDefer if is_leased(attempt.work.messages[0].delivery) else Defer
                return Settlement(defer(outcome.reason, outcome.retry_after_s), "defer")
            case Defer():
                if attempt.work.messages[0].delivery.is_strict:
                    return Settlement(HandlerDefer(outcome.reason, outcome.retry_after_s), "defer")
                return settlement_of(outcome)
            case Stopped():
                return await self._complete_stopped(attempt, outcome)
        await self._note_provider_reached(attempt, outcome)
        match outcome:
            case Ack():
                return settlement_of(await self._complete(attempt, outcome))
            case Answered():
                ack = Ack(outcome.answer)
                return settlement_of(await self._complete(attempt, ack, outcome.shown))
            case Suspend():
                return await self._suspend(attempt, outcome)
            case Abandon():
                await self._run_end_hooks(attempt, outcome)
                return await self._abandon(attempt, outcome.reason)
            case TimedOut():
                return await self._timed_out(attempt, outcome)
            case Nak():
                if guard := attempt.context.state.guard:
                    turn_id = attempt.turn.turn_id
                    await self._guard_events.breach(attempt.work, turn_id, guard, outcome.reason)
                return settlement_of(outcome)
        raise AssertionError(f"{outcome} is not an outcome")

    async def _run_end_hooks(
        self, attempt: Attempt, outcome: Ack | Abandon | Nak | Suspend, *, goes_on: bool = False
    ) -> None:
        """Run the hooks for the end of a turn. `goes_on` says that a later turn continues it."""
        ending = Ending(
            turn=attempt.turn,
            events=tuple(map(event_of, attempt.work.messages)),
            outcome=outcome,
            state=attempt.context.state,
            has_model=attempt.work.has_model,
            goes_on=goes_on,
        )
        await self._run_hooks(ending)

    async def _run_hooks(self, ending: Ending) -> None:
        for hook in self._services.hooks.ended:
            try:
                await hook(ending)
            except Exception:  # the handler has ended, so a hook cannot change its outcome
                log.exception("ended_hook_failed", turn=ending.turn.turn_id)

    async def _over_budget(self, attempt: Attempt, outcome: OverBudget) -> Settlement:
        """Hold the seat and requeue the messages. The hold outlasts the short deferral."""
        handler = attempt.work.handler
        assert handler is not None
        await self._services.outages.over_budget(attempt.handle, handler, outcome)
        defer = FreeDefer if is_leased(attempt.work.messages[0].delivery) else Defer
        return Settlement(defer(outcome.reason, 1.0), OVER_BUDGET)

    async def _unavailable(
        self, attempt: Attempt, outcome: Unavailable | Misconfigured
    ) -> Settlement:
        """Hold the seat and requeue the messages, unless a message caused the failure.

        The deferral lasts as long as the hold, in case the hold could not be set. `blame` says what
        has caused the failure: the `provider`, the `message`, or that this is still `unclear`.
        """
        handler = attempt.work.handler
        outages = self._services.outages
        assert handler is not None
        first = attempt.work.messages[0]
        outcome_name = MISCONFIGURED
        blame = "provider"
        if isinstance(outcome, PostDelayed):
            outcome_name = UNAVAILABLE
        elif isinstance(outcome, Unavailable):
            outcome_name = UNAVAILABLE
            blame = outages.classify_failure(attempt.handle, handler, first.id)
        if blame == "message":
            await outages.provider_recovered(attempt.handle)
            return settlement_of(nak(f"{MESSAGE_REJECTED}: {outcome.reason}"))
        free = is_leased(first.delivery)  # only a leased mailbox can return a message for free
        outage = await outages.provider_failed(
            attempt.work.seat,
            handler,
            outcome,
            turn_id=attempt.turn.turn_id,
            trace=attempt.trace,
            free=free,
        )
        if blame == "unclear":  # a nak lets the seat's other messages go first
            return Settlement((FreeNak if free else Nak)(outcome.reason), outcome_name)
        return Settlement(
            (FreeDefer if free else Defer)(outcome.reason, outage.wait_s), outcome_name
        )

    async def _note_provider_reached(self, attempt: Attempt, outcome: Outcome) -> None:
        """End the seat's outage, if any, because the turn reached its provider.

        Unless the outcome is a nak, also note that the provider works. If another seat's message
        keeps failing there, that message is then blamed, and not the provider.
        """
        handler = attempt.work.handler
        messages = attempt.work.messages
        await self._services.outages.provider_recovered(attempt.handle)
        if handler is not None and not isinstance(outcome, Nak):
            ids = tuple(message.id for message in messages)
            self._services.outages.turn_succeeded(attempt.handle, handler, ids)

    async def _timed_out(self, attempt: Attempt, outcome: TimedOut) -> Settlement:
        """Nak a turn that timed out.

        A scheduled turn also records a guard breach, because no sender would notice the failure.
        """
        work = attempt.work
        turn_id = attempt.turn.turn_id
        if is_scheduled(work.messages):
            await self._guard_events.breach(work, turn_id, "scheduled_timeout", outcome.reason)
        return settlement_of(Nak(outcome.reason))

    async def _complete_stopped(self, attempt: Attempt, stopped: Stopped) -> Settlement:
        """Complete a turn that an operator stopped. Its messages are not retried."""
        if await self._has_steps_to_undo(attempt.work):  # the turn that undoes them ends the task
            await self._suspender.record(attempt.work, attempt.turn)
            return Settlement(Ack(), SUSPENDED)
        ack = Ack(answer=f"{stopped.by} stopped the turn before it had an answer")
        # A colleague whose question began this turn gets that text as its reply.
        settled = await self._complete(attempt, ack, stopped=True)
        if not isinstance(settled, Ack):
            return settlement_of(settled)
        running = self._services.turns.running(attempt.handle, attempt.turn.turn_id)
        await self._services.queue.record(
            turn_events.stopped(attempt, stopped.by, self._clock.now(), running)
        )
        if (cancel := attempt.work.cancel) is not None:
            attempt.notes.insert(0, cancel.reason)
        return Settlement(Ack(), STOPPED)

    async def _has_steps_to_undo(self, work: PendingTurn) -> bool:
        """Whether the turn's task is cancelled, and has such steps. Raises StoreUnavailable."""
        if work.cancel is None or not work.cancel.undoes or (store := self._services.steps) is None:
            return False
        for task in work.tasks:
            if to_undo(await read_steps(store, work.seat.handle, task, work.partition.fence)):
                return True
        return False

    def _reply(self, attempt: Attempt, outcome: Ack) -> str:
        """Return the text for a colleague that has asked this seat."""
        answer = outcome.answer or ""
        if not (pushed := attempt.context.state.work):
            return answer
        return reply_text(self._services.company(), attempt.turn.events[0].sender, answer, pushed)

    async def _complete(
        self, attempt: Attempt, outcome: Ack, shown: Sequence[str] = (), *, stopped: bool = False
    ) -> Settled:
        """Record the triggers and the `shown` messages in the ledger, then send replies.

        `shown` are the ids of a thread's earlier messages that the turn has read, which then need
        no turn of their own. Defers if the result of the ledger write stays unknown. Raises Fenced
        if another node owns the seat.
        """
        state = attempt.context.state
        result = Result(
            outcome=STOPPED if stopped else FINISHED,
            answer="" if stopped else outcome.answer or "",
            reason=cancel.reason if stopped and (cancel := attempt.work.cancel) else "",
            work=state.work,
            verdict=state.verdict,
        )
        own = self._completed(
            attempt.work, attempt.turn.turn_id, attempt.trace, self._reply(attempt, outcome), result
        )
        inquiries = attempt.context.inquiries or self._inquiries_of_reply(attempt.work)
        if (completed := await self._completions.with_inquiries(own, inquiries)) is None:
            return Defer(reason=LEDGER_UNCONFIRMED)
        if (state.session is not None or state.work) and not stopped:
            goes_on = any(one.result is None for one in completed.inquiries)
            await self._run_end_hooks(attempt, outcome, goes_on=goes_on)
        notes = await self._completions.record(completed, attempt.work.partition.fence, shown)
        if notes is None:
            return Defer(reason=LEDGER_UNCONFIRMED)
        reached("after_complete_before_ack")
        attempt.inquiries[:] = completed.inquiries
        attempt.notes[:] = [*notes, *await self._completions.send(completed)]
        await self._follow(attempt)
        return outcome

    def _inquiries_of_reply(self, work: PendingTurn) -> TurnInquiries | None:
        """Return the inquiries of a turn for a colleague's reply, or None for any other turn.

        Usually the turn's context has them. It does not after an internal error, or if a user's
        code has replaced the model that asked. The callers who wait for that reply must get their
        result all the same.
        """
        services = self._services
        if services.inquiries is None or event_of(work.messages[0]).type != types.A2A_MESSAGE:
            return None
        return TurnInquiries(services.inquiries, services.ledger, work, AttemptState())

    async def _suspend(self, attempt: Attempt, outcome: Suspend) -> Settlement:
        """Open a long run. Replies stay pending until the turn resumes after the run."""
        if attempt.context.state.session is not None:
            await self._run_end_hooks(attempt, outcome, goes_on=True)
        try:
            settled = await self._suspender.suspend(attempt.work, attempt.turn, outcome)
        except RunTaken as taken:
            await self._run_end_hooks(attempt, Unusable(str(taken)))
            return await self._abandon(attempt, str(taken))
        if not isinstance(settled, Ack):
            return settlement_of(settled)
        if isinstance(outcome, Waits):  # for those who follow the task, as the shell does
            attempt.notes.append(f"it {in_words([one.wait for one in outcome.waits])}")
        await self._follow(attempt)  # so that answers to the run's questions reach the seat
        return Settlement(settled, SUSPENDED, outcome.run_id)

    async def _abandon(self, attempt: Attempt, reason: str) -> Settlement:
        turn_id = attempt.turn.turn_id
        guard = attempt.context.state.guard or "abandoned"
        inquiries = attempt.context.inquiries
        done = await self._give_up(attempt.work, turn_id, attempt.trace, guard, reason, inquiries)
        if done is None:
            return settlement_of(Defer(reason=LEDGER_UNCONFIRMED))
        attempt.inquiries[:] = done.inquiries
        attempt.notes.append(reason)
        return Settlement(Ack(), ABANDONED)

    async def settle_panic(
        self,
        work: PendingTurn,
        turn_id: str,
        trace: Trace,
        error: Exception,
        inquiries: TurnInquiries | None = None,
    ) -> Settled:
        """Abandon a turn after an error in the runner itself, not in the handler.

        The effects so far are unknown and the error would recur, so the messages are not retried.
        """
        log.exception("turn_runner_failed", seat=work.seat.handle, turn=turn_id)
        reason = f"internal error in the turn runner: {raised(error).reason}"
        events = tuple(map(event_of, work.messages))
        ending = Ending(
            turn=bare_turn(work.seat.handle, turn_id, events),
            events=events,
            outcome=Abandon(reason),
            state=AttemptState(guard="panic"),
            has_model=work.has_model,
        )
        await self._run_hooks(ending)
        if await self._give_up(work, turn_id, trace, "panic", reason, inquiries) is None:
            return Defer(reason=LEDGER_UNCONFIRMED)
        end = turn_events.broken(work, turn_id, trace, reason, self._clock.now())
        await self._services.queue.record(end)
        return Ack()

    async def _give_up(
        self,
        work: PendingTurn,
        turn_id: str,
        trace: Trace,
        guard: Guard,
        reason: str,
        inquiries: TurnInquiries | None,
    ) -> CompletedTurn | None:
        """Record the triggers as handled, notify asking seats and log the reason as events.

        Return None if the ledger did not confirm the write.
        """
        result = Result(ABANDONED, reason=reason)
        own = self._completed(work, turn_id, trace, f"given up: {reason}", result)
        inquiries = inquiries or self._inquiries_of_reply(work)
        if (completed := await self._completions.with_inquiries(own, inquiries)) is None:
            return None
        if await self._completions.record(completed, work.partition.fence) is None:
            return None
        await self._completions.send(completed)
        await self._guard_events.announce(work, turn_id, guard, reason)
        return completed

    async def _follow(self, attempt: Attempt) -> None:
        """Add the seat to the conversation's followers.

        A failure is only logged, although the seat may then miss a later notification.
        """
        turn = attempt.turn
        handle = attempt.handle
        now = self._clock.now()
        if joined_by_router(turn.events, now):
            return
        identity = turn.conversation.conversation_identity
        try:
            await self._services.followers.joined(identity, [handle], at=now)
        except StoreUnavailable as error:
            log.warning("follower_not_recorded", seat=handle, error=str(error))

    def _completed(
        self, work: PendingTurn, turn_id: str, trace: Trace, answer: str, result: Result
    ) -> CompletedTurn:
        fence = work.partition.fence
        return CompletedTurn(
            handle=work.seat.handle,
            turn_id=turn_id,
            messages=work.messages,
            answer=answer,
            trace=trace,
            at=self._clock.now(),
            epoch=0 if fence is None else fence.epoch,
            result=result,
        )
