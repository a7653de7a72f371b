"""Sleeps in a way that also counts the time for which the machine was suspended.

The monotonic clock of `asyncio.sleep` stands still meanwhile, but the wall clock goes on.
"""

import asyncio
from contextlib import suppress
from datetime import timedelta
from typing import Final

from actors.ports import Clock

CLOCK_CHECK_S: Final = 5.0
"""How often the wall clock is read."""


async def wait_by_both_clocks(
    clock: Clock, seconds: float, unless: asyncio.Event | None = None
) -> None:
    """Return when either clock has advanced by `seconds`, or when `unless` is set."""
    event = unless or asyncio.Event()
    until = clock.now() + timedelta(seconds=seconds)
    while True:
        with suppress(TimeoutError):
            async with asyncio.timeout(min(seconds, CLOCK_CHECK_S)):
                await event.wait()
        seconds -= CLOCK_CHECK_S
        if seconds <= 0 or event.is_set() or clock.now() >= until:
            return
