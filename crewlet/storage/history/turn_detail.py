"""Reads a turn's input, phases and answer from its events."""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from crewlet.common.wording import ASK_RECEIPT
from crewlet.events import Event, types
from crewlet.events.bodies.tasks import TaskRef, continued_by, task_id_of
from crewlet.events.phases import Round, Spend, ToolUse
from crewlet.storage.event_store.rows import StoredEvent
from crewlet.storage.history.answers import Phase, TurnInput
from crewlet.storage.history.turns import opened

MAX_INPUTS: Final = 50

_PHASES: Final = (types.AGENT_PHASE_STARTED, types.AGENT_PHASE_COMPLETED, types.AUXILIARY_SPEND)


def _of_type(events: Sequence[StoredEvent], *wanted: str) -> list[Event]:
    found = (opened(stored) for stored in events if stored.row.type in wanted)
    return [event for event in found if event is not None]


def triggers_of(events: Sequence[StoredEvent]) -> tuple[str, ...]:
    """Return the ids of the latest events that the turn handled."""
    starts = _of_type(events, types.AGENT_TURN_STARTED)
    ids = (id for event in starts for id in event.value("triggers", tuple[str, ...], ()))
    return tuple(dict.fromkeys(ids))[-MAX_INPUTS:]


def tasks_of(events: Sequence[StoredEvent], inputs: Sequence[StoredEvent]) -> list[TaskRef]:
    """Return the tasks that the turn's steps can belong to."""
    starts = _of_type(events, types.AGENT_TURN_STARTED)
    times = {stored.row.id: stored.row.at for stored in inputs}
    found = {id: TaskRef(id, times.get(id, starts[0].timestamp)) for id in triggers_of(events)} | {
        task.id: task for start in starts for task in continued_by(start)
    }
    return list(found.values())[-MAX_INPUTS:]


def is_woken_by_seat(start: StoredEvent) -> bool:
    """Whether a turn's start event names another seat's question or reply as its cause."""
    woken_as = (event.value("woken_as", str, "") for event in _of_type([start], start.row.type))
    return any(kind in (types.A2A_REQUEST, types.A2A_MESSAGE) for kind in woken_as)


def message_for(start: StoredEvent, sent: Sequence[StoredEvent]) -> list[StoredEvent]:
    """Return the message that woke the turn, out of those that were sent in its trace."""
    return [
        stored
        for stored in sent
        if stored.row.at <= start.row.at
        and (event := opened(stored)) is not None
        and event.value("recipient", str, "") == start.row.seat
    ][-1:]


def input_of(stored: StoredEvent) -> TurnInput:
    """Return a trigger with its text: a task's, or a notification's subject and body."""
    text = id = ""
    if (event := opened(stored)) is not None:
        id = task_id_of(event)
        notification = event.value("notification", dict[str, object], {})
        parts = (notification.get(key) for key in ("subject", "body"))
        text = event.value("text", str, "") or "\n\n".join(str(part) for part in parts if part)
    return TurnInput(row=stored.row, text=text or stored.row.summary, task_id=id)


def answer_of(events: Sequence[StoredEvent]) -> str | None:
    ends = _of_type(events, types.AGENT_TURN_COMPLETED)
    return (ends[-1].value("answer", str, "") or None) if ends else None


def asked_of(events: Sequence[StoredEvent]) -> str:
    """Return the colleagues that the turn asked, joined by commas, or "" if it has a real answer.

    They are returned only if the answer consists of nothing but confirmations that a question was
    sent.
    """
    receipt = ASK_RECEIPT.format(handle=r"([\w-]+)", channel=r"[\w-]+")
    answer = answer_of(events) or ""
    if re.sub(receipt, "", answer).strip():
        return ""
    return ", ".join(dict.fromkeys(re.findall(receipt, answer)))


def work_of(events: Sequence[StoredEvent]) -> str:
    ends = _of_type(events, types.AGENT_TURN_COMPLETED)
    return ends[-1].value("work", str, "") if ends else ""


def has_work_failed(events: Sequence[StoredEvent]) -> bool:
    ends = _of_type(events, types.AGENT_TURN_COMPLETED)
    return bool(ends) and ends[-1].value("work_failed", bool, False)


def traceback_of(events: Sequence[StoredEvent]) -> str:
    ends = _of_type(events, types.AGENT_TURN_COMPLETED)
    return ends[-1].value("traceback", str, "") if ends else ""


def phases_of(events: Sequence[StoredEvent]) -> tuple[Phase, ...]:
    """Return the phases in the order of their start. A phase's end replaces its start."""
    starts = [stored.row.at for stored in events if stored.row.type == types.AGENT_TURN_STARTED]
    found = _of_type(events, *_PHASES)
    ended = {event.trace.span_id for event in found if event.type == types.AGENT_PHASE_COMPLETED}
    phases = (
        _phase(event, max(1, sum(at <= event.timestamp for at in starts)))
        for event in found
        if event.type != types.AGENT_PHASE_STARTED or event.trace.span_id not in ended
    )
    return tuple(sorted(phases, key=lambda phase: phase.started_at.timestamp()))


def _phase(event: Event, attempt: int) -> Phase:
    running = event.type == types.AGENT_PHASE_STARTED
    return Phase(
        name=event.value("phase", str, "") or event.value("purpose", str, ""),
        attempt=attempt,
        span_id=event.trace.span_id,
        started_at=event.value("started_at", datetime, event.timestamp),
        duration_s=None if running else event.value("duration_s", float, 0.0),
        auxiliary=event.type == types.AUXILIARY_SPEND,
        failed=event.value("failed", bool, False),
        error_kind=event.value("error_kind", str, ""),
        reason=event.value("reason", str, ""),
        rounds=event.value("rounds", tuple[Round, ...], ()),
        tool_calls=event.value("tool_calls", tuple[ToolUse, ...], ()),
        spend=event.value("spend", Spend, Spend()),
    )
