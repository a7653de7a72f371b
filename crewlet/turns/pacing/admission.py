"""A waiting line that admits a turn once all its limits have room, such as its seat's `rate`.

pace.py defines the limits. Some time passes between a turn's admission and its start. During that
time the turn has a slot reserved at each limit, so that two turns cannot both take the last one.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack

from msgspec import Struct


class Admission:
    """The slots that an admitted turn has reserved. The turn's pipeline says when to free them.

    Two stacks hold the callbacks that free them. `until_slot` is closed once the turn has one of
    the node's slots for running turns, and `until_start` when its handler is about to be called.
    `close` frees all slots that are left.
    """

    def __init__(self, count_start: Callable[[], Awaitable[None]]) -> None:
        self.until_slot = ExitStack()
        self.until_start = ExitStack()
        self._count_start: Callable[[], Awaitable[None]] | None = count_start

    def took_slot(self) -> None:
        self.until_slot.close()

    async def started(self) -> None:
        """Count the start towards the seat's rate. Further calls in one attempt count nothing."""
        count_start, self._count_start = self._count_start, None
        if count_start is not None:
            await count_start()
        self.until_start.close()

    def close(self) -> None:
        self.until_slot.close()
        self.until_start.close()


class Limit:
    """One condition that turns wait for. `admitted` counts the turns with a slot reserved here.

    `has_room` says whether one more turn fits. It must count the admitted turns as started.
    """

    def __init__(self, has_room: Callable[[], bool]) -> None:
        self.admitted = 0
        self.has_room = has_room


class _Waiter(Struct, frozen=True, eq=False):
    handle: str
    limits: Sequence[Limit]
    is_chat: bool
    admitted: asyncio.Future[None]


class AdmissionQueue:
    """Admits turns whose limits all have room: chats first, otherwise in the order of arrival.

    A turn reserves all its slots at once, or none. If it held one while it waited for another, it
    would keep out a turn that needs only the first.
    """

    def __init__(self) -> None:
        self._waiting: list[_Waiter] = []

    def has(self, handle: str, limit: Limit) -> bool:
        """Whether a turn of this seat waits, and this limit is one reason."""
        is_waiting = any(one.handle == handle and limit in one.limits for one in self._waiting)
        return is_waiting and not limit.has_room()

    async def enter(self, handle: str, limits: Sequence[Limit], *, is_chat: bool) -> None:
        """Wait until the turn is admitted. The caller must later `leave` each of the limits."""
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
        """Admit the waiting turns that now fit. Call it whenever a limit may have new room."""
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
