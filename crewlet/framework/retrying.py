"""Retries an action in the background, so that an outage neither loses it nor repeats a turn.

The action must be safe to repeat. Its tries end with the node.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from itertools import islice
from typing import Final

import structlog

from actors.machines.retry_policy import Backoff
from actors.ports import BrokerError
from actors.tasks import Tasks
from crewlet.errors import CrewletError

type Action = Callable[[], Awaitable[None]]

WAITS_S: Final = tuple(islice(Backoff(10.0, 600.0).waits(), 40))
"""About six hours in all."""

MAX_WAITING: Final = 1000

log = structlog.get_logger(__name__)


class BackgroundRetrier:
    """Retries actions of one kind. `what` names that kind in the log."""

    def __init__(self, what: str, closers: AsyncExitStack) -> None:
        self._what = what
        self._tasks = Tasks()
        closers.push_async_callback(self._tasks.stop, 0)

    async def run(self, action: Action) -> None:
        """Try the action once. If that fails, go on trying in the background."""
        if not await self._try(action):
            self.start(action, WAITS_S)

    def start(self, action: Action, waits_s: tuple[float, ...] = (0.0, *WAITS_S)) -> None:
        """Try the action in the background after each wait, until it succeeds.

        It is given up at once if MAX_WAITING actions are waiting already.
        """
        if len(self._tasks) < MAX_WAITING:
            self._tasks.start(self._repeat(action, waits_s), name=self._what)
        else:
            log.warning("step_given_up", what=self._what)

    async def _repeat(self, action: Action, waits_s: tuple[float, ...]) -> None:
        for wait_s in waits_s:
            await asyncio.sleep(wait_s)
            if await self._try(action):
                return
        log.warning("step_given_up", what=self._what)

    async def _try(self, action: Action) -> bool:
        try:
            await action()
        except (BrokerError, CrewletError, TimeoutError) as error:
            log.info("step_postponed", what=self._what, error=str(error))
            return False
        return True
