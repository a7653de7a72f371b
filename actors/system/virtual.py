"""An event loop in virtual time, which jumps to the next timer when nothing is ready."""

import asyncio
import math
import selectors
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from random import Random
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from _typeshed import FileDescriptorLike


THREAD_WAIT_S: Final = 5.0
"""Real seconds that the loop waits for a thread before virtual time advances anyway."""

MAX_ROUNDS: Final = 200_000
"""Loop iterations at one instant of virtual time that count as a livelock."""


class Deadlock(RuntimeError):
    """The run can never end: either nothing is ready, no timer is set and no thread is running, or
    work keeps scheduling more work so that time cannot advance."""


class VirtualTime:
    """Marks a loop in virtual time. No time passes while messages run, and all randomness comes
    from `random`. With `shuffle`, any ready actor may run next."""

    random: Random
    shuffle = False


class _JumpingSelector(selectors.BaseSelector):
    """A selector that polls, and advances virtual time where a real one would sleep."""

    def __init__(self) -> None:
        self._real = selectors.DefaultSelector()
        self.loop: VirtualLoop

    def register(
        self, fileobj: FileDescriptorLike, events: int, data: Any = None
    ) -> selectors.SelectorKey:
        return self._real.register(fileobj, events, data)

    def unregister(self, fileobj: FileDescriptorLike) -> selectors.SelectorKey:
        return self._real.unregister(fileobj)

    def modify(
        self, fileobj: FileDescriptorLike, events: int, data: Any = None
    ) -> selectors.SelectorKey:
        return self._real.modify(fileobj, events, data)

    def get_map(self) -> Any:
        return self._real.get_map()

    def close(self) -> None:
        self._real.close()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        events = self._real.select(0)
        if events or timeout == 0:
            self.loop.count_round()
            return events
        if self.loop.threads_at_work:
            events = self._real.select(THREAD_WAIT_S if timeout else None)
            if events:
                return events
        if timeout is not None:
            self.loop.jump()
            return events
        if len(self._real.get_map()) > 1:  # sockets besides the loop's own wake-up pipe
            return self._real.select(None)
        raise Deadlock(self.loop.deadlock_text())


class VirtualLoop(VirtualTime, asyncio.SelectorEventLoop):
    """An asyncio loop in virtual time. The same seed gives the same order of events.

    `random` is the run's only source of randomness. Executor threads run in real time, and virtual
    time waits for them.
    """

    def __init__(self, seed: int = 0) -> None:
        self._virtual_now = 0.0
        self._rounds = 0
        self.threads_at_work = 0
        self.random = Random(seed)  # noqa: S311 - a simulation, not a secret
        selector = _JumpingSelector()
        selector.loop = self
        super().__init__(selector)

    def time(self) -> float:
        """Virtual seconds since the loop was created."""
        return self._virtual_now

    def jump(self) -> None:
        """Set the time to that of the next timer. Adding the wait could fall short by rounding."""
        scheduled: list[asyncio.TimerHandle] = self._scheduled  # type: ignore[attr-defined]
        self._virtual_now = max(self._virtual_now, scheduled[0].when())
        # asyncio treats a timer within this resolution as due. Large floats need a coarser one.
        self._clock_resolution = max(1e-9, 2 * math.ulp(self._virtual_now))
        self._rounds = 0

    def count_round(self) -> None:
        """Count an iteration in which no time passed, and raise Deadlock on a livelock."""
        self._rounds += 1
        if self._rounds > MAX_ROUNDS:
            self._rounds = 0
            raise Deadlock(f"time stands still at {self._virtual_now}: work keeps scheduling work")

    def deadlock_text(self) -> str:
        waiting = sorted(task.get_name() for task in asyncio.all_tasks(self))
        return f"nothing is ready and no timer is set; tasks that wait: {', '.join(waiting)}"

    def run_in_executor[T, *Ts](
        self,
        executor: Executor | None,
        func: Callable[[*Ts], T],
        *args: *Ts,
    ) -> asyncio.Future[T]:
        future = super().run_in_executor(executor, func, *args)
        self.threads_at_work += 1
        future.add_done_callback(self._thread_done)
        return future

    def _thread_done(self, future: asyncio.Future[Any]) -> None:
        self.threads_at_work -= 1

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        self.threads_at_work += 1
        try:
            await super().shutdown_default_executor()
        finally:
            self.threads_at_work -= 1


def run_virtual[T](main: Callable[[], Coroutine[Any, Any, T]], *, seed: int = 0) -> T:
    """Run `main()` on a new virtual loop and return its result.

    Raises what `main` raises, or `Deadlock` if it can never end.
    """
    loop = VirtualLoop(seed)
    asyncio.set_event_loop(loop)
    try:
        return loop.run_until_complete(main())
    finally:
        try:
            _end_tasks(loop)
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.run_until_complete(loop.shutdown_default_executor())
        finally:
            asyncio.set_event_loop(None)
            loop.close()


def _end_tasks(loop: VirtualLoop) -> None:
    """Cancel the remaining tasks in the order of creation; `all_tasks` has no order."""
    tasks = sorted(
        asyncio.all_tasks(loop), key=lambda task: (len(task.get_name()), task.get_name())
    )
    for task in tasks:
        task.cancel()
    if tasks:
        loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
