"""Slows an erasure while this node serves other conversations.

The broker syncs each deletion and does one at a time, so a turn's writes would wait behind all
deletions that were sent together. Reads that are sent together fill the node's event loop.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Final

from actors.ports import Clock
from crewlet.broker.erasing import READS_SINGLY

IN_USE_S: Final = 60.0
"""For this long after a turn has begun, an erasure sends one request at a time.

The next call may come at any moment, and would wait for all requests that are under way.
"""

BUSY_S: Final = 2.0
"""For this long after a turn has begun, an erasure also pauses after each step."""

LONGEST_PAUSE_S: Final = 0.25

ITEMS_PER_YIELD: Final = 25
"""How many events or rows are handled before other tasks get the event loop."""


class Pace:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last_turn_s = -math.inf
        self._queue = asyncio.Lock()

    def note_turn(self) -> None:
        self._last_turn_s = self._clock.monotonic()

    def _had_turn_within(self, seconds: float) -> bool:
        return self._clock.monotonic() < self._last_turn_s + seconds

    @asynccontextmanager
    async def step(self) -> AsyncIterator[None]:
        """On a node in use, read singly. On a busy one, then pause for as long as it took."""
        began_s = self._clock.monotonic()
        with READS_SINGLY.set(self._had_turn_within(IN_USE_S)):
            yield
        await self._pause(began_s)

    @asynccontextmanager
    async def step_alone(self) -> AsyncIterator[None]:
        """A `step` that many callers may begin at once. On a node in use, they take turns."""
        async with self._queue:
            if self._had_turn_within(IN_USE_S):
                async with self.step():
                    yield
                return
        yield

    async def batches[T](self, items: Sequence[T], most: int) -> AsyncIterator[Sequence[T]]:
        """Yield `most` items at a time, or one on a node in use. A busy node pauses after each."""
        start = 0
        while start < len(items):
            began_s = self._clock.monotonic()
            end = start + (1 if self._had_turn_within(IN_USE_S) else most)
            yield items[start:end]
            start = end
            await self._pause(began_s)

    async def _pause(self, began_s: float) -> None:
        if self._had_turn_within(BUSY_S):
            await asyncio.sleep(min(self._clock.monotonic() - began_s, LONGEST_PAUSE_S))


async def cooperatively[T](items: Iterable[T]) -> AsyncIterator[T]:
    """Yield the items, and let other tasks run in between. For a long loop that does no I/O."""
    for count, item in enumerate(items, 1):
        yield item
        if count % ITEMS_PER_YIELD == 0:
            await asyncio.sleep(0)
