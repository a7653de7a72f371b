"""Background tasks that their owner keeps and ends. The event loop holds only weak references."""

import asyncio
from collections.abc import Coroutine, Iterator
from typing import Any


class Tasks:
    """The tasks of one owner that have not ended, in the order of their start."""

    def __init__(self) -> None:
        self._running: dict[asyncio.Task[Any], None] = {}

    def __len__(self) -> int:
        return len(self._running)

    def __iter__(self) -> Iterator[asyncio.Task[Any]]:
        return iter(list(self._running))

    def start[T](self, work: Coroutine[Any, Any, T], **options: Any) -> asyncio.Task[T]:
        """Run `work`. The options are those of `asyncio.create_task`."""
        task = asyncio.create_task(work, **options)
        self._running[task] = None
        task.add_done_callback(self._running.pop)
        return task

    def cancel(self) -> None:
        for task in self:
            task.cancel()

    async def stop(self, grace_s: float = 0.0) -> None:
        """Give the tasks `grace_s` seconds to end, then cancel the rest and wait for them."""
        if self and grace_s:
            await asyncio.wait(list(self), timeout=grace_s)
        await cancel_and_wait(*self)


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel the tasks and wait until they have ended. Their errors are not raised here."""
    running = [task for task in tasks if task is not None and task.cancel()]
    if running:
        await asyncio.wait(running)
