"""A simulated process: its own event loop, which can be paused, resumed and killed.

As under SIGSTOP, timers and network input wait during a pause. Afterwards the timers run in their
order and the input in its order, and the simulation's seed decides how the two interleave. A killed
process never runs again.
"""

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from datetime import datetime, timedelta
from random import Random
from typing import Any, Final, cast

from actors.simulation.loop import Call, SimulatedLoop, close_tasks, enter, running
from actors.simulation.world import World
from actors.system.clock import EPOCH

CALLS_A_ROUND: Final = 256
"""Callbacks that one process runs before the others get to run. No time passes meanwhile."""


class Process(SimulatedLoop):
    """One incarnation of a node. Its monotonic clock starts at `offset` and runs at `rate`, so the
    clocks of two processes are unrelated."""

    def __init__(
        self, world: World, name: str, *, rate: float = 1.0, offset: float = 0.0, seed: int = 0
    ) -> None:
        super().__init__(Random(seed))  # noqa: S311 - a simulation, not a secret
        self.world = world
        self.name = name
        self.alive = True
        self.stopped = False
        self.rate = rate
        self._offset = offset
        self._started_at = world.now
        self._min_time = offset  # `time` never returns less than this
        self._ready: deque[Call] = deque()
        self._scheduled = False  # whether the world is going to call `round`
        self._calls_until_pause: int | None = None  # set by `stop_after`
        # The network input and the timers that have come due during a pause.
        self._paused_input: deque[Call] = deque()
        self._paused_timers: deque[Call] = deque()

    def time(self) -> float:
        """The monotonic clock. Despite rounding, it is never before a timer that has fired."""
        now = (self.world.now - self._started_at) * self.rate + self._offset
        if now > self._min_time:
            self._min_time = now
        return self._min_time

    def world_time(self, when: float) -> float:
        """When this process's clock shows `when`."""
        return (when - self._offset) / self.rate + self._started_at

    # -- calls

    def create_task[T](
        self,
        coro: Generator[Any, None, T] | Coroutine[Any, Any, T],
        *,
        name: str | None = None,
        context: contextvars.Context | None = None,
        **options: Any,
    ) -> asyncio.Task[T]:
        coro = cast("Coroutine[Any, Any, T]", coro)  # the stubs also allow a generator
        task = asyncio.Task(coro, loop=self, name=name, context=context, **options)
        if not self.alive:  # code that is still unwinding must not start a task
            task._log_destroy_pending = False  # type: ignore[attr-defined]
            coro.close()
        return task

    def call_soon[*Ts](
        self,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.Handle:
        call = Call(0.0, callback, args, self, context)
        self._ready.append(call)
        if not self._scheduled:
            self._schedule()
        return call

    def call_at[*Ts](
        self,
        when: float,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        call = Call(when, callback, args, self, context)
        if self.alive:
            self.world.due(max(self.world_time(when), self.world.now), self, call)
        return call

    def take(self, call: Call) -> None:
        """Queue the call of a timer that has come due. During a pause, it waits for `resume`."""
        if not self.alive:
            return
        if self.stopped:
            self._paused_timers.append(call)
            return
        if call._when > self._min_time:
            self._min_time = call._when
        self._ready.append(call)
        if not self._scheduled:
            self._schedule()

    def bring(self, callback: Callable[..., object], *args: Any) -> None:
        """Schedule a callback for network input."""
        if self.alive:
            self.came_in(Call(0.0, callback, args, self))

    def came_in(self, call: Call) -> None:
        """Like `bring`, for an existing call."""
        if self.stopped:
            self._paused_input.append(call)
            return
        self._ready.append(call)
        if not self._scheduled:
            self._schedule()

    def _schedule(self) -> None:
        if self.alive and not self.stopped:
            self._scheduled = True
            self.world.runnable(self)

    def round(self) -> None:
        """Run ready callbacks: at most CALLS_A_ROUND, or up to the pause of `stop_after`."""
        ready = self._ready
        if not ready or self.stopped:
            self._scheduled = False
            return
        enter(self)
        try:
            if self._calls_until_pause is None:
                for _ in range(CALLS_A_ROUND):
                    ready.popleft().run()
                    if not ready:  # it is done, or was killed at a failpoint
                        break
            else:
                self._run_until_stopped()
        finally:
            enter(self.world)
            self._scheduled = False
        if ready:
            self._schedule()

    def _run_until_stopped(self) -> None:
        assert self._calls_until_pause is not None
        while self._ready and self._calls_until_pause > 0:
            self._calls_until_pause -= 1
            self._ready.popleft().run()
        if self._calls_until_pause <= 0:
            self._pause()

    # -- signals

    def stop_after(self, calls: int) -> None:
        """SIGSTOP: pause after `calls` more callbacks, or at once if no callback is ready."""
        if not self.alive or self.stopped:
            return
        if calls > 0 and self._ready:
            self._calls_until_pause = calls
        else:
            self._pause()

    def _pause(self) -> None:
        self._calls_until_pause = None
        self.stopped = True

    def resume(self) -> None:
        """SIGCONT: run the timers and the network input that waited, each in its order."""
        self._calls_until_pause = None
        if not self.stopped:
            return
        self.stopped = False
        inputs = self._paused_input
        timers = self._paused_timers
        while inputs or timers:
            both = bool(inputs) and bool(timers)
            takes_input = self.world.random.random() < 0.5 if both else bool(inputs)
            call = (inputs if takes_input else timers).popleft()
            if not call._cancelled:
                self._min_time = max(self._min_time, call._when)
                self._ready.append(call)
        if self._ready and not self._scheduled:
            self._schedule()

    def kill(self) -> None:
        """SIGKILL: no further callback runs, and cleanup code has no effect."""
        if not self.alive:
            return
        self.alive = False
        pending = list(self._ready)  # keeps tasks that have not started alive until `_close`
        self._ready.clear()
        self._paused_input.clear()
        self._paused_timers.clear()
        self._close()
        pending.clear()
        # The task that hit a failpoint is still running; close it once it has suspended.
        self.world.call_soon(self._close)

    def _close(self) -> None:
        """Close the tasks on this loop, so that whatever their cleanup starts never runs. Then
        restore the caller's loop."""
        before = running()
        enter(self)
        try:
            close_tasks(self)
        finally:
            enter(before)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self.alive:
            super().call_exception_handler(context)


class ProcessClock:
    """`actors.ports.Clock` of one process. `skew_s` is the error of its wall clock and may
    change."""

    def __init__(self, process: Process, skew_s: float = 0.0) -> None:
        self._process = process
        self.skew_s = skew_s

    def monotonic(self) -> float:
        return self._process.time()

    def now(self) -> datetime:
        return EPOCH + timedelta(seconds=self._process.world.now + self.skew_s)
