"""Keeps the stored steps of waiting tasks in memory, so that a resumed turn need not read them.

A handler starts at its first line after each wait. Without the cache, its 100th wait would cost a
hundred reads.
"""

from collections import Counter
from typing import Final

from actors.fleet.lease import Fence
from crewlet.events.bodies.tasks import TaskRef
from crewlet.turns.durable.rows import ROW_BYTES, StoredStep, TaskSteps, is_same_task, since_of

MAX_BYTES: Final = 32 * 1024 * 1024
"""For all seats of a node. Beyond it, the task that has waited longest is dropped."""

type _Key = tuple[str, str]


class StepCache:
    """The rows of waiting tasks, by seat and event id.

    Only a seat's owner writes steps, so a copy is whole for as long as the lease lasts under which
    it was read, unless two turns of the task overlap.
    """

    def __init__(self) -> None:
        self._kept: dict[_Key, tuple[Fence, TaskSteps, int]] = {}
        self._bytes = 0
        self._turns: Counter[_Key] = Counter()
        self._overlapped: set[_Key] = set()

    def take(self, handle: str, task: TaskRef, fence: Fence | None) -> TaskSteps | None:
        """Begin a turn's use of the task's rows, and return them if they are here.

        Call `give_back` when the turn has ended, whatever this returns.
        """
        key = (handle, task.id)
        if self._turns[key]:
            self._overlapped.add(key)
        self._turns[key] += 1
        if (kept := self._drop(key)) is None:
            return None
        read_under, steps = kept
        is_whole = read_under == fence and is_same_task(steps.since, since_of(task))
        return steps if is_whole else None

    def give_back(
        self, handle: str, task: str, fence: Fence | None, steps: TaskSteps | None
    ) -> None:
        """End a turn's use of the task's rows. Pass them as `steps` if the task now waits."""
        key = (handle, task)
        if steps is not None and fence is not None and key not in self._overlapped:
            self._kept[key] = (fence, steps, steps.size)
            self._bytes += steps.size
            while self._bytes > MAX_BYTES:
                self._drop(next(iter(self._kept)))
        self._turns[key] -= 1
        if not self._turns[key]:
            del self._turns[key]
            self._overlapped.discard(key)

    def add(self, handle: str, key: str, stored: StoredStep) -> None:
        """Note a signal or an answer that this node has stored, unless it is large."""
        if (kept := self._kept.get((handle, stored.row.task))) and len(stored.value) <= ROW_BYTES:
            kept[1].remember(key, stored)

    def row(self, handle: str, task: str, key: str) -> StoredStep | None:
        kept = self._kept.get((handle, task))
        return kept[1].known(key) if kept else None

    def forget(self, handle: str, task: str) -> None:
        self._drop((handle, task))

    def _drop(self, key: _Key) -> tuple[Fence, TaskSteps] | None:
        if (kept := self._kept.pop(key, None)) is None:
            return None
        self._bytes -= kept[2]
        return kept[0], kept[1]
