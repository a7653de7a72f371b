"""Looks at a handler's subtasks: the asyncio tasks of its `gather` and `TaskGroup` calls.

It reads the graph that asyncio keeps for `asyncio.print_call_graph`. No I/O.
"""

import asyncio
import inspect
from collections.abc import Collection
from typing import Any, Final

type Subtask = asyncio.Task[Any]

LOOP_ROUNDS: Final = 3
"""The rounds of the event loop in which a task that was just created comes to its first step."""

_JOINING: Final = frozenset({"TaskGroup._aexit", "_wait"})
"""The coroutines in which asyncio waits for other tasks."""


def ancestors(subtask: Subtask) -> set[Subtask]:
    """Return the tasks that await this one, directly or through others."""
    found: set[Subtask] = set()
    todo = [subtask]
    while todo:
        parents = set(getattr(todo.pop(), "_asyncio_awaited_by", None) or ()) - found
        found |= parents
        todo += parents
    return found


def is_any_at_work(root: Subtask, waiting: Collection[Subtask]) -> bool:
    """Whether the handler's own task, or a subtask of it, may yet begin a step by itself.

    That is so unless each is one of the `waiting` ones, or only awaits other subtasks.
    """
    if root in waiting:  # common case, which spares a look at all tasks of the node
        return False
    if root.done() or not _joins(root):
        return True
    others = (task for task in asyncio.all_tasks() if task not in waiting)
    return any(root in ancestors(task) and not _joins(task) for task in others)


def _joins(subtask: Subtask) -> bool:
    awaited = getattr(subtask, "_fut_waiter", None)
    if awaited is None or awaited.done():  # it is about to run
        return False
    if isinstance(awaited, asyncio.Task) or type(awaited).__name__ == "_GatheringFuture":
        return True
    coroutine: object = subtask.get_coro()
    while inspect.iscoroutine(coroutine):
        if coroutine.cr_code.co_qualname in _JOINING:
            return True
        coroutine = coroutine.cr_await
    return False
