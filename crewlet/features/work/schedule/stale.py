"""Decides which schedule a waiting task belongs to, and whether another one replaces it. No I/O.

The schedule may have been edited since it sent the task. An edit changes its id and a renaming
changes its name, so neither is enough to find it.
"""

from __future__ import annotations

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
    """A waiting task for the due time `at`.

    `schedules` has today's schedules that may be the one that sent it. It is empty if that schedule
    was removed. `is_exact` says that the task's id proves which one sent it, at a regular time.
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
    own = [one for one in active if _is_for(one.entry, task)]
    for one in own:
        if task_of_fire(one.entry, task.label, task.handle).id == event.id:
            return WaitingFire(event, task, at, (one.entry,), is_exact=True)
    # A schedule that is unchanged since before the task existed beside the task's own, so it cannot
    # be an edit of it.
    changed = [one.entry for one in own if one.since >= at]
    edited = (
        [one.entry for one in own if (one.entry.scope, one.entry.name) == _name_of(task)]
        or [one for one in changed if one.name == task.schedule or one.text == task.text]
        or [one for one in changed if _is_due_at(one, at)]
    )
    return WaitingFire(event, task, at, tuple(edited), is_exact=False)


def follows(later: WaitingFire, fire: WaitingFire) -> bool:
    """Whether `later` is a later time of the same schedule."""
    if later.at <= fire.at or later.schedules != fire.schedules:
        return False
    return later.is_exact or _name_of(later.task) == _name_of(fire.task)


def is_same_day(later: WaitingFire, fire: WaitingFire) -> bool:
    """Whether both tasks are due on the same date, in the time zone that their schedule has now."""
    zone = ZoneInfo(fire.schedules[0].zone)
    return later.at.astimezone(zone).date() == fire.at.astimezone(zone).date()


def pass_start(
    later: WaitingFire, first_skip: datetime | None, now: datetime, outage: Outage | None
) -> datetime | None:
    """Decide whether a task may be skipped because `later` waits. Return None if it must run.

    Otherwise return when this series of skips began. A series covers only the tasks that were
    already waiting at that time. `first_skip` is its start so far, or None for a new series. If the
    seat's provider has been down since before then, the queue has not moved, and the series begins
    again now.
    """
    if first_skip is None or (outage is not None and outage.since <= first_skip):
        return now
    return first_skip if later.event.timestamp <= first_skip else None


def _is_for(entry: Schedule, task: ScheduledTask) -> bool:
    return entry.scope == task.scope or task.handle in entry.targets


def _name_of(task: ScheduledTask) -> tuple[str, str]:
    return task.scope, task.schedule


def _is_due_at(entry: Schedule, at: datetime) -> bool:
    return next(instants(entry.cron, entry.zone, at - timedelta(seconds=1)), None) == at
