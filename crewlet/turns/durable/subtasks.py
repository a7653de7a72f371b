"""Looks at a handler's subtasks: the asyncio tasks of its `gather` and `TaskGroup` calls.

`turn.wait` suspends a handler only when none of its subtasks can go on. asyncio has no public way
to ask that, so this reads the private fields behind `asyncio.print_call_graph`. No I/O.
"""

import asyncio
import inspect
from collections.abc import Collection
from typing import Any, Final

type Subtask = asyncio.Task[Any]

YIELDS_TO_FIRST_STEP: Final = 3
"""After so many `sleep(0)`, a task that was just created has reached its first step."""

_COROUTINES_THAT_AWAIT_TASKS: Final = frozenset({"TaskGroup._aexit", "_wait"})
"""asyncio's own coroutines behind the end of a `TaskGroup` and behind `asyncio.wait`."""


def is_cancelling(subtask: Subtask) -> bool:
    """Inside a detached step, `subtask.cancelling()` may answer for that step; see `Detachable`."""
    return type(subtask).cancelling(subtask) > 0


def ancestors(subtask: Subtask) -> set[Subtask]:
    """Return the tasks that await this one, directly or through others."""
    found: set[Subtask] = set()
    todo = [subtask]
    while todo:
        parents = set(getattr(todo.pop(), "_asyncio_awaited_by", None) or ()) - found
        found |= parents
        todo += parents
    return found


def may_be_left_behind(subtask: Subtask, root: Subtask) -> bool:
    """Whether the handler, whose own task is `root`, may go on while this subtask has not ended."""
    if subtask is root:
        return False
    above = ancestors(subtask)
    return root not in above or not all(map(_awaits_all, above))


def _awaits_all(task: Subtask) -> bool:
    """Whether the task only awaits others, and not just the first of them."""
    coroutine: object = task.get_coro()
    while inspect.iscoroutine(coroutine):
        if coroutine.cr_code.co_qualname == "_wait" and (frame := coroutine.cr_frame):
            return frame.f_locals.get("return_when") == asyncio.ALL_COMPLETED
        coroutine = coroutine.cr_await
    return _only_awaits_tasks(task)


def is_any_at_work(root: Subtask, waiting: Collection[Subtask]) -> bool:
    """Whether the handler's own task, or a subtask of it, may yet begin a step by itself.

    `root` is the handler's own task, and `waiting` has the tasks that are inside `turn.wait`. Those
    begin no step, and neither does a task that only awaits other tasks.
    """
    if root in waiting:  # common case, which spares a look at all tasks of the node
        return False
    if root.done() or not _only_awaits_tasks(root):
        return True
    others = (task for task in asyncio.all_tasks() if task not in waiting)
    return any(root in ancestors(task) and not _only_awaits_tasks(task) for task in others)


def _only_awaits_tasks(subtask: Subtask) -> bool:
    awaited = getattr(subtask, "_fut_waiter", None)
    if awaited is None or awaited.done():  # it is about to run
        return False
    if isinstance(awaited, asyncio.Task) or type(awaited).__name__ == "_GatheringFuture":
        return True
    coroutine: object = subtask.get_coro()
    while inspect.iscoroutine(coroutine):
        if coroutine.cr_code.co_qualname in _COROUTINES_THAT_AWAIT_TASKS:
            return True
        coroutine = coroutine.cr_await
    return False
