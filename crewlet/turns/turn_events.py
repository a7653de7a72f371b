"""Builds the events that record the start and the end of a turn."""

from datetime import datetime
from typing import Final

from msgspec import UNSET

from actors.delivery import Ack, Nak
from crewlet.broker.queue.decode import conversation_identity, event_of
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import (
    AgentTurnCompleted,
    AgentTurnStarted,
    AgentTurnStopped,
    Basis,
    WorkItem,
    end_in_words,
)
from crewlet.events.bodies.tasks import continued_by, continuing
from crewlet.events.bodies.turns import InquiryState
from crewlet.turns.attempt import (
    ABANDONED,
    SUSPENDED,
    Attempt,
    Settlement,
    resumed_turn_id,
)
from crewlet.turns.context import asked_for, conversation_in
from crewlet.turns.inquiries.rules import Inquiry
from crewlet.turns.messages.outsiders import withheld_in
from crewlet.turns.pending import PendingTurn
from crewlet.turns.running import RunningTurn
from crewlet.turns.runs.events import ENDS

TRACEBACK_CHARS: Final = 8000


def started(attempt: Attempt, woken_by: str) -> Event:
    """Return the event for the start of a turn."""
    turn = attempt.turn
    seat = attempt.work.seat
    item, basis = _charge(attempt)
    body = AgentTurnStarted(
        turn_id=turn.turn_id,
        agent_id=seat.agent_id,
        agent_role=seat.handle,
        triggers=tuple(event.id for event in turn.events),
        conversation_key=_conversation(attempt),
        attempt=turn.attempt,
        woken_by=woken_by,
        woken_as=turn.events[-1].event_type,
        work_item=item or UNSET,
        work_item_basis=basis or UNSET,
        resumed=turn.turn_id == resumed_turn_id(attempt.work),
        root=asked_for(turn) or UNSET,
    )
    events = map(event_of, attempt.work.messages)
    payload = continuing(tuple(task for event in events for task in continued_by(event)))
    at = attempt.started
    return Event.new(body.TYPE, at=at, trace=attempt.trace, payload=payload, body=body)


def _charge(attempt: Attempt) -> tuple[WorkItem | None, Basis | None]:
    """Return the item that the turn's cost is charged to, and why. Both are None without one."""
    if (helped := attempt.context.state.helped_item) is not None:
        return helped, "asked_by"
    return attempt.turn.work_item, attempt.turn.work_item_basis


def broken(work: PendingTurn, turn_id: str, trace: Trace, reason: str, now: datetime) -> Event:
    """Return the event for a turn that an internal error ended, perhaps before it had started."""
    body = AgentTurnCompleted(
        turn_id=turn_id,
        agent_id=work.seat.agent_id,
        agent_role=work.seat.handle,
        triggers=tuple(message.id for message in work.messages),
        conversation_key=conversation_identity(event_of(work.messages[0])),
        outcome=ABANDONED,
        reason=reason,
        failed=True,
        summary=end_in_words(work.seat.handle, ABANDONED, reason),
    )
    return Event.new(types.AGENT_TURN_COMPLETED, at=now, trace=trace.child(), body=body)


def stopped(attempt: Attempt, by: str, now: datetime, running: RunningTurn | None = None) -> Event:
    """Return the event for a turn that was stopped. `by` names who stopped it."""
    turn = attempt.turn
    seat = attempt.work.seat
    body = AgentTurnStopped(
        turn_id=turn.turn_id,
        agent_id=seat.agent_id,
        agent_role=seat.handle,
        triggers=tuple(event.id for event in turn.events),
        stopped_by=by,
        stopped_by_seat=running.stopped_by_seat if running else "",
        reason=running.stop_reason if running else "",
        conversation_key=_conversation(attempt),
    )
    return Event.new(types.AGENT_TURN_STOPPED, at=now, trace=attempt.trace.child(), body=body)


def completed(attempt: Attempt, settlement: Settlement, now: datetime) -> Event:
    """Return the event for the end of a turn, with its outcome, answer and spending.

    A turn that has no work item, but wrote to exactly one, is charged to that one.
    """
    seat = attempt.work.seat
    turn = attempt.turn
    outcome = settlement.settled
    reason = _success_reason(attempt) if isinstance(outcome, Ack) else outcome.reason
    answer = outcome.answer if isinstance(outcome, Ack) else None
    spend = attempt.context.state.spend()
    spend_text = "" if spend is None else str(spend)
    item, basis = _charge(attempt)
    if item is None and len(written_to := attempt.context.state.written_to) == 1:
        item = next(iter(written_to))
        basis = "sole_write"
    body = AgentTurnCompleted(
        turn_id=turn.turn_id,
        agent_id=seat.agent_id,
        agent_role=seat.handle,
        triggers=tuple(event.id for event in turn.events),
        conversation_key=_conversation(attempt),
        outcome=settlement.outcome_name,
        answer=answer,
        reason=reason,
        failed=isinstance(outcome, Nak) or settlement.outcome_name == ABANDONED,
        suspended=settlement.run_id or None,
        stopped=settlement.stopped,
        duration_s=(now - attempt.started).total_seconds(),
        work_item=item or UNSET,
        work_item_basis=basis or UNSET,
        spend=UNSET if spend is None else spend,
        traceback=_traceback(attempt) or UNSET,
        work=attempt.context.state.work or UNSET,
        work_failed=attempt.context.state.work_failed or UNSET,
        verdict=attempt.context.state.verdict or UNSET,
        continues=_earlier_trigger_ids(attempt) or UNSET,
        inquiries=tuple(inquiry_state(one, answer) for one in attempt.inquiries) or UNSET,
        summary=end_in_words(seat.handle, settlement.outcome_name, reason)
        + (spend_text and f" ({spend_text})"),
    )
    return Event.new(types.AGENT_TURN_COMPLETED, at=now, trace=attempt.trace.child(), body=body)


def inquiry_state(inquiry: Inquiry, turns_answer: str | None = None) -> InquiryState:
    """Describe an inquiry for an event: who waits for its answer, and its result so far.

    The answer is left out if it equals `turns_answer`, which the event has already.
    """
    if (result := inquiry.result) is None:
        return InquiryState(
            callers=inquiry.callers, outcome=SUSPENDED, due=inquiry.due, awaits=inquiry.awaits
        )
    return InquiryState(
        callers=inquiry.callers,
        outcome=result.outcome,
        answer=UNSET if result.answer == turns_answer else result.answer,
        reason=result.reason,
        work=result.work,
        verdict=result.verdict,
    )


def _earlier_trigger_ids(attempt: Attempt) -> tuple[str, ...]:
    """Return the ids of the triggers behind the long runs whose end has woken this turn."""
    ends = (event for event in attempt.turn.events if event.type in ENDS)
    return tuple(id for event in ends for id in event.metadata.get("triggers") or ())


def _conversation(attempt: Attempt) -> str:
    """Return the conversation under which the turn is recorded.

    Say that a turn in a chat asked a colleague. The turn that gets the reply is recorded under that
    chat, so that the chat's history lists it.
    """
    if attempt.context.inquiries is not None:
        return conversation_in(attempt.turn)
    return attempt.turn.conversation.conversation_identity


def _traceback(attempt: Attempt) -> str:
    end = attempt.context.state.traceback[-TRACEBACK_CHARS:]
    return end.encode(errors="replace").decode()  # JSON cannot hold a lone surrogate


def _success_reason(attempt: Attempt) -> str:
    """Return the `reason` of a successful turn: its remarks and notes, each once."""
    state = attempt.context.state
    notes = [state.remark, *attempt.notes, withheld_in(state)]
    return "; ".join(dict.fromkeys(filter(None, notes)))
