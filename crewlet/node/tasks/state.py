"""Decides whether a task is delayed, waiting, running, done or failed. No I/O.

No single row has that state. It follows from the task's own row, its result in the ledger of
finished turns, and what the node that runs its seat sees.
"""

from typing import Final

from msgspec import Struct, structs

from crewlet.common.task_status import CHECK_FAILED, TaskStatus, Wait
from crewlet.node.tasks.progress import final_row
from crewlet.node.tasks.rows import TaskRow
from crewlet.turns.attempt import FINISHED
from crewlet.turns.ledger.store import LedgerRow

NO_SUCH_TASK: Final = "the seat has no task with this id; an id is kept for seven days"
HAS_ENDED: Final = "the task had already ended"
NOT_DELAYED: Final = "the task is not delayed any more"
IS_SHARED: Final = "its turn also serves other tasks, so it goes on"


class Activity(Struct, frozen=True, kw_only=True):
    """What the seat's owner sees of a task.

    `is_running`: it has a turn, an open run or an open question to a colleague. `is_shared`: one of
    these also serves another task."""

    is_running: bool = False
    is_shared: bool = False
    progress: str = ""
    waits: tuple[Wait, ...] = ()


class Facts(Struct, frozen=True, kw_only=True):
    """All that is known of a task.

    `task` is its own row, and `worked` its row in the ledger of finished turns. Each is None if it
    is not stored. If `worked` has no result, the task's turn is suspended.
    """

    task: TaskRow | None = None
    worked: LedgerRow | None = None
    activity: Activity = Activity()


def status_of(handle: str, id: str, facts: Facts) -> TaskStatus:
    """Return the task's status. A recorded end outranks all else."""
    task = facts.task or TaskRow(handle)
    status = TaskStatus(handle=handle, id=id, state="unknown", cancel_requested=task.cancelled)
    if (end := final_row(task, facts.worked)) is not None:
        has_answer = end.outcome == FINISHED
        has_failed_check = has_answer and end.verdict == "failed"
        return structs.replace(
            status,
            state="done" if has_answer and not has_failed_check else "failed",
            answer=(end.answer or "") if has_answer else None,
            outcome=CHECK_FAILED if has_failed_check else end.outcome,
            reason=(end.work or "") if has_failed_check else end.reason,
            work=end.work or "",
            verdict=end.verdict or "",
        )
    if facts.activity.is_running or facts.worked is not None:
        progress, waits = facts.activity.progress, facts.activity.waits
        return structs.replace(status, state="running", progress=progress, waits=waits)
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
