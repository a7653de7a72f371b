"""The line in which paced turns wait, and what an admitted turn holds until it starts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import ExitStack

from msgspec import Struct


class Admission:
    """A turn's places in the lines that it has passed. The pipeline reports how far it has come."""

    def __init__(self, count_start: Callable[[], None]) -> None:
        self.until_slot = ExitStack()
        self.until_start = ExitStack()
        self._count_start: Callable[[], None] | None = count_start

    def took_slot(self) -> None:
        self.until_slot.close()

    def started(self) -> None:
        """Count the attempt towards its seat's rate, once however often its handler is called."""
        if self._count_start is not None:
            self._count_start()
            self._count_start = None
        self.until_start.close()

    def close(self) -> None:
        self.until_slot.close()
        self.until_start.close()


class _Waiter(Struct, frozen=True, eq=False):
    handle: str
    is_chat: bool
    admitted: asyncio.Future[None]


class Line:
    """Admits turns while `has_room`: chats first, and otherwise in the order of their arrival.

    Each counts as `admitted` until it leaves. Call `advance` when there may be new room."""

    def __init__(self, has_room: Callable[[], bool]) -> None:
        self.admitted = 0
        self._waiting: list[_Waiter] = []
        self._has_room = has_room

    def has(self, handle: str) -> bool:
        """Whether a turn of this seat waits."""
        return any(one.handle == handle for one in self._waiting)

    async def enter(self, handle: str, *, is_chat: bool = False) -> None:
        waiter = _Waiter(handle, is_chat, asyncio.get_running_loop().create_future())
        self._waiting.append(waiter)
        self.advance()
        try:
            await asyncio.shield(waiter.admitted)  # so that only `advance` ends the future
        except asyncio.CancelledError:
            if waiter.admitted.done():
                self.leave()
            else:
                self._waiting.remove(waiter)
            raise

    def leave(self) -> None:
        self.admitted -= 1
        self.advance()

    def advance(self) -> None:
        while self._waiting and self._has_room():
            first = next((one for one in self._waiting if one.is_chat), self._waiting[0])
            self._waiting.remove(first)
            self.admitted += 1
            first.admitted.set_result(None)
