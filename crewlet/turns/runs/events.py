"""Builds the events of a run and decodes control messages into state machine inputs.

The ids of a run's events derive from their cause, so a repeated publish is a duplicate.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final, TypeAlias

import msgspec
from msgspec import UNSET, Raw, Struct

from crewlet.broker.queue.decode import CONVERSATION_IDENTITY, PARTITION_KEY
from crewlet.events import Event, Trace, decode, encode, types
from crewlet.events.bodies import RunAnswered, RunAsked, RunEnded, RunSaid, RunStarted
from crewlet.events.bodies.runs import AnswerOutcome, AnswerRoute
from crewlet.events.bodies.tasks import TaskRef, continuing
from crewlet.events.ids import derived_id
from crewlet.turns.runs.state_machine import Asked, Ended, Run, RunNotice, RunReply, RunState

ENDS: Final = (types.RUN_COMPLETED, types.RUN_FAILED)
"""The run events that go to the seat's inbox."""


Said: TypeAlias = Asked | Ended
"""The inputs that a control message can carry."""


TIMED_OUT: Final = "timed out: it had not ended within its timeout_s"

RELEASED: Final = "released_by_run"
"""Extra field of an event that the loop guard had held: the id of the run that has released it."""

HELD_FOR: Final = "held_for"
"""Extra field of an event that the loop guard holds: the seat that the event is for."""


def said(event_type: str, run_id: str, text: str, at: datetime, of: Sequence[str] = ()) -> Event:
    """Build a control message, which ends the run `run_id` or asks a question for it."""
    body = RunSaid(run_id=run_id, text=text)
    payload = {"of": list(of)} if of else {}
    return Event.new(event_type, at=at, trace=Trace.current(), payload=payload, body=body)


def timed_out(run: Run, at: datetime) -> Event:
    """Build the control message that ends a run after its `timeout_s`.

    Every node derives the same id, so the broker stores it once.
    """
    event = said(types.RUN_FAILED, run.run_id, TIMED_OUT, at)
    return msgspec.structs.replace(event, id=derived_id(run.handle, run.run_id, run.fails_at))


def input_of(event: Event) -> Said | None:
    """Decode a control message; None for another type. Raises CorruptEvent if it is malformed."""
    if event.type not in (*ENDS, types.RUN_CLARIFICATION_REQUESTED):
        return None
    notice = RunNotice(event.id, event.timestamp, event.read(RunSaid).text)
    if event.type == types.RUN_CLARIFICATION_REQUESTED:
        return Asked(notice, event.extra("of", tuple[str, ...], ()))
    return Ended(notice, failed=event.type == types.RUN_FAILED)


def started(run: Run) -> Event:
    origin = run.origin
    body = RunStarted(**_of(run), triggers=origin.triggers)
    if (process := run.process) is not None:
        body = msgspec.structs.replace(body, program=process.program, deadline=process.deadline)
    return _event(types.RUN_STARTED, run, body, run.opened_at, origin.turn_id, "started")


def asked(run: Run, question: RunNotice) -> Event:
    body = RunAsked(**_of(run), question=question.text)
    return _event(types.RUN_CLARIFICATION_REQUESTED, run, body, question.at, question.id, "asked")


def answered(
    run: Run,
    reply: RunReply,
    at: datetime,
    outcome: AnswerOutcome = "resumed",
    route: AnswerRoute = "chat",
) -> Event:
    sender = decode(reply.event.encode()).value("sender", str, "")
    body = RunAnswered(
        **_of(run), reply_id=reply.event_id, outcome=outcome, route=route, sender=sender
    )
    return _event(types.RUN_ANSWERED, run, body, at, reply.event_id, "answered")


def verdict_notice_id(run: Run) -> str:
    """Return the id of the notice with which a person's verdict ends the run."""
    assert run.question is not None, "a request has a question"
    return derived_id(run.question.id, "verdict")


def verdict_event_id(run: Run) -> str:
    """Return the id that the run's end event has, or will have, after a person's verdict."""
    return derived_id(run.handle, run.run_id, verdict_notice_id(run), "ended")


def ended(run: Run, end: RunNotice, advice: str = "") -> Event:
    """The end event, for both the event log and the seat's inbox."""
    event_type = types.RUN_FAILED if run.state is RunState.FAILED else types.RUN_COMPLETED
    item = run.origin.work_item or UNSET
    body = RunEnded(**_of(run), text=end.text, triggers=run.origin.triggers, work_item=item)
    if (process := run.process) is not None:
        changes = {"commits": process.commits, "files": process.files}
        body = msgspec.structs.replace(body, program=process.program, **changes)
    if run.request is not None and (verdict := run.request.verdict) and verdict.text:
        body = msgspec.structs.replace(body, words=verdict.text, words_by=verdict.by)
    if run.origin.for_chat:
        body = msgspec.structs.replace(body, for_chat=True)
    if run.origin.outsider:
        body = msgspec.structs.replace(body, outsider=True)
    if run.origin.root:
        body = msgspec.structs.replace(body, root=run.origin.root)
    if advice:
        body = msgspec.structs.replace(body, advice=advice)
    return _event(event_type, run, body, end.at, end.id, "ended", tasks=run.origin.tasks)


def handed_back(run: Run, reply: RunReply) -> Event:
    """Return a reply that the run did not take, as an ordinary message for the seat.

    It gets a new id, because the ledger lists the original as handled.
    """
    event = decode(reply.event.encode())
    id = derived_id(reply.event_id, run.handle, run.run_id, "handed back")
    return msgspec.structs.replace(event, id=id)


def held_for(handle: str, event: Event) -> str:
    """Serialize an event for the loop guard, with its seat: the run may be another seat's."""
    payload = {**event.payload, HELD_FOR: Raw(msgspec.json.encode(handle))}
    return encode(msgspec.structs.replace(event, payload=payload)).decode()


def held_events(run: Run) -> list[tuple[str, Event]]:
    """The events that the loop guard keeps in this run, with their seats."""
    events = [decode(one.encode()) for one in run.request.held] if run.request else []
    return [(event.extra(HELD_FOR, str, run.handle), event) for event in events]


def released(run: Run, held: str) -> Event:
    """An event that the loop guard had held. It keeps its id: no turn has handled it."""
    event = decode(held.encode())
    mark = Raw(msgspec.json.encode(run.run_id))
    return msgspec.structs.replace(event, payload={**event.payload, RELEASED: mark})


def resumed_turn(event: Event) -> str:
    """The id of the turn that a run's end event resumes; empty for any other event."""
    return event.value("turn_id", str, "") if event.type in ENDS else ""


def triggers_of(events: Sequence[Event]) -> tuple[str, ...]:
    """The trigger ids of a turn for these events, including those from before it was suspended."""
    before = [
        id
        for event in events
        if event.type in ENDS
        for id in event.value("triggers", tuple[str, ...], ())
    ]
    return tuple(dict.fromkeys([*before, *(event.id for event in events)]))


def _of(run: Run) -> dict[str, Any]:
    """Return the fields that all events of a run have."""
    origin = run.origin
    return {
        "agent_id": origin.agent_id,
        "agent_role": run.handle,
        "run_id": run.run_id,
        "turn_id": origin.turn_id,
        "conversation_key": origin.conversation_identity,
    }


def _event(
    event_type: str,
    run: Run,
    body: Struct,
    at: datetime,
    *cause: str,
    tasks: tuple[TaskRef, ...] = (),
) -> Event:
    """Build an event in the conversation and trace of the suspended turn."""
    keys = {
        PARTITION_KEY: run.origin.partition_key,
        CONVERSATION_IDENTITY: run.origin.conversation_identity,
    }
    return Event.new(
        event_type,
        id=derived_id(run.handle, run.run_id, *cause),
        at=at,
        trace=Trace.joined(run.origin.traceparent),
        payload={
            "recipient_handle": run.handle,
            **{key: value for key, value in keys.items() if value},
            **continuing(tasks),
        },
        delegation_depth=run.origin.depth,
        delegation_chain=run.origin.chain,
        body=body,
    )
