"""Calls a user's `reflect` function: an async one on the loop, a plain one in its own thread.

Some plain functions cannot work in a thread, because they create asyncio tasks or use an SQLite
connection of the main thread. The first call shows that by its error. The function is then called
on the node's loop from now on, with a warning.
"""

import asyncio
import functools
import inspect
import threading
from collections.abc import Callable
from typing import Any, Final

import structlog

from crewlet.agents.handlers.overdue import CANCEL_GRACE_S, disown
from crewlet.common.user_code import is_async, run_in_thread
from crewlet.common.user_code.loops import LoopBorrower
from crewlet.events import Event

_NO_LOOP: Final = (
    "no running event loop",
    "Non-thread-safe operation invoked on an event loop other than the current one",
)
"""asyncio's errors for a call that needs the loop's thread. The second is of debug mode only."""

_OTHER_THREAD: Final = "SQLite objects created in a thread can only be used in that same thread"
"""Part of sqlite3's error, which libraries such as SQLAlchemy wrap in their own."""

_ON_LOOP: Final = "it cannot run in a thread, so it now runs on the node's loop and must not block"

log = structlog.get_logger(__name__)


def _is_in_wrong_thread(error: BaseException | None) -> bool:
    """Whether an SQLite connection or a `threading.local` was used outside its thread."""
    if isinstance(error, AttributeError):
        return isinstance(error.obj, threading.local)
    return _OTHER_THREAD in str(error)


class ReflectFunction:
    """Wraps one `reflect` function. Its result is awaited if it is awaitable, and then ignored."""

    def __init__(self, function: Callable[[Event], object]) -> None:
        self._function = function
        self._borrower = LoopBorrower()
        self._needs_loop = is_async(function)
        self._has_warned = False
        self._tasks: set[asyncio.Task[BaseException | None]] = set()
        while isinstance(function, functools.partial):
            function = function.func
        self.name: str = getattr(function, "__name__", type(function).__name__)

    async def call(
        self, event: Event, timeout_s: float, on_overdue: Callable[[], None]
    ) -> BaseException | None:
        """Call the function, and return its error or None. If it is cancelled, a TimeoutError.

        If a late call cannot be cancelled, this calls `on_overdue` and waits for its end, so that
        calls never pile up. If this coroutine is itself cancelled, it does not wait.
        """
        threads: list[asyncio.Future[Any]] = []
        task = asyncio.create_task(self._error_of(event, threads), name=f"reflect {event.id}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        try:
            await asyncio.wait({task}, timeout=timeout_s)
        finally:
            is_late = task.cancel()
        if not is_late:
            return RuntimeError("it cancelled itself") if task.cancelled() else task.result()
        _, running = await asyncio.wait({task, *threads}, timeout=CANCEL_GRACE_S)
        if running:
            on_overdue()
            await asyncio.wait(running)
        if not task.cancelled():
            return task.result()
        if threads and _has_returned(threads[-1]):
            return None  # a retry would repeat its work
        return TimeoutError(f"it did not end within {timeout_s:.0f} s")

    async def stop(self) -> None:
        """Disown the calls that ignore their cancellation, so that the process can exit."""
        if self._tasks:
            _, running = await asyncio.wait(self._tasks, timeout=CANCEL_GRACE_S)
            for task in running:
                disown(task)

    async def _error_of(
        self, event: Event, threads: list[asyncio.Future[Any]]
    ) -> BaseException | None:
        """Call the function once and return its error.

        If that starts a thread, its future is added to `threads`, so that `call` can wait for it.
        """
        is_on_loop = self._needs_loop
        try:
            if is_on_loop:
                result = self._function(event)
            else:
                result = await self._in_thread(event, threads)
            if inspect.isawaitable(result):
                await result
        except (Exception, SystemExit) as error:  # asyncio would stop the node for a SystemExit
            if is_on_loop or not _is_in_wrong_thread(error):
                return error
            self._move_to_loop()
            again = await self._error_of(event, threads)
            self._needs_loop = not _is_in_wrong_thread(again)  # else it belongs to a third thread
            return again
        return None

    async def _in_thread(self, event: Event, threads: list[asyncio.Future[Any]]) -> object:
        """Call the function in a thread. If it turns out to need the node's loop, call it there.

        A plain function that makes a task, like `lambda event: asyncio.gather(...)`, works only on
        that loop. Its first call shows that.
        """
        function = self._borrower.with_loop(self._on_lent_loop)
        threads.append(thread := run_in_thread(function, event, f"reflect {event.id}"))
        try:
            result = await asyncio.shield(thread)  # only this future shows when the thread ends
        except RuntimeError as error:
            if str(error) not in _NO_LOOP:
                raise
        else:
            if not asyncio.isfuture(result) or result.get_loop() is asyncio.get_running_loop():
                return result
        self._move_to_loop()
        return self._function(event)

    def _move_to_loop(self) -> None:
        self._needs_loop = True
        if not self._has_warned:
            self._has_warned = True
            fix = "declare it with `async def`"
            log.warning("reflect_on_loop", function=self.name, reason=_ON_LOOP, fix=fix)

    def _on_lent_loop(self, event: Event) -> object:
        """Call the function. This runs in the thread, which has a borrowed event loop.

        If the function returns a future without a task, as `run_in_executor` does, that work has
        already begun. So it is finished here, and is not repeated on the node's loop.
        """
        result = self._function(event)
        if not asyncio.isfuture(result):
            return result
        loop = result.get_loop()
        if loop.is_running() or asyncio.all_tasks(loop):
            return result
        self._move_to_loop()
        while not result.done():  # another thread may set it without waking this loop
            loop.run_until_complete(asyncio.wait([result], timeout=0.1))
        return result.result()


def _has_returned(thread: asyncio.Future[Any]) -> bool:
    """Whether the function has done all its work, and not only made a coroutine for it."""
    return thread.exception() is None and not inspect.isawaitable(thread.result())
