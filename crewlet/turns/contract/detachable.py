"""Awaits a step's coroutine in its caller's asyncio task, unless a thread must outlive the caller.

A task of its own would hide the caller's from the step. SQLAlchemy's `async_scoped_session` and
anyio's cancel scopes belong to a task, so the step would commit another session than the handler's.

A cancellation stops no thread. So if the caller is cancelled while the coroutine is in
`asyncio.to_thread`, the coroutine is not cancelled, and another task can await its rest.
A time limit or a `TaskGroup` that it has entered still names the caller's task, so `hand_over`
sends their cancellations to that other task. A cancel scope of anyio cannot change its task, so a
coroutine that is inside one of its own is cancelled.
"""

import asyncio
import inspect
import sys
from collections.abc import Coroutine, Generator
from contextvars import ContextVar
from functools import partial
from typing import Any, Final

_REDIRECTED: Final = ("cancel", "uncancel", "cancelling", "done")
"""The methods of its task that a time limit or a `TaskGroup` calls."""


class Detachable[T]:
    """`scope` is `value` while the coroutine runs, and in the tasks and timers that it starts.

    If awaiting it raises CancelledError and `is_detached` is true, await it again in another task,
    and pass that to `hand_over`.
    """

    def __init__(
        self, coroutine: Coroutine[Any, Any, object], scope: ContextVar[T], value: T
    ) -> None:
        self.is_detached = False
        self._coroutine = coroutine
        self._scope = scope
        self._value = value
        self._awaited: Any = None  # what the coroutine has last yielded to its task
        self._is_resumed = False

    def hand_over(self, caller: asyncio.Task[Any], heir: asyncio.Task[Any]) -> None:
        """Until `heir` ends, what the coroutine does to cancel `caller` cancels `heir` instead."""
        if caller not in _HEIRS:
            _HEIRS[caller] = {}
            # asyncio has no hook for this, but it calls these methods by name.
            for name in _REDIRECTED:
                setattr(caller, name, partial(getattr(Detachable, f"_{name}"), caller))
        _HEIRS[caller][self] = heir
        heir.add_done_callback(lambda _: self._release(caller))

    def _release(self, caller: asyncio.Task[Any]) -> None:
        del _HEIRS[caller][self]
        if not _HEIRS[caller]:
            del _HEIRS[caller]
            for name in _REDIRECTED:
                delattr(caller, name)

    @staticmethod
    def _cancel(caller: asyncio.Task[Any], msg: object = None) -> bool:
        for call, heir in _HEIRS.get(caller, {}).items():
            if call._scope.get() is call._value:
                # A task that is cancelled before its start would never resume the coroutine.
                return bool((heir if call._is_resumed else call._awaited).cancel(msg))
        return type(caller).cancel(caller, msg)

    @staticmethod
    def _uncancel(caller: asyncio.Task[Any]) -> int:
        for call, heir in _HEIRS.get(caller, {}).items():
            if call._scope.get() is call._value:
                return heir.uncancel()
        return type(caller).uncancel(caller)

    @staticmethod
    def _cancelling(caller: asyncio.Task[Any]) -> int:
        """A `TaskGroup` that fails cancels its task again if this is above 0."""
        for call, heir in _HEIRS.get(caller, {}).items():
            if call._scope.get() is call._value:
                return heir.cancelling()
        return type(caller).cancelling(caller)

    @staticmethod
    def _done(caller: asyncio.Task[Any]) -> bool:
        """A `TaskGroup` asks this in a failed child's callback. If true, it cancels nothing."""
        for call, heir in _HEIRS.get(caller, {}).items():
            if call._scope.get() is call._value and asyncio.current_task() is None:
                return heir.done()
        return type(caller).done(caller)

    def __await__(self) -> Generator[Any, None, object]:
        self._is_resumed = self.is_detached
        callers_scope = _anyio_scope()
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
            # A user's own `to_thread` may also yield None, as anyio does before it starts a thread.
            is_in_thread = self._awaited is not None and _is_in_thread(self._coroutine)
            can_detach = is_in_thread and _anyio_scope() is callers_scope
            if self.is_detached or not can_detach:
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
        waiter = _Waiter(self._scope, self._value)
        self._awaited.add_done_callback(waiter.wake)
        try:
            yield from waiter.__await__()
        except asyncio.CancelledError as cancellation:
            if not waiter.is_cancelled_in_scope:
                self.is_detached = True
                raise
            self._awaited.cancel()  # by the coroutine's own time limit or TaskGroup
            return cancellation
        return None


_HEIRS: Final[dict[asyncio.Task[Any], dict[Detachable[Any], asyncio.Task[Any]]]] = {}
"""For each caller, its detached coroutines and the tasks that now await them."""


class _Waiter(asyncio.Future[None]):
    """Takes a cancellation in place of a thread's future, and notes if the coroutine sent one."""

    def __init__(self, scope: ContextVar[Any], value: object) -> None:
        super().__init__()
        self._scope = scope
        self._value = value
        self.is_cancelled_in_scope = False

    def wake(self, _: object) -> None:
        if not self.done():
            self.set_result(None)

    def cancel(self, msg: object = None) -> bool:
        self.is_cancelled_in_scope |= self._scope.get() is self._value
        return super().cancel(msg)


def _anyio_scope() -> object:
    """Return the current task's innermost cancel scope, or None. anyio has no call for that."""
    states = getattr(sys.modules.get("anyio._backends._asyncio"), "_task_states", {})
    return getattr(states.get(asyncio.current_task()), "cancel_scope", None)


def _is_in_thread(awaited: object) -> bool:
    """Whether this coroutine, or one that it awaits, is in `asyncio.to_thread`."""
    while inspect.iscoroutine(awaited):
        if awaited.cr_code.co_name == "to_thread":
            return True
        awaited = awaited.cr_await
    return False
