"""A waiting line that admits a turn once all its limits have room, such as its seat's `rate`.

`pace` defines the limits. An admitted turn keeps its place at each until it really starts, so that
two turns cannot both take the last one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack

from msgspec import Struct


class Admission:
    """A turn's places at its limits. The pipeline reports how far it has come."""

    def __init__(self, count_start: Callable[[], Awaitable[None]]) -> None:
        self.until_slot = ExitStack()
        self.until_start = ExitStack()
        self._count_start: Callable[[], Awaitable[None]] | None = count_start

    def took_slot(self) -> None:
        self.until_slot.close()

    async def started(self) -> None:
        """Count the attempt towards its seat's rate, once however often its handler is called."""
        count_start, self._count_start = self._count_start, None
        if count_start is not None:
            await count_start()
        self.until_start.close()

    def close(self) -> None:
        self.until_slot.close()
        self.until_start.close()


class Limit:
    """Something that turns wait for. A turn counts as `admitted` to it until it leaves."""

    def __init__(self, has_room: Callable[[], bool]) -> None:
        self.admitted = 0
        self.has_room = has_room


class _Waiter(Struct, frozen=True, eq=False):
    handle: str
    limits: Sequence[Limit]
    is_chat: bool
    admitted: asyncio.Future[None]


class Line:
    """Admits turns whose limits all have room: chats first, otherwise in the order of arrival.

    A turn takes its places at once or not at all. If it held one while it waited for another, it
    would keep out a turn that needs only the first. Call `advance` when there may be new room."""

    def __init__(self) -> None:
        self._waiting: list[_Waiter] = []

    def has(self, handle: str, limit: Limit) -> bool:
        """Whether a turn of this seat waits, and this limit is one reason."""
        is_waiting = any(one.handle == handle and limit in one.limits for one in self._waiting)
        return is_waiting and not limit.has_room()

    async def enter(self, handle: str, limits: Sequence[Limit], *, is_chat: bool) -> None:
        waiter = _Waiter(handle, limits, is_chat, asyncio.get_running_loop().create_future())
        self._waiting.append(waiter)
        self.advance()
        try:
            await asyncio.shield(waiter.admitted)  # so that only `advance` ends the future
        except asyncio.CancelledError:
            if waiter.admitted.done():
                self.leave(*limits)
            else:
                self._waiting.remove(waiter)
            raise

    def leave(self, *limits: Limit) -> None:
        for limit in limits:
            limit.admitted -= 1
        self.advance()

    def advance(self) -> None:
        full: set[Limit] = set()
        for waiter in sorted(self._waiting, key=lambda one: not one.is_chat):
            if not full.isdisjoint(waiter.limits):
                continue
            full.update(limit for limit in waiter.limits if not limit.has_room())
            if full.isdisjoint(waiter.limits):
                self._waiting.remove(waiter)
                for limit in waiter.limits:
                    limit.admitted += 1
                waiter.admitted.set_result(None)
