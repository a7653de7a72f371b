"""Awaits a step's coroutine in its caller's asyncio task, unless a thread must outlive the caller.

A task of its own would hide the caller's from the step. SQLAlchemy's `async_scoped_session` and
anyio's cancel scopes belong to a task, so the step would commit another session than the handler's.

A cancellation stops no thread. So if the caller is cancelled while the coroutine is in
`asyncio.to_thread`, the coroutine is not cancelled, and another task can await its rest.
"""

import asyncio
import inspect
from collections.abc import Coroutine, Generator
from contextvars import ContextVar
from typing import Any


class Detachable[T]:
    """`scope` is `value` while the coroutine runs, and in the tasks and timers that it starts.

    If awaiting it raises CancelledError and `is_detached` is true, await it again in another task.
    """

    def __init__(
        self, coroutine: Coroutine[Any, Any, object], scope: ContextVar[T], value: T
    ) -> None:
        self.is_detached = False
        self._coroutine = coroutine
        self._scope = scope
        self._value = value
        self._awaited: Any = None  # what the coroutine has last yielded to its task

    def __await__(self) -> Generator[Any, None, object]:
        error = (yield from self._pass_on()) if self.is_detached else None
        while True:
            try:
                with self._scope.set(self._value):
                    coroutine = self._coroutine
                    self._awaited = coroutine.throw(error) if error else coroutine.send(None)
            except StopIteration as end:
                return end.value
            finally:
                error = None  # its traceback holds this frame
            if self.is_detached or not _is_in_thread(self._coroutine):
                error = yield from self._pass_on()
            else:
                error = yield from self._wait_for_thread()

    def _pass_on(self) -> Generator[Any, None, BaseException | None]:
        """Do what a plain `await` does. Return the error that the task has thrown in, if any."""
        try:
            yield self._awaited
        except BaseException as error:
            return error
        return None

    def _wait_for_thread(self) -> Generator[Any, None, BaseException | None]:
        """Like `_pass_on`, but raise a cancellation that comes from outside the coroutine."""
        waiter = _Waiter(self._scope)
        self._awaited.add_done_callback(waiter.wake)
        try:
            yield from waiter.__await__()
        except asyncio.CancelledError as cancellation:
            if waiter.cancelled_in is not self._value:
                self.is_detached = True
                raise
            self._awaited.cancel()  # by the coroutine's own time limit or TaskGroup
            return cancellation
        return None


class _Waiter(asyncio.Future[None]):
    """Takes a cancellation in place of a thread's future, and notes the scope of its sender."""

    def __init__(self, scope: ContextVar[Any]) -> None:
        super().__init__()
        self._scope = scope
        self.cancelled_in: object = None

    def wake(self, _: object) -> None:
        if not self.done():
            self.set_result(None)

    def cancel(self, msg: object = None) -> bool:
        self.cancelled_in = self._scope.get()
        return super().cancel(msg)


def _is_in_thread(awaited: object) -> bool:
    """Whether this coroutine, or one that it awaits, is in `asyncio.to_thread`."""
    while inspect.iscoroutine(awaited):
        if awaited.cr_code.co_name == "to_thread":
            return True
        awaited = awaited.cr_await
    return False
