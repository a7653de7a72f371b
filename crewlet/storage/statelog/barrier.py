"""Lets concurrent reads share one read barrier, an empty record that finds a log's current end.

A read that must see all earlier writes waits until its copy has reached a barrier. It may rely only
on one that was sent after it arrived.
"""

from typing import Final

DEADLINE_S: Final = 5.0


class BarrierQueue[W]:
    """One barrier is in flight at a time. `W` is whatever stands for a waiting reader."""

    def __init__(self) -> None:
        self._waiting: list[W] = []
        self._busy = False

    def join(self, reader: W) -> bool:
        """Add a reader to the next flight. Return True if the caller must start sending."""
        self._waiting.append(reader)
        idle = not self._busy
        self._busy = True
        return idle

    def depart(self) -> list[W]:
        """The readers of the barrier that is sent now. If there are none, sending ends."""
        readers = self._waiting
        self._waiting = []
        self._busy = bool(readers)
        return readers
