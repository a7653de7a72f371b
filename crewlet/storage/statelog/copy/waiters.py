"""Lets tasks wait, with a deadline, for conditions that change only at known moments."""

import asyncio
from collections.abc import Callable


class Waiters:
    def __init__(self) -> None:
        self._waiting: dict[asyncio.Future[None], Callable[[], bool]] = {}

    async def until(self, condition: Callable[[], bool], within_s: float) -> None:
        """Return once the condition has held, or the time is over. The caller checks which."""
        if condition():
            return
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        timer = loop.call_later(within_s, _release, future)
        self._waiting[future] = condition
        try:
            await future
        finally:
            timer.cancel()
            del self._waiting[future]

    def check(self) -> None:
        """Wake the tasks whose conditions hold. Call it after each change that may affect one."""
        for future, condition in self._waiting.items():
            if condition():
                _release(future)


def _release(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
