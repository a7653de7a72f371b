"""Stops a running node whose broker was restored to data from before the migration."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from actors.ports import Unavailable
from actors.tasks import Tasks
from crewlet.errors import BrokerRefused, StoreUnavailable

RETRY_S: Final = 2.0
"""The wait before the check is repeated, if the broker has not answered."""

REASON: Final = (
    "the broker was restored to data of an earlier version: start the node again, which migrates "
    "that data"
)


class RestoreCheck:
    """Calls `on_failure(REASON)` if the broker's data needs the migration again."""

    def __init__(
        self, needs_migration: Callable[[], Awaitable[bool]], on_failure: Callable[[str], None]
    ) -> None:
        self._needs_migration = needs_migration
        self._on_failure = on_failure
        self._tasks = Tasks()

    def begin(self) -> None:
        """Start a check in the background. Call this after the broker was restored or replaced."""
        self._tasks.start(self._check())

    async def stop(self) -> None:
        await self._tasks.stop(0)

    async def _check(self) -> None:
        while True:
            with suppress(BrokerRefused, StoreUnavailable, Unavailable):
                if await self._needs_migration():
                    self._on_failure(REASON)
                return
            await asyncio.sleep(RETRY_S)
