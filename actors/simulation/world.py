"""The world: the shared virtual time and the queue of future events.

The world is an event loop that never pauses; the broker, the operator and the faults run on it. The
loop of each `Process` runs inside it.
"""

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable, Coroutine
from heapq import heappop, heappush
from random import Random
from typing import Any, Protocol

from actors.simulation.loop import Call, SimulatedLoop, close_tasks, enter
from actors.system.virtual import Deadlock


class TimerReceiver(Protocol):
    """A loop, as it receives the callbacks of its timers when they are due."""

    def take(self, call: Call) -> None: ...


class Runner(Protocol):
    """A loop that has something to run."""

    def round(self) -> None:
        """Run the callbacks that are ready now. Those that they add wait for the next round."""


class World(SimulatedLoop):
    """Time is in virtual seconds since creation, and the same seed gives the same history.

    `step` counts the calls that came due. A seed and a step identify a moment exactly.
    """

    def __init__(self, seed: int = 0) -> None:
        super().__init__(Random(seed))  # noqa: S311 - a simulation, not a secret
        self.now = 0.0
        self.step = 0
        self._heap: list[tuple[float, int, TimerReceiver, Call]] = []
        self._count = 0  # numbers the heap's entries, so that those of equal time keep their order
        self._calls: deque[Call] = deque()
        self._ready: deque[Runner] = deque()
        self._has_ended = False

    # -- time

    def time(self) -> float:
        return self.now

    def call_soon[*Ts](
        self,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.Handle:
        call = Call(0.0, callback, args, self, context)
        self.take(call)
        return call

    def call_at[*Ts](
        self,
        when: float,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> asyncio.TimerHandle:
        call = Call(when, callback, args, self, context)
        self.due(when, self, call)
        return call

    def due(self, when: float, taker: TimerReceiver, call: Call) -> None:
        """Hand `call` to `taker` at that time."""
        self._count += 1
        heappush(self._heap, (when, self._count, taker, call))

    # -- what is ready

    def take(self, call: Call) -> None:
        if not self._calls:
            self._ready.append(self)
        self._calls.append(call)

    def runnable(self, runner: Runner) -> None:
        """Queue a loop that has work. Call it once until the loop's `round` has run."""
        self._ready.append(runner)

    def round(self) -> None:
        calls = self._calls
        self._calls = deque()
        for call in calls:
            call.run()

    # -- running

    def run[T](self, main: Coroutine[Any, Any, T]) -> T | None:
        """Run until `main` is done, and return its result. None if the world was stopped first."""
        enter(self)
        try:
            task = self.create_task(main)
            task.add_done_callback(self._end)
            self._run()
            return task.result() if task.done() else None
        finally:
            enter(None)

    def close(self) -> None:
        """Close all tasks, so that no cleanup runs during a later run."""
        enter(self)
        try:
            close_tasks(self)
        finally:
            enter(None)
        self._heap.clear()
        self._calls.clear()
        self._ready.clear()

    def stop(self) -> None:
        """End the run after the current round."""
        self._has_ended = True

    def _end(self, task: asyncio.Task[Any]) -> None:
        self._has_ended = True

    def _run(self) -> None:
        heap = self._heap
        ready = self._ready
        while not self._has_ended:
            if ready:
                ready.popleft().round()
                continue
            if not heap:
                raise Deadlock("nothing is ready and no timer is set")
            when, _, taker, call = heappop(heap)
            if call._cancelled:
                continue
            if when > self.now:
                self.now = when
            self.step += 1
            if taker is self:  # nothing else is ready, so skip the queue
                call.run()
            else:
                taker.take(call)
