"""Builds the task and the log event for one due time of a schedule.

Ids, trace and time derive from the stored `Dispatch`, so a retry publishes only duplicates.
"""

import hashlib
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.common.wording import counted
from crewlet.company.schedule_entry import Schedule
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import (
    FIRED,
    NO_MAILBOX,
    SKIPPED_CATCHUP,
    ScheduledTask,
    ScheduledTaskFired,
)
from crewlet.events.ids import derived_id
from crewlet.events.trace import is_sampled
from crewlet.features.work.schedule.dispatches import Dispatch, key_for
from crewlet.features.work.schedule.fires import Fire
from crewlet.turns.contract.turn import TurnEvent

SENDER: Final = "scheduler"

MISSED: Final = "missed"
"""In the summary of each event for missed fires, so that a search of the history finds them."""

REGULAR: Final = "regular"
"""In a task's payload: true for a time of the rule, and false after `schedule run`."""


class SentTask(Struct, frozen=True):
    """The ids by which the turns of a scheduled task are found in the history."""

    id: str
    trace_id: str
    label: str


def is_task(event: Event | TurnEvent) -> bool:
    return event.source == SENDER and event.type == types.TASK_ASSIGNED


def time_of(label: str) -> datetime:
    """Return the time of a fire's label. Raises ValueError for any other text."""
    return datetime.strptime(label, "%Y-%m-%dT%H:%M%z")


def task_of_fire(entry: Schedule, label: str, target: str) -> SentTask:
    """Return the ids of the task that the scheduler sends to `target` for this label."""
    key = key_for(entry.id, label, target)
    return SentTask(derived_id("task", key), _trace(key).trace_id, label)


def task(fire: Fire, dispatch: Dispatch, *, regular: bool = True) -> Event:
    """The task for the inbox of the dispatch's seat."""
    entry = fire.entry
    body = ScheduledTask(
        handle=dispatch.target,
        text=entry.text,
        sender=SENDER,
        subject=entry.name,
        schedule=entry.name,
        scope=entry.scope,
        label=fire.label,
        timeout_s=entry.timeout_s,
    )
    return Event.new(
        types.TASK_ASSIGNED,
        id=task_id(dispatch),
        at=dispatch.at,
        trace=_trace(dispatch.key, "task"),
        source=SENDER,
        payload={"recipient_handle": dispatch.target, REGULAR: regular},
        body=body,
    )


def fired(fire: Fire, dispatch: Dispatch, *, kept: bool) -> Event:
    """The log event of a fire, in the task's trace. `kept` is whether the seat had an inbox."""
    entry = fire.entry
    summary = f"{entry.name} ({fire.label}) fired for {dispatch.target}"
    body = ScheduledTaskFired(
        schedule=entry.name,
        scope_type=entry.scope_type,
        scope=entry.scope,
        label=fire.label,
        outcome=FIRED if kept else NO_MAILBOX,
        summary=summary if kept else f"{summary}, who has no mailbox",
        agent_role=dispatch.target,
        task_id=task_id(dispatch) if kept else "",
        late_s=max(0.0, (dispatch.at - fire.due).total_seconds()),
    )
    return Event.new(
        types.SCHEDULED_TASK_FIRED,
        id=derived_id("fired", dispatch.key),
        at=dispatch.at,
        trace=_trace(dispatch.key),
        source=SENDER,
        body=body,
    )


def skipped(entry: Schedule, fires: Sequence[Fire], at: datetime, *, more: bool) -> Event:
    """Return the log event for missed fires. `more` says that there were more than `fires`."""
    first = fires[0].label
    last = fires[-1].label
    count = f"{'over ' if more else ''}{counted(len(fires), 'time')}"
    body = ScheduledTaskFired(
        schedule=entry.name,
        scope_type=entry.scope_type,
        scope=entry.scope,
        label=last,
        outcome=SKIPPED_CATCHUP,
        summary=f"{entry.name}: {MISSED} {count} from {first} on; only the newest is sent",
        agent_role=entry.targets[0] if len(entry.targets) == 1 else "",
        missed=len(fires),
        first=first,
        more=more,
    )
    key = f"{entry.id}.{first}.{last}"
    return Event.new(
        types.SCHEDULED_TASK_FIRED,
        id=derived_id("skipped", key),
        at=at,
        trace=_trace(key),
        source=SENDER,
        body=body,
    )


def count_missed(events: Iterable[Event]) -> int:
    """Count the missed fires in these `scheduled_task_fired` events, which come oldest first.

    A check that failed is repeated from the same time, so its later event replaces the earlier."""
    bodies = (event.read(ScheduledTaskFired) for event in events)
    return sum({(one.scope, one.schedule, one.first): one.missed for one in bodies}.values())


def task_id(dispatch: Dispatch) -> str:
    return derived_id("task", dispatch.key)


def _trace(key: str, child: str = "") -> Trace:
    """Derive a trace from the fire's key, so that every node builds the same one.

    Without `child` this is the fire's root span, and with it the span of that name below the root.
    """
    trace_id = _digits(key, 32)
    span_id = _digits(f"{key}/", 16)
    parent = span_id if child else ""
    return Trace(trace_id, _digits(f"{key}/{child}", 16), parent, is_sampled(trace_id))


def _digits(text: str, count: int) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:count]
