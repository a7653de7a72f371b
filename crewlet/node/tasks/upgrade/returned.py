"""Migration: decides whether a stored timer still has a task. No I/O.

A timer either releases a delayed task (`due`) or ends one that has waited too long (`expiry`).

A deletion in the store writes a tombstone, which expires. If the old value is still stored behind
it, the deleted timer then reappears, and would run its task again. 0.9.0 left the value there, and
a killed broker can put it back (docs/internals/adr/0039).

A timer is judged ended only on evidence, because removing one that waits would lose its task.
"""

from datetime import datetime, timedelta
from enum import Enum
from typing import Final

from msgspec import Struct

from crewlet.node.tasks.rows import TaskRow
from crewlet.node.timer_rows import Kind

ROW_LASTS: Final = timedelta(days=7)
"""The TTL that older releases gave to a task's row."""

MARGIN: Final = timedelta(minutes=1)
"""A scheduler that has run for this long after a timer's time has acted on it."""

LONGEST_BACKLOG: Final = timedelta(hours=1)
"""A scheduler that has run for this long has released all tasks that were overdue at its start."""


class Verdict(Enum):
    """What has become of a timer's task."""

    WAITS = "waits"
    ENDED = "ended"
    LOST_SEND = "lost_send"
    """Its task has ended, and the returned timer has made the node lose a new task with that id."""


class Evidence(Struct, frozen=True, kw_only=True):
    """What is stored about a timer and about its task.

    - `at`: the timer's time.
    - `scheduler_ran_until`: until when a scheduler has run; None if none is known.
    - `is_deleted`: a tombstone covers the timer.
    - `is_cancelled`: the task was cancelled after the timer was written.
    - `row`: the task's row, or None if it has none.
    - `renewed_at`: a starting node of 0.9.1 wrote a row for an overdue task. This is the time of
      that write, or None if `row` was written in another way.

    Only for an expiry:

    - `is_in_inbox`: whether the task is in its inbox; None if that is not known.
    - `has_begun`: the task's start is recorded.
    - `expired_before_sent`: the id got the result "expired", and `row` is of a later send.
    """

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
    """Whether the row is an old one of 0.9.1 that has come back after the task was released.

    The release wrote a newer row over the one that 0.9.1 had written at its start, but may have
    left that one stored. When the newer row expires after a week, the older one shows again.
    """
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
    """Whether the send's row is still there about a week after the task was due.

    It then proves nothing. The row that the release wrote over it may have expired first: by a
    second, or by longer after a restore.
    """
    return _has_row_of_send(timer) and timer.at + ROW_LASTS < timer.now + MARGIN


def _has_lost_a_send(timer: Evidence) -> bool:
    """Whether the returned timer has kept a later task with the same id from running."""
    if timer.kind == "expiry":
        return timer.expired_before_sent
    return _has_row_of_send(timer) and _scheduler_ran_past(timer, timer.at + ROW_LASTS)


def _is_needless(expiry: Evidence) -> bool:
    """Whether the expiry timer can be removed.

    A wrong removal is harmless: a late task also expires when its seat fetches it.
    """
    if expiry.has_begun:
        return True
    if expiry.is_in_inbox is None:
        return _scheduler_ran_past(expiry, expiry.at)
    return not expiry.is_in_inbox


def _scheduler_ran_past(timer: Evidence, at: datetime) -> bool:
    """Whether a scheduler ran for MARGIN after `at`.

    `scheduler_ran_until` is by the broker's clock. A host may give its node a clock that is behind,
    so the earlier of the two times counts.
    """
    ran_until = timer.scheduler_ran_until
    return ran_until is not None and at + MARGIN < min(ran_until, timer.now)
