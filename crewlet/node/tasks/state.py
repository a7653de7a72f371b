"""Decides the state of a task from what is stored and what its seat's owner sees. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct, structs

from crewlet.events.ids import is_derived, is_named
from crewlet.node.progress import final_row
from crewlet.node.task_rows import TaskRow
from crewlet.task_status import TaskStatus
from crewlet.turns.attempt import FINISHED
from crewlet.turns.ledger import Worked

NO_SUCH_TASK: Final = "the seat has no task with this id; an id is kept for seven days"
HAS_ENDED: Final = "the task had already ended"
IS_SHARED: Final = "its turn also serves other tasks, so it goes on"


class Activity(Struct, frozen=True, kw_only=True):
    """What the seat's owner sees of a task.

    `is_running`: it has a turn, an open run or an open question to a colleague. `is_shared`: one of
    these also serves another task."""

    is_running: bool = False
    is_shared: bool = False
    progress: str = ""


class Facts(Struct, frozen=True, kw_only=True):
    """`worked` is the task's row in the ledger. Without a result, its turn has suspended."""

    task: TaskRow | None = None
    worked: Worked | None = None
    activity: Activity = Activity()


def status_of(handle: str, id: str, facts: Facts) -> TaskStatus:
    """A recorded end outranks all else."""
    task = facts.task or TaskRow(handle)
    status = TaskStatus(handle=handle, id=id, state="unknown", cancel_requested=task.cancelled)
    if (end := final_row(task, facts.worked)) is not None:
        is_done = end.outcome == FINISHED
        return structs.replace(
            status,
            state="done" if is_done else "failed",
            answer=(end.answer or "") if is_done else None,
            outcome=end.outcome,
            reason=end.reason,
            work=end.work or "",
            verdict=end.verdict or "",
        )
    if facts.activity.is_running or facts.worked is not None:
        return structs.replace(status, state="running", progress=facts.activity.progress)
    if task.due_at is not None:
        return structs.replace(status, state="delayed", due_at=task.due_at)
    return status if facts.task is None else structs.replace(status, state="waiting")


def why_not_cancelled(status: TaskStatus, activity: Activity) -> str:
    """Return why a cancel leaves the task as it is, or '' if it may be cancelled."""
    if status.state == "unknown":
        return NO_SUCH_TASK
    if status.has_ended:
        return HAS_ENDED
    return IS_SHARED if activity.is_shared else ""


def tasks_among(triggers: Iterable[str]) -> set[str]:
    """Leave out colleagues' replies and the ends of runs, which only continue a task."""
    return {id for id in triggers if is_named(id) or not is_derived(id)}
