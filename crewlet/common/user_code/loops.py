"""Lends an event loop to each call of a plain function, although each call has a new thread.

A user's synchronous handler may call a framework's `run_sync`. That uses its thread's loop, leaves
it open, and binds the connections that it keeps to it. With a new loop for each call, those
connections fail or leak. Reusing the threads would solve that too, but a thread would carry an open
transaction into the next turn.
"""

import asyncio
import atexit
import inspect
import itertools
import os
import threading
import weakref
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import structlog

CANCEL_TIMEOUT_S: Final = 1.0
"""How long the tasks that a call has left get to handle their cancellation."""

BUSY_TIMEOUT_S: Final = 60.0
"""How long a call waits for a loop that another runs. That one may be waiting for this call."""

MAX_IDLE: Final = 64
"""How many idle loops are kept. Each has three open files."""

_runs: Final = itertools.count(1)

log = structlog.get_logger(__name__)


class _Transports(weakref.WeakValueDictionary[int, Any]):
    """A loop's connections by file descriptor. Each refuses to send while another loop runs.

    Otherwise a client would send its request, and fail only as it waits for the reply. Its retry
    would then repeat a request that was already paid for.
    """

    def __setitem__(self, descriptor: int, transport: Any) -> None:
        super().__setitem__(descriptor, transport)
        for name in ("write", "writelines"):
            if hasattr(transport, name) and name not in vars(transport):
                setattr(transport, name, partial(_send, weakref.ref(transport), name))


def _send(ref: weakref.ref[Any], name: str, data: object) -> None:
    if (transport := ref()) is None:
        return  # as after a lost connection
    running = asyncio._get_running_loop()
    if running is not None and transport._loop not in (running, None):
        raise RuntimeError(
            "this connection is bound to a different event loop, so nothing was sent:"
            " make the handler `async def` if its turns can overlap with others"
        )
    getattr(type(transport), name)(transport, data)


class _Loop:
    """An event loop that notices when a function runs it."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.last_run = 0
        """Orders the loops by when a function last ran them; 0 if none has."""
        # A pending callback, which runs as soon as a function runs the loop.
        self._marker = self.loop.call_soon(self._note_run)
        self._running = threading.RLock()
        self._openers: dict[weakref.ref[asyncio.BaseTransport], LoopBorrower] = {}
        self.loop.run_until_complete = self._run_when_free  # type: ignore[method-assign]
        if isinstance(self.loop, asyncio.SelectorEventLoop):
            vars(self.loop)["_transports"] = _Transports()

    @property
    def keepers(self) -> set[LoopBorrower]:
        """The borrowers that have opened a connection on this loop that is still open."""
        return {
            opener
            for ref, opener in self._openers.items()
            if (transport := ref()) is not None and not transport.is_closing()
        }

    def _run_when_free(self, future: Any) -> Any:
        """Replaces `run_until_complete`, and first waits until no other thread runs the loop.

        A function may have stored this loop, and run it while it is lent to another function.
        """
        if not self._running.acquire(timeout=BUSY_TIMEOUT_S):
            raise RuntimeError("another handler runs this loop: store one from new_event_loop()")
        try:
            return type(self.loop).run_until_complete(self.loop, future)
        finally:
            self._running.release()

    def _note_run(self) -> None:
        self.last_run = next(_runs)

    def reset(self, borrower: LoopBorrower) -> bool:
        """Cancel what the borrower's call has left on the loop. Return whether it can be reused."""
        if not self._running.acquire(blocking=False):
            return False
        try:
            transports = getattr(self.loop, "_transports", {})  # asyncio has no public list
            refs = [weakref.ref(one) for one in transports.values()]
            self._openers = {ref: self._openers.get(ref, borrower) for ref in refs}
            return self._reset()
        finally:
            self._running.release()

    def _reset(self) -> bool:
        if self.loop.is_closed() or self.loop.is_running():
            return False
        if self._is_untouched():
            return True
        self._marker.cancel()
        try:
            _warn_of_unfinished(self.loop)
            _cancel_all(self.loop)
        except BaseException:  # also a task's SystemExit
            self.close()
            return False
        self._marker = self.loop.call_soon(self._note_run)
        return True

    def _is_untouched(self) -> bool:
        """Whether the call has neither run the loop nor scheduled anything on it.

        That is the common case, and needs no cleaning. With a loop other than asyncio's, it is
        False.
        """
        loop: Any = self.loop
        has_only_marker = list(getattr(loop, "_ready", ())) == [self._marker]
        return has_only_marker and not (loop._scheduled or loop._stopping)

    def close(self) -> None:
        with suppress(RuntimeError):  # a thread of the function runs it
            self.loop.close()


class _Pool:
    """The idle loops of one process, in the order of their return."""

    def __init__(self) -> None:
        self.idle: list[_Loop] = []
        self._lock = threading.Lock()

    def take(self, fits: Callable[[_Loop], bool]) -> _Loop | None:
        """Remove and return an idle loop that `fits`, or None.

        The one that ran last is preferred, because a shared client has its connections there.
        """
        with self._lock:
            free = [one for one in self.idle if not (one.loop.is_running() or one.loop.is_closed())]
            if fitting := [one for one in free if fits(one)]:
                lent = max(fitting, key=lambda one: one.last_run)
                self.idle.remove(lent)
                return lent
        return None

    def give_back(self, lent: _Loop, borrower: LoopBorrower) -> None:
        if lent.reset(borrower):
            with self._lock:
                self.idle.append(lent)
                while len(self.idle) > MAX_IDLE:
                    self.idle.pop(0).close()


_pools: Final[defaultdict[int, _Pool]] = defaultdict(_Pool)
"""By process id. A forked child shares its parent's selectors, so it may not use or close them."""


class LoopBorrower:
    """Takes the loops for one function and seat, and learns whether the function runs them.

    One that does not gets a loop that has never run. So its long calls do not tie up a loop whose
    connections another function needs.
    """

    def __init__(self) -> None:
        self._was_called = False
        self._runs_loop = False
        self._last: _Loop | None = None

    def _take(self, pool: _Pool) -> _Loop | None:
        if self._was_called and not self._runs_loop:
            return pool.take(lambda one: not one.last_run)
        if self._last is None or self not in self._last.keepers:
            return pool.take(lambda one: True)
        # Prefer the loop with its own connections. If that is busy, take none that has another's.
        return pool.take(lambda one: self in one.keepers) or pool.take(lambda one: not one.keepers)

    def with_loop(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap the function for one call in a new thread. A loop that it makes is left alone.

        The loop is taken now: during a system call in the thread, a virtual clock would jump."""
        pool = _pools[os.getpid()]
        try:
            lent = self._take(pool) or _Loop()
        except OSError:  # too many open files; the function may need none
            return function

        def call(argument: object) -> object:
            run_before = lent.last_run
            asyncio.set_event_loop(lent.loop)
            try:
                return function(argument)
            finally:
                if lent.last_run != run_before:
                    self._runs_loop = True
                self._was_called = True
                self._last = lent
                pool.give_back(lent, self)

        return call


def _warn_of_unfinished(loop: asyncio.AbstractEventLoop) -> None:
    """Log the tasks or timers that a call has left, and that are about to be cancelled.

    The call succeeds, so nothing else would show that their effect is lost.
    """
    tasks = [one.get_coro() for one in asyncio.all_tasks(loop) if not one.cancelling()]
    timers = [one._callback for one in getattr(loop, "_scheduled", ()) if not one.cancelled()]
    # Most timers belong to a task. The loop's own tasks, which close generators, are no loss.
    if left := [one for one in tasks if inspect.iscoroutine(one)] or timers:
        log.warning(
            "handler_tasks_cancelled",
            call=threading.current_thread().name,
            tasks=sorted({getattr(one, "__qualname__", type(one).__name__) for one in left}),
            fix="wait for them before the function returns",
        )


def _cancel_all(loop: asyncio.AbstractEventLoop) -> None:
    """Leave nothing that would run in a later call. Raises TimeoutError if a task does not end."""
    deadline = loop.time() + CANCEL_TIMEOUT_S
    while True:
        tasks = asyncio.all_tasks(loop)
        timers = getattr(loop, "_scheduled", ())  # asyncio has no public list of them
        for one in (*tasks, *timers):
            one.cancel()
        loop.stop()
        loop.run_forever()  # one round, for the callbacks that are due
        if tasks:
            loop.run_until_complete(asyncio.wait(tasks, timeout=deadline - loop.time()))
        elif not asyncio.all_tasks(loop):
            return
        if loop.time() >= deadline:
            raise TimeoutError


@atexit.register
def _close_idle() -> None:
    for lent in _pools.pop(os.getpid(), _Pool()).idle:
        lent.close()
