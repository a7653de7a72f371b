"""A lock for each path that has a writer. Without them, writers of one object race."""

import asyncio
import contextlib
from collections import deque


class PathLocks:
    """Gives the lock of a path to its waiters, first in, first out."""

    def __init__(self) -> None:
        self._waiting: dict[str, deque[asyncio.Future[None]]] = {}
        """Has exactly the paths that are held."""

    def take(self, path: str) -> bool:
        """Take the path if it is free."""
        if path in self._waiting:
            return False
        self._waiting[path] = deque()
        return True

    async def wait(self, path: str, within_s: float) -> bool:
        """Take the path, waiting up to `within_s` for it. Return whether it was taken."""
        if self.take(path):
            return True
        granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting[path].append(granted)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                try:
                    await granted
                except asyncio.CancelledError:
                    if not granted.cancelled():  # the lock was handed over just now: pass it on
                        self.release(path)
                    raise
                return True
        return False

    def release(self, path: str) -> None:
        """Hand the path to the first waiter that still waits, or free it."""
        waiting = self._waiting[path]
        while waiting:
            if not (granted := waiting.popleft()).cancelled():
                granted.set_result(None)
                return
        del self._waiting[path]
