"""The minimal asyncio loop that the world and the processes share.

It has no sockets, threads or selector. Everything is a callback at a virtual time, which makes runs
repeatable.
"""

import asyncio
import contextvars
from asyncio import events
from collections.abc import Callable, Coroutine, Generator
from random import Random
from typing import Any, Final, cast

from actors.system.virtual import VirtualTime

_EMPTY: Final = contextvars.Context()
"""Context of calls without their own. They never nest, so they can share it."""

enter = events._set_running_loop
running = events._get_running_loop
"""Set and get the running loop."""


class Call(asyncio.TimerHandle):
    """A scheduled callback: asyncio's handle without its debugging support."""

    __slots__ = ()

    def __init__(
        self,
        when: float,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        loop: asyncio.AbstractEventLoop,
        context: contextvars.Context | None = None,
    ) -> None:
        self._when = when
        self._callback = callback
        self._args = args
        self._loop = loop
        self._context = context if context is not None else _EMPTY
        self._cancelled = False  # the rest of a handle is for asyncio's own loops

    def cancel(self) -> None:
        self._cancelled = True
        self._callback = self._args = None  # type: ignore[assignment]

    def run(self) -> None:
        """Run the callback unless it was cancelled. Exceptions go to the loop's handler."""
        if self._cancelled:
            return
        try:
            self._context.run(self._callback, *self._args)
        except KeyboardInterrupt, SystemExit:
            raise
        except BaseException as error:
            self._loop.call_exception_handler({"message": "a callback raised", "exception": error})


def close_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Close the coroutines of a loop that will not run again. Otherwise the garbage collector would
    run their cleanup at an arbitrary time, perhaps in another run."""
    for task in sorted(asyncio.all_tasks(loop), key=_age):
        task._log_destroy_pending = False  # type: ignore[attr-defined]
        coroutine: Any = task.get_coro()
        try:
            coroutine.close()
        except RuntimeError, ValueError:  # it ignores its end, or is what runs now
            continue
        except BaseExceptionGroup:  # a TaskGroup wraps the GeneratorExit
            continue


def _age(task: asyncio.Task[Any]) -> tuple[int, str]:
    """Sort key for the order of creation: by name, with `Task-9` before `Task-10`."""
    return len(task.get_name()), task.get_name()


class SimulatedLoop(VirtualTime, asyncio.AbstractEventLoop):
    """Creates tasks and futures. Subclasses provide the time and queue the calls."""

    random: Random

    def __init__(self, random: Random) -> None:
        self.random = random
        self.broken: list[BaseException | str] = []
        """Uncaught exceptions. Any entry fails the run."""

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task[T](
        self,
        coro: Generator[Any, None, T] | Coroutine[Any, Any, T],
        *,
        name: str | None = None,
        context: contextvars.Context | None = None,
        **options: Any,
    ) -> asyncio.Task[T]:
        coro = cast("Coroutine[Any, Any, T]", coro)  # the stubs also allow a generator
        return asyncio.Task(coro, loop=self, name=name, context=context, **options)

    def call_later[*Ts](
        self,
        delay: float,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        error = context.get("exception")
        self.broken.append(error if error is not None else str(context.get("message")))

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        self.call_exception_handler(context)

    get_debug = staticmethod(bool)
    """Returns False. Every task and future calls it, and a builtin is faster than a method."""

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return False
