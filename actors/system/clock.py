"""The system clock, and a clock that follows an event loop's time."""

import asyncio
import time
from datetime import UTC, datetime, timedelta
from typing import Final

EPOCH: Final = datetime(2026, 1, 1, tzinfo=UTC)
"""The wall-clock time at which a virtual loop starts."""


class SystemClock:
    """The operating system's time."""

    __slots__ = ()

    def monotonic(self) -> float:
        """Monotonic time in seconds."""
        return time.monotonic()

    def now(self) -> datetime:
        """The wall clock, UTC."""
        return datetime.now(UTC)


class LoopClock:
    """An event loop's time. On a virtual loop, the wall clock is `epoch` plus the elapsed time."""

    __slots__ = ("_epoch", "_loop")

    def __init__(self, loop: asyncio.AbstractEventLoop, epoch: datetime = EPOCH) -> None:
        self._loop = loop
        self._epoch = epoch

    def monotonic(self) -> float:
        """The loop's time in seconds."""
        return self._loop.time()

    def now(self) -> datetime:
        """`epoch` plus the loop's seconds."""
        return self._epoch + timedelta(seconds=self._loop.time())
