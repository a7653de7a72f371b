"""Limit the notifications per seat and second, as protection against storms and loops.

The limit drops notifications, so it is off by default. Ordinary bursts are handled by coalescing,
which keeps their content.
"""

import asyncio
from datetime import datetime
from functools import partial
from typing import Final

import structlog
from msgspec import Struct

from crewlet.broker.coordination.store import RATES, Store
from crewlet.broker.coordination.table import TEXT, StoreTable
from crewlet.errors import StoreUnavailable

SKEW_S: Final = 2
"""Clock skew between nodes, in seconds, within which they still count in the same window."""

ALLOWED: Final = "let"
DROPPED: Final = "dropped"
"""The decisions on a notification. One is stored, and reused if the delivery is retried.

Retries come at least every 30 s, and each renews the row for a minute (the age of RATES).
"""

log = structlog.get_logger(__name__)


class RateWindow(Struct, frozen=True):
    """The number of notifications allowed in one `second` since 1970."""

    second: int
    count: int


WINDOWS: Final = StoreTable(RATES, "notify.{agent}", RateWindow, erasure="no_text")
DECISIONS: Final = StoreTable(RATES, "wake.{id}", TEXT, erasure="no_text")


def counted(last: RateWindow | None, second: int, limit: int) -> RateWindow | None:
    """Return the window with one more notification, or None if it is full.

    A node whose clock is slightly behind counts in the window that is already open.
    """
    if last is None or not second <= last.second <= second + SKEW_S:
        return RateWindow(second, 1)
    return RateWindow(last.second, last.count + 1) if last.count < limit else None


class RateLimiter:
    """A fleet-wide limit, counted in the coordination store.

    If the store is unavailable, everything is allowed, because a dropped notification is lost.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lock = asyncio.Lock()  # concurrent counts on one node would only conflict

    async def lets(self, agent_id: str, limit: int, *, wake: str, at: datetime) -> bool:
        """Return whether the seat may get another notification. A limit of 0 skips the store.

        `wake` is the notification's id. If its delivery is retried because another seat failed, it
        is counted once and gets the same answer.
        """
        if limit <= 0:
            return True
        try:
            async with self._lock:
                return await self._admit(agent_id, limit, wake, at)
        except StoreUnavailable as error:
            log.warning("rate_not_counted", agent=agent_id, error=str(error))
        return True

    async def _admit(self, agent_id: str, limit: int, wake: str, at: datetime) -> bool:
        """Store the decision, then count. A crash in between allows one notification uncounted.

        The opposite order would count it twice.
        """
        previous = await DECISIONS.get(self._store, wake)
        await DECISIONS.put(self._store, wake, previous or ALLOWED, check=False)
        if previous is not None:
            return previous != DROPPED
        count = partial(counted, second=int(at.timestamp()), limit=limit)
        lets = (await WINDOWS.change(self._store, agent_id, count, None)).written
        if not lets:
            await DECISIONS.put(self._store, wake, DROPPED, check=False)
        return lets
