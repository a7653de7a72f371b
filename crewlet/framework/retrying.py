"""Repeats a step in the background, so that an outage neither loses it nor runs a turn again."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from itertools import islice
from typing import Final, TypeAlias

import structlog

from actors.machines.retry_policy import Backoff
from actors.ports import BrokerError
from actors.tasks import Tasks
from crewlet.errors import CrewletError

Step: TypeAlias = Callable[[], Awaitable[None]]

WAITS_S: Final = tuple(islice(Backoff(10.0, 600.0).waits(), 40))
"""About six hours in all."""

MAX_WAITING: Final = 1000

log = structlog.get_logger(__name__)


class Retrying:
    """A step must be safe to repeat. The tries end with the node."""

    def __init__(self, what: str, closers: AsyncExitStack) -> None:
        self._what = what
        self._tasks = Tasks()
        closers.push_async_callback(self._tasks.stop, 0)

    async def run(self, step: Step) -> None:
        """Wait for the first try only."""
        if not await self._try(step):
            self.start(step, WAITS_S)

    def start(self, step: Step, waits_s: tuple[float, ...] = (0.0, *WAITS_S)) -> None:
        if len(self._tasks) < MAX_WAITING:
            self._tasks.start(self._repeat(step, waits_s), name=self._what)
        else:
            log.warning("step_given_up", what=self._what)

    async def _repeat(self, step: Step, waits_s: tuple[float, ...]) -> None:
        for wait_s in waits_s:
            await asyncio.sleep(wait_s)
            if await self._try(step):
                return
        log.warning("step_given_up", what=self._what)

    async def _try(self, step: Step) -> bool:
        try:
            await step()
        except (BrokerError, CrewletError, TimeoutError) as error:
            log.info("step_postponed", what=self._what, error=str(error))
            return False
        return True
