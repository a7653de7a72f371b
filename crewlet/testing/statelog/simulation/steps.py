"""Runs coroutines one step at a time in virtual time. It is far cheaper than an asyncio loop."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Coroutine, Generator
from heapq import heappop, heappush
from types import coroutine
from typing import Any, Protocol, TypeAlias

Work: TypeAlias = Coroutine[Any, Any, None]


class Life:
    """One run of a process. Its tasks take no further step once it has ended."""

    def __init__(self) -> None:
        self.alive = True
        self.at_end: list[Callable[[], object]] = []

    def end(self) -> None:
        self.alive = False
        for callback in list(self.at_end):
            callback()


class Runtime(Protocol):
    """What the scenario needs from `Steps` or from asyncio."""

    def time(self) -> float: ...

    def later(self, delay_s: float, callback: Callable[[], object]) -> None: ...

    def spawn(self, work: Work, life: Life) -> None: ...

    async def sleep(self, delay_s: float) -> None: ...


class Task:
    """`turn` counts its steps, so that the second of two wake-ups for one wait is ignored."""

    __slots__ = ("life", "turn", "work")

    def __init__(self, work: Work, life: Life) -> None:
        self.work, self.life, self.turn = work, life, 0


Parked: TypeAlias = list[tuple[Task, int]]


@coroutine
def _pause(delay_s: float) -> Generator[float, None, None]:
    yield delay_s


class Steps:
    def __init__(self) -> None:
        self._now = 0.0
        self._due: list[tuple[float, int, Any, int]] = []
        self._order = 0
        self._tasks: list[Task] = []
        self._running: Task
        self.sleep: Callable[[float], Any] = _pause

    def time(self) -> float:
        return self._now

    def later(self, delay_s: float, callback: Callable[[], object]) -> None:
        self._push(delay_s, callback, -1)

    def spawn(self, work: Work, life: Life) -> None:
        self._tasks.append(Task(work, life))
        self._push(0.0, self._tasks[-1], 0)

    async def until(self, ready: Callable[[], object], parked: Parked, within_s: float) -> bool:
        """Wait until a condition holds. It is checked again after each `wake` of `parked`."""
        deadline = self._now + within_s
        while not ready():
            if self._now >= deadline - 1e-9:
                return False
            parked.append((self._running, self._running.turn + 1))  # the turn after this pause
            await _pause(deadline - self._now)
        return True

    def wake(self, parked: Parked) -> None:
        for task, turn in parked:
            self._push(0.0, task, turn)
        parked.clear()

    def run(self, main: Work) -> None:
        """Run until `main` ends. An exception of any task ends the run."""
        self.spawn(main, Life())
        try:
            while True:
                self._now, _, task, turn = heappop(self._due)
                if turn < 0:
                    task()
                elif turn == task.turn and task.life.alive:
                    self._running = task
                    try:
                        delay_s = task.work.send(None)
                    except StopIteration:
                        if task.work is main:
                            return
                    else:
                        self._push(delay_s, task, turn + 1)
                    task.turn += 1
        finally:
            for task in self._tasks:
                with contextlib.suppress(RuntimeError):  # its cleanup tried to wait
                    task.work.close()

    def _push(self, delay_s: float, what: object, turn: int) -> None:
        self._order += 1
        heappush(self._due, (self._now + delay_s, self._order, what, turn))
