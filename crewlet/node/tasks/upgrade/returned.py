"""Decides whether a stored timer still has a task. No I/O.

A timer either releases a delayed task (`due`) or ends one that has waited too long (`expiry`). A
deleted timer returns when its tombstone expires, if its value has stayed below that. 0.9.0 left it
there, and a killed broker can put it back (docs/internals/adr/0039). It would run its task again.

A timer is judged ended only on evidence, because removing one that waits would lose its task.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from enum import Enum
from typing import Final

from msgspec import Struct

from crewlet.node.tasks.rows import TaskRow
from crewlet.node.timer_rows import Kind

ROW_LASTS: Final = timedelta(days=7)

MARGIN: Final = timedelta(minutes=1)
"""A scheduler that has run for this long after a timer's time has acted on it."""

LONGEST_BACKLOG: Final = timedelta(hours=1)
"""By then a scheduler has released all tasks that were late at its start."""


class Verdict(Enum):
    WAITS = "waits"
    ENDED = "ended"
    LOST_SEND = "lost_send"
    """It has ended, and has since made the node lose a new task with the same id."""


class Evidence(Struct, frozen=True, kw_only=True):
    """What is stored about a timer of the time `at`, and about its task.

    `scheduler_ran_until` is None if no scheduler is known. `renewed_at` is set if a start of 0.9.1
    has written the `row`. Only an expiry has the last three. `is_in_inbox` is None if that is not
    known. `expired_before_sent`: the task's id got the result of an expiry, and the task's row is
    of a later send."""

    kind: Kind
    at: datetime
    now: datetime
    scheduler_ran_until: datetime | None = None
    is_deleted: bool = False
    is_cancelled: bool = False
    row: TaskRow | None = None
    renewed_at: datetime | None = None
    is_in_inbox: bool | None = None
    has_begun: bool = False
    expired_before_sent: bool = False


def verdict_of(timer: Evidence) -> Verdict:
    if _has_lost_a_send(timer):
        return Verdict.LOST_SEND
    if timer.is_deleted or timer.is_cancelled:
        return Verdict.ENDED
    has_ended = _is_needless(timer) if timer.kind == "expiry" else _was_released(timer)
    return Verdict.ENDED if has_ended else Verdict.WAITS


def _was_released(due: Evidence) -> bool:
    """Whether the task has gone to its inbox. Its row tells, unless that has expired."""
    if due.row is None or _has_outlived_its_time(due):
        return _scheduler_ran_past(due, due.at)
    is_delayed = due.row.due_at is not None
    return not is_delayed or _has_renewed_row_returned(due)


def _has_renewed_row_returned(timer: Evidence) -> bool:
    """A release without a rollup leaves that row below its own, which lasts a week."""
    at = timer.renewed_at
    if at is None or timer.now + MARGIN < at + ROW_LASTS:
        return False
    return _scheduler_ran_past(timer, at + LONGEST_BACKLOG)


def _has_row_of_send(timer: Evidence) -> bool:
    """Whether the row is the one that the send of this timer's task has written."""
    row = timer.row
    if row is None or row.due_at != timer.at:  # a row with another time is of a newer timer
        return False
    is_written_by_a_start = not row.id
    return not is_written_by_a_start


def _has_outlived_its_time(timer: Evidence) -> bool:
    """The send's row may outlast that of the release by a second, or longer after a restore."""
    return _has_row_of_send(timer) and timer.at + ROW_LASTS < timer.now + MARGIN


def _has_lost_a_send(timer: Evidence) -> bool:
    if timer.kind == "expiry":
        return timer.expired_before_sent
    return _has_row_of_send(timer) and _scheduler_ran_past(timer, timer.at + ROW_LASTS)


def _is_needless(expiry: Evidence) -> bool:
    """A task expires without its timer too, once its seat fetches it."""
    if expiry.has_begun:
        return True
    if expiry.is_in_inbox is None:
        return _scheduler_ran_past(expiry, expiry.at)
    return not expiry.is_in_inbox


def _scheduler_ran_past(timer: Evidence, at: datetime) -> bool:
    """That time is the broker's, and a host may give its node a clock that is behind."""
    ran_until = timer.scheduler_ran_until
    return ran_until is not None and at + MARGIN < min(ran_until, timer.now)
