"""Slows an erasure while this node serves other conversations.

The broker syncs each deletion and does one at a time, so a turn's writes would wait behind all
deletions that were sent together.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

from actors.ports import Clock

BUSY_S: Final = 2.0
"""The node counts as busy for this long after a turn has begun."""

LONGEST_PAUSE_S: Final = 0.25


class Pace:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._busy_until_s = -math.inf

    def note_turn(self) -> None:
        self._busy_until_s = self._clock.monotonic() + BUSY_S

    def _is_busy(self) -> bool:
        return self._clock.monotonic() < self._busy_until_s

    @asynccontextmanager
    async def step(self) -> AsyncIterator[None]:
        """On a busy node, pause after the block for as long as it took."""
        began_s = self._clock.monotonic()
        yield
        await self._pause(began_s)

    async def batches[T](self, items: Sequence[T], most: int) -> AsyncIterator[Sequence[T]]:
        """Yield `most` items at a time. On a busy node, each item is a `step`."""
        start = 0
        while start < len(items):
            began_s = self._clock.monotonic()
            end = start + (1 if self._is_busy() else most)
            yield items[start:end]
            start = end
            await self._pause(began_s)

    async def _pause(self, began_s: float) -> None:
        if self._is_busy():
            await asyncio.sleep(min(self._clock.monotonic() - began_s, LONGEST_PAUSE_S))
