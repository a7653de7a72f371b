"""Builds the events of a long run, and decodes the messages that report on one.

A turn can suspend itself until something outside has happened, such as a build, a person's approval
or a signal. The node stores that wait as a `Run`. Reports on it arrive in the seat's control
mailbox. When the run ends, an event in the seat's inbox resumes the work.

The loop guard uses runs too. It stops agents that keep waking each other, and keeps their further
events in a run until a person lets them go on.

The ids of a run's events derive from their cause, so the broker drops a repeated publish.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
from msgspec import UNSET, Raw, Struct

from crewlet.broker.queue.decode import CONVERSATION_IDENTITY, PARTITION_KEY, conversation_identity
from crewlet.events import Event, Trace, decode, encode, types
from crewlet.events.bodies import RunAnswered, RunAsked, RunEnded, RunSaid, RunStarted
from crewlet.events.bodies.runs import AnswerOutcome, AnswerRoute
from crewlet.events.bodies.tasks import TaskRef, continuing, tasks_of
from crewlet.events.ids import derived_id, is_named
from crewlet.turns.contract.waits import wait_run_id
from crewlet.turns.runs.state_machine import Asked, Ended, Run, RunNotice, RunReply, RunState

ENDS: Final = (types.RUN_COMPLETED, types.RUN_FAILED)
"""The run events that go to the seat's inbox."""


type Said = Asked | Ended
"""The inputs that a control message can carry."""


TIMED_OUT: Final = "timed out: it had not ended within its timeout_s"

RELEASED: Final = "released_by_run"
"""Extra field of an event that the loop guard had held: the id of the run that has released it."""

HELD_FOR: Final = "held_for"
"""Extra field of an event that the loop guard holds: the seat that the event is for."""


REPLAYS: Final = "replays"
"""Extra field with `ReplayedEvents`. The handler gets those in place of this message."""

ARRIVED: Final = "arrived"
CANCELS: Final = "cancels"
"""Extra fields of the control messages that announce a task's new signal, or cancel the task."""


class ReplayedEvents(Struct, frozen=True, omit_defaults=True):
    """The keys of the stored `events`. There are several only if the turn undoes steps.

    The task was cancelled then: `undo_for` is the reason for its result, and `by` the canceller.
    """

    events: tuple[str, ...]
    undo_for: str = ""
    by: str = ""


def replays_of(event: Event) -> ReplayedEvents | None:
    return event.extra(REPLAYS, ReplayedEvents, None) if REPLAYS in event.payload else None


def is_undoing(event: Event) -> bool:
    """Whether this is the message of a cancelled task's last turn."""
    return (replays := replays_of(event)) is not None and bool(replays.undo_for)


def woken_task(event: Event) -> str:
    """The event id of the task whose wait this message ends, if it has an id of its own, or ''."""
    if REPLAYS not in event.payload or is_undoing(event):
        return ""
    triggers = event.value("triggers", tuple[str, ...], ())
    return triggers[0] if len(triggers) == 1 and is_named(triggers[0]) else ""


def arrival_message(task: str, key: str, at: datetime) -> Event:
    """Build the control message that tells a seat's owner of a task's new signal or answer."""
    body = RunSaid(run_id="")
    payload = {ARRIVED: (task, key)}
    return Event.new(types.RUN_COMPLETED, at=at, trace=Trace.current(), payload=payload, body=body)


def cancel_message(task: str, by: str, at: datetime) -> Event:
    """Build the control message that has a seat's owner cancel a task, by its event's id."""
    body = RunSaid(run_id="")
    payload = {CANCELS: (task, by)}
    return Event.new(types.RUN_FAILED, at=at, trace=Trace.current(), payload=payload, body=body)


def undo_message(
    handle: str, task: str, first_event: Event, replays: ReplayedEvents, at: datetime
) -> Event:
    """Build the message for a cancelled task's last turn, from its first stored event."""
    (ref,) = (one for one in tasks_of(first_event) if one.id == task)
    id = derived_id(handle, task, ref.at, "undo")
    conversation = conversation_identity(first_event) or first_event.value("asked_in", str, "")
    body = RunEnded(
        agent_id="",
        agent_role=handle,
        run_id=wait_run_id(task),
        turn_id=f"turn-{id}",
        conversation_key=conversation,
        text=replays.undo_for,
        triggers=(task,),
        root=first_event.value("root", str, "") or UNSET,
    )
    payload = {
        "recipient_handle": handle,
        **({CONVERSATION_IDENTITY: conversation} if conversation else {}),
        **continuing((ref,)),
        REPLAYS: replays,
    }
    trace = first_event.trace.child()
    return Event.new(types.RUN_FAILED, id=id, at=at, trace=trace, payload=payload, body=body)


def control_message(
    event_type: str, run_id: str, text: str, at: datetime, of: Sequence[str] = ()
) -> Event:
    """Build a control message, which ends the run `run_id` or asks a question for it.

    `of` has the human seats that may answer that question."""
    body = RunSaid(run_id=run_id, text=text)
    payload = {"of": list(of)} if of else {}
    return Event.new(event_type, at=at, trace=Trace.current(), payload=payload, body=body)


def timeout_message(run: Run, at: datetime) -> Event:
    """Build the control message that ends a run after its `timeout_s`.

    Every node derives the same id, so the broker stores it once.
    """
    event = control_message(types.RUN_FAILED, run.run_id, TIMED_OUT, at)
    return msgspec.structs.replace(event, id=derived_id(run.handle, run.run_id, run.fails_at))


def input_of(event: Event) -> Said | None:
    """Decode a control message; None for another type. Raises CorruptEvent if it is malformed."""
    if event.type not in (*ENDS, types.RUN_CLARIFICATION_REQUESTED):
        return None
    notice = RunNotice(event.id, event.timestamp, event.read(RunSaid).text)
    if event.type == types.RUN_CLARIFICATION_REQUESTED:
        return Asked(notice, event.extra("of", tuple[str, ...], ()))
    return Ended(notice, failed=event.type == types.RUN_FAILED)


def started_event(run: Run) -> Event:
    origin = run.origin
    body = RunStarted(**_of(run), triggers=origin.triggers)
    if (process := run.process) is not None:
        body = msgspec.structs.replace(body, program=process.program, deadline=process.deadline)
    return _event(types.RUN_STARTED, run, body, run.opened_at, origin.turn_id, "started")


def asked_event(run: Run, question: RunNotice) -> Event:
    body = RunAsked(**_of(run), question=question.text)
    return _event(types.RUN_CLARIFICATION_REQUESTED, run, body, question.at, question.id, "asked")


def answered_event(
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


def ended_event(run: Run, end: RunNotice, advice: str = "") -> Event:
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
    if run.origin.channel:
        body = msgspec.structs.replace(body, channel_id=run.origin.channel)
    if advice:
        body = msgspec.structs.replace(body, advice=advice)
    # The end of an earlier wait is left out, or the triggers would grow with each wait.
    if run.waits and run.run_id != wait_run_id(body.triggers[-1]):
        body = msgspec.structs.replace(body, triggers=body.triggers[:-1])
    return _event(event_type, run, body, end.at, end.id, "ended", tasks=run.origin.tasks)


def returned_reply(run: Run, reply: RunReply) -> Event:
    """Return a reply that the run did not take, as an ordinary message for the seat.

    It gets a new id, because the ledger lists the original as handled.
    """
    event = decode(reply.event.encode())
    id = derived_id(reply.event_id, run.handle, run.run_id, "handed back")
    return msgspec.structs.replace(event, id=id)


def serialize_held(handle: str, event: Event) -> str:
    """Serialize an event for the loop guard, with its seat: the run may be another seat's."""
    payload = {**event.payload, HELD_FOR: Raw(msgspec.json.encode(handle))}
    return encode(msgspec.structs.replace(event, payload=payload)).decode()


def held_events(run: Run) -> list[tuple[str, Event]]:
    """The events that the loop guard keeps in this run, with their seats."""
    events = [decode(one.encode()) for one in run.request.held] if run.request else []
    return [(event.extra(HELD_FOR, str, run.handle), event) for event in events]


def released_event(run: Run, serialized: str) -> Event:
    """An event that the loop guard had held. It keeps its id: no turn has handled it."""
    event = decode(serialized.encode())
    run_id_json = Raw(msgspec.json.encode(run.run_id))
    return msgspec.structs.replace(event, payload={**event.payload, RELEASED: run_id_json})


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
        # Without a key, the end of a wait is merged with no other message.
        PARTITION_KEY: "" if run.waits else run.origin.partition_key,
        REPLAYS: ReplayedEvents((run.event_key,)) if run.waits else None,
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
