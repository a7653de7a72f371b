"""Tells every node which seats have a new transcript entry, so that the dashboard need not poll."""

import asyncio
from collections.abc import Callable
from typing import Final

from crewlet import topics

EVERY_S: Final = 0.1
"""A node sends at most one message in this time, however many turns it runs."""


class TranscriptNotices:
    """Batches and broadcasts the notices.

    A notice is not stored and has only handles: its reader fetches the entries itself.
    """

    def __init__(self, broadcast: Callable[[str, bytes], None]) -> None:
        self._broadcast = broadcast
        self._seats: set[str] = set()

    def add(self, handle: str) -> None:
        if not self._seats:
            asyncio.get_running_loop().call_later(EVERY_S, self._send)
        self._seats.add(handle)

    def _send(self) -> None:
        seats = self._seats
        self._seats = set()
        self._broadcast(topics.STEPS, " ".join(sorted(seats)).encode())


def seats_in(notice: bytes) -> list[str]:
    return notice.decode(errors="replace").split()
