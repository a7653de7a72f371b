"""Decides whether a scheduled task that waits in an inbox has become stale. No I/O.

A seat that was busy or paused may find several tasks of one schedule in its inbox. `guard.py` uses
these rules to skip a task if a later one of the same day waits behind it.

The schedule may have been edited since it sent the task. An edit changes the ids of its tasks and a
renaming changes its name, so neither alone is enough to find it.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

from msgspec import Struct

from crewlet.company.cron import instants
from crewlet.company.schedule_entry import Schedule
from crewlet.events import Event
from crewlet.events.bodies import ScheduledTask
from crewlet.features.work.schedule.events import task_of_fire, time_of
from crewlet.features.work.schedule.fires import ActiveEntry
from crewlet.turns.outages.rules import Outage


class WaitingFire(Struct, frozen=True):
    """A task that a schedule sent for the due time `at`, and that still waits in an inbox.

    - `event` is the message in the inbox, and `task` is its body.
    - `schedules` has the current schedules that may have sent it. It is empty if the sender was
      removed.
    - `is_exact` is true if the sender is certain: `schedules[0]` gives its task for that due time
      the same id as this one has.
    """

    event: Event
    task: ScheduledTask
    at: datetime
    schedules: tuple[Schedule, ...]
    is_exact: bool


def waiting_fire(event: Event, active: Sequence[ActiveEntry]) -> WaitingFire:
    """Match a task to the active schedules: by id, or else by name, by text, or by due time.

    Raises CorruptEvent or ValueError if no scheduler has written the event.
    """
    task = event.read(ScheduledTask)
    at = time_of(task.label)
    candidates = [one for one in active if _is_for(one.entry, task)]
    for one in candidates:
        if task_of_fire(one.entry, task.label, task.handle).id == event.id:
            return WaitingFire(event, task, at, (one.entry,), is_exact=True)
    # A schedule that has not changed since before the task was due existed side by side with the
    # task's schedule. So it cannot be an edited form of that schedule.
    changed = [one.entry for one in candidates if one.since >= at]
    edited = (
        [one.entry for one in candidates if (one.entry.scope, one.entry.name) == _name_of(task)]
        or [one for one in changed if one.name == task.schedule or one.text == task.text]
        or [one for one in changed if _is_due_at(one, at)]
    )
    return WaitingFire(event, task, at, tuple(edited), is_exact=False)


def follows(later: WaitingFire, fire: WaitingFire) -> bool:
    """Whether `later` comes from the same schedule as `fire`, for a later due time."""
    if later.at <= fire.at or later.schedules != fire.schedules:
        return False
    return later.is_exact or _name_of(later.task) == _name_of(fire.task)


def is_same_day(later: WaitingFire, fire: WaitingFire) -> bool:
    """Whether both tasks are due on the same date, in the time zone that their schedule has now."""
    zone = ZoneInfo(fire.schedules[0].zone)
    return later.at.astimezone(zone).date() == fire.at.astimezone(zone).date()


def skip_series_start(
    later: WaitingFire, first_skip: datetime | None, now: datetime, outage: Outage | None
) -> datetime | None:
    """Return when the current series of skips began, or None if the task must not be skipped.

    The task would be skipped because `later` waits behind it. A series may skip only to a task that
    was already waiting when the series began. Otherwise a schedule that keeps sending new tasks
    could have every task skipped.

    `first_skip` is the start of the series so far, or None for a new series. If the seat's `outage`
    began before then, its inbox could not move, so the series begins again `now`.
    """
    if first_skip is None or (outage is not None and outage.since <= first_skip):
        return now
    return first_skip if later.event.timestamp <= first_skip else None


def _is_for(entry: Schedule, task: ScheduledTask) -> bool:
    """Whether the schedule has the task's scope, or sends its tasks to the task's seat."""
    return entry.scope == task.scope or task.handle in entry.targets


def _name_of(task: ScheduledTask) -> tuple[str, str]:
    return task.scope, task.schedule


def _is_due_at(entry: Schedule, at: datetime) -> bool:
    return next(instants(entry.cron, entry.zone, at - timedelta(seconds=1)), None) == at
