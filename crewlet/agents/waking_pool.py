"""A pool of HTTP connections that closes them all when the machine has slept."""

import asyncio
import time
import weakref
from typing import Final

import httpx2

MAX_HARMLESS_SLEEP_S: Final = 30.0
"""After a longer sleep, the network or the server has probably dropped each connection."""

SLEEP_CHECK_S: Final = 2.0
"""How often a timer checks for a sleep, so that a request that is waiting notices it too."""


class WakingPool(httpx2.AsyncBaseTransport):
    """Wraps a pool, and closes its connections after the machine has slept.

    Keep-alive limits count by a clock that stands still in a sleep, so they do not notice one. A
    request that was waiting fails as on a broken connection.
    """

    def __init__(self, pool: httpx2.AsyncBaseTransport) -> None:
        self._pool = pool
        self._lead_s = _lead_s()
        self._timer: asyncio.TimerHandle | None = None
        self._closing: asyncio.Task[None] | None = None

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        await self._close_if_slept()
        if self._timer is None:
            self._check_for_sleep()
        return await self._pool.handle_async_request(request)

    async def aclose(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        await self._pool.aclose()

    def _has_slept(self) -> bool:
        lead_s = _lead_s()
        if lead_s - self._lead_s > MAX_HARMLESS_SLEEP_S:
            return True
        self._lead_s = lead_s
        return False

    async def _close_if_slept(self) -> None:
        if self._has_slept():
            self._lead_s = _lead_s()
            await self._pool.aclose()  # it opens new connections on demand

    def _check_for_sleep(self) -> None:
        if self._has_slept():
            self._closing = asyncio.create_task(self._close_if_slept())
        self._timer = asyncio.get_running_loop().call_later(
            SLEEP_CHECK_S, _look_at, weakref.ref(self)
        )


def _look_at(reference: weakref.ref[WakingPool]) -> None:
    """The reference is weak, so that the timer does not keep an unused pool."""
    if (pool := reference()) is not None:
        pool._check_for_sleep()


def _lead_s() -> float:
    """How far the wall clock is ahead of the monotonic one. A sleep adds its length."""
    return time.time() - time.monotonic()
