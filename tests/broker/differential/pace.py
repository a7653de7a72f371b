"""Times the steps of a script: recorded on the real server, replayed on the in-memory broker.

A retry that is due at about the time of a step may be seen by only one broker, which is not a real
difference. The recording run therefore delays a step until such a moment has passed.
"""

import asyncio
from collections.abc import Iterable
from typing import Final, Protocol

EARLY_S: Final = 0.003
LATE_S: Final = 0.04
"""No step runs this close to a due time: a busy server's timers are late, virtual ones are not."""

STEP_S: Final = 0.02
"""The longest time that an ordinary step takes."""


class Pace(Protocol):
    """Decides when each step begins, and lets time pass for steps that only wait."""

    async def turn(self, takes_s: float = STEP_S, delays_s: Iterable[float] = ()) -> None:
        """Wait until the next step, which takes `takes_s` and starts the delays `delays_s`."""

    def due_in(self, delay_s: float) -> None:
        """Note that a message becomes due `delay_s` seconds after this step."""

    async def passes(self, seconds: float) -> None:
        """Let `seconds` pass, for a step that only waits."""


class Recorded:
    """Runs in real time and records when each step begins."""

    def __init__(self) -> None:
        self.times: list[float] = []
        self._loop = asyncio.get_running_loop()
        self._began = self._loop.time()
        self._step = 0.0
        self._windows: list[tuple[float, float]] = []

    async def turn(self, takes_s: float = STEP_S, delays_s: Iterable[float] = ()) -> None:
        ahead = (0.0, *delays_s)
        while wait_s := max(self._in_the_way(self._now() + at, takes_s) for at in ahead):
            await asyncio.sleep(wait_s + 0.001)
        self._step = self._now()
        self.times.append(self._step)

    def due_in(self, delay_s: float) -> None:
        window = (self._step + delay_s - EARLY_S, self._now() + delay_s + LATE_S)
        self._windows.append(window)

    async def passes(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def _in_the_way(self, at: float, takes_s: float) -> float:
        """Seconds from `at` to the end of a window that the step would overlap; 0.0 if none."""
        met = (end - at for begin, end in self._windows if begin <= at + takes_s and at <= end)
        return next(met, 0.0)

    def _now(self) -> float:
        return self._loop.time() - self._began


class Followed:
    """Replays the recorded times in virtual time."""

    def __init__(self, times: list[float]) -> None:
        self._times = iter(times)

    async def turn(self, takes_s: float = STEP_S, delays_s: Iterable[float] = ()) -> None:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(max(0.0, next(self._times) - loop.time()))

    def due_in(self, delay_s: float) -> None:
        """Do nothing: the in-memory broker's timers are exact."""

    async def passes(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
