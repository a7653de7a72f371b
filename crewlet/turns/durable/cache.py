"""Keeps the stored steps of waiting tasks in memory, so that a resumed turn need not read them.

A handler starts at its first line after each wait. Without the cache, its 100th wait would cost a
hundred reads.
"""

from collections import Counter
from typing import Final, NamedTuple

from actors.fleet.lease import Fence
from crewlet.events.bodies.tasks import TaskRef
from crewlet.turns.durable.rows import ROW_BYTES, StoredStep, TaskSteps, is_same_task, since_of

MAX_BYTES: Final = 32 * 1024 * 1024
"""For all seats of a node. Beyond it, the task that has waited longest is dropped."""

type _TaskKey = tuple[str, str]  # the seat's handle and the task's id


class _Entry(NamedTuple):
    fence: Fence  # of the lease under which the steps were read
    steps: TaskSteps
    size: int  # as counted in `_bytes`; `steps` may have grown since


class StepCache:
    """The rows of waiting tasks, by seat and event id.

    Only a seat's owner writes steps, so a cached copy is complete while this node keeps the lease
    under which it was read. If two turns of a task overlap, each lacks the other's steps, so
    neither's copy is cached.
    """

    def __init__(self) -> None:
        self._entries: dict[_TaskKey, _Entry] = {}
        self._bytes = 0
        self._running_turns: Counter[_TaskKey] = Counter()
        self._overlapped: set[_TaskKey] = set()

    def take(self, handle: str, task: TaskRef, fence: Fence | None) -> TaskSteps | None:
        """Begin a turn's use of the task's rows, and return them if they are here.

        Call `give_back` when the turn has ended, whatever this returns.
        """
        key = (handle, task.id)
        if self._running_turns[key]:
            self._overlapped.add(key)
        self._running_turns[key] += 1
        if (entry := self._drop(key)) is None:
            return None
        # A later task may reuse the id, and must not get the earlier one's steps.
        is_valid = entry.fence == fence and is_same_task(entry.steps.since, since_of(task))
        return entry.steps if is_valid else None

    def give_back(
        self, handle: str, task: str, fence: Fence | None, steps: TaskSteps | None
    ) -> None:
        """End a turn's use of the task's rows. Pass them as `steps` if the task now waits."""
        key = (handle, task)
        if steps is not None and fence is not None and key not in self._overlapped:
            self._entries[key] = _Entry(fence, steps, steps.size)
            self._bytes += steps.size
            while self._bytes > MAX_BYTES:
                self._drop(next(iter(self._entries)))
        self._running_turns[key] -= 1
        if not self._running_turns[key]:
            del self._running_turns[key]
            self._overlapped.discard(key)

    def add(self, handle: str, key: str, stored: StoredStep) -> None:
        """Note a signal or an answer that this node has stored, unless it is large."""
        entry = self._entries.get((handle, stored.row.task))
        if entry and len(stored.value) <= ROW_BYTES:
            entry.steps.remember(key, stored)

    def row(self, handle: str, task: str, key: str) -> StoredStep | None:
        entry = self._entries.get((handle, task))
        return entry.steps.known(key) if entry else None

    def forget(self, handle: str, task: str) -> None:
        self._drop((handle, task))

    def _drop(self, key: _TaskKey) -> _Entry | None:
        if (entry := self._entries.pop(key, None)) is None:
            return None
        self._bytes -= entry.size
        return entry
