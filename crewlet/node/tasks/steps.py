"""Lists the stored results of a task's `turn.step` calls, and erases them after the task.

A task's id can be used again after a week. So steps are stored under both the id and the time when
the task was sent. The steps of an earlier task with the same id are neither listed nor kept.
"""

from collections.abc import Collection
from datetime import datetime

from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.sweep import Rule, erase_ended
from crewlet.broker.coordination.table import Row
from crewlet.events.bodies.tasks import TaskRef
from crewlet.events.ids import is_named
from crewlet.node.tasks.ids import KEPT
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.turns.durable.rows import SAME_TASK, STEPS, StepRow, TaskSteps, task_of, task_prefix


def is_row_of(row: TaskRow | None, task: TaskRef) -> bool:
    """Whether `row` belongs to this task, and not to a later task that has reused its id.

    `row.since` is the time under which the row's steps are stored, so it decides if it is set.
    Otherwise a row that is newer than the task by SAME_TASK or more is a later task's. But a retry
    (`replayed`) renews `row.at`, so a retried row always matches. If the retry fails too, the
    task's own time is in `failed_at`.
    """
    if row is None:
        return False
    if row.since is not None:
        return abs(row.since - task.at) < SAME_TASK
    # A row without `id` is that of a colleague's consult, whose event id is never used again.
    if row.replayed or row.at is None or not row.id:
        return True
    return min(row.at, row.failed_at or row.at) - task.at < SAME_TASK


async def stored_steps(store: Store, handle: str, event_id: str, row: TaskRow | None) -> TaskSteps:
    """Return the steps of the task that has this id now. Raises StoreUnavailable."""
    keys = await archive_of(store).names(STEPS.bucket, task_prefix(handle, event_id))
    tasks = (task_of(key, event_id) for key in keys if ".signal" not in key)
    task = max(tasks, key=lambda one: one.at, default=None)
    if task is None or not (row is None or is_row_of(row, task)):
        # The task has no steps yet. If its time is unknown too, the key "..0" gives the time 0.
        at = row and (row.since or row.due_at or row.at)
        task = TaskRef(event_id, at) if at else task_of("..0", event_id)
    return TaskSteps(store, handle, task, keys)


async def erase_steps(store: Store, handle: str, event_id: str) -> None:
    """Erase the steps and signals of all tasks that have had this id. Raises StoreUnavailable."""
    prefix = task_prefix(handle, event_id)
    if rows := await store.list(STEPS.bucket, prefix):
        await archive_of(store).erase(STEPS.bucket, prefix, max(one.revision for one in rows))


class EndedSteps:
    """Erases the steps that no task needs any more. Methods raise StoreUnavailable.

    Use it after the tasks' rows are swept, because a step is kept while its task has a row.
    """

    def __init__(
        self, store: Store, rows: TaskRows, open_ids: Collection[str], now: datetime
    ) -> None:
        self._store = store
        self._rows = rows
        self._open_ids = open_ids
        self._now = now
        self._last_read: tuple[str, TaskRow | None] = ("", None)
        """A cache of one task: its event id, and its row if it has one."""

    async def erase(self) -> None:
        """Erase the steps that are older than KEPT, and whose task has ended and has no row."""
        rule = Rule(STEPS, KEPT, lambda step: step.at, self._is_needed)
        await erase_ended(self._store, rule, self._now)

    async def erase_of(self, handle: str, event_id: str) -> None:
        """Erase the unneeded steps of one task that has lasted long.

        `erase` may miss them. It reads rows in the order of their writes, and stops at the first
        young one. A sweep writes the rows that are still needed again, so they follow young ones.
        """
        for row in await STEPS.readable(self._store, task_prefix(handle, event_id)):
            if row.value.at + KEPT <= self._now and not await self._is_needed(row):
                await STEPS.discard(self._store, row.key, row.revision)

    async def _is_needed(self, row: Row[StepRow]) -> bool:
        step = row.value
        if step.task in self._open_ids:
            return True
        if not is_named(step.task):  # no row: it was sent without an id, and is no consult
            return False
        if self._last_read[0] != step.task:  # the steps of a task mostly lie side by side
            self._last_read = (step.task, await self._rows.get(step.task))
        return is_row_of(self._last_read[1], task_of(row.key, step.task, step.since))
