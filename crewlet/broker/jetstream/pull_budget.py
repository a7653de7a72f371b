"""Bounds the bytes that all pulls of one connection ask for.

A server drops a client for which more than `max_pending` is waiting, by default 64 MiB. A small
limit on every pull would not do: the server moves a requeued message that does not fit behind the
other requeued ones. So pulls that expect a backlog get a large limit and take turns, and only
pulls that wait at an empty mailbox get a small one.
"""

from collections.abc import Callable
from typing import Final

BACKLOG_BYTES: Final = 36 * 1024 * 1024
MAX_BACKLOG_PULLS: Final = 3
"""How many pulls may expect a backlog at once. Each one's share fits the largest message."""

IDLE_BYTES: Final = 12 * 1024 * 1024
"""Shared by the pulls that wait at empty mailboxes."""

LEAST_BYTES: Final = 16 * 1024

Admit = Callable[[], None]


class PullBudget:
    """`pulls` is the number of attachments. Slots are given in the order of the requests.

    `early` counts the open pulls that were sent without a slot, before it was `crowded`.
    """

    def __init__(self) -> None:
        self.pulls = 0
        self.early = 0
        self._holders: set[Admit] = set()
        self._waiting: dict[Admit, None] = {}

    @property
    def crowded(self) -> bool:
        """Whether there are more pulls than slots."""
        return self.pulls > MAX_BACKLOG_PULLS

    @property
    def backlog_bytes(self) -> int:
        return BACKLOG_BYTES // MAX_BACKLOG_PULLS  # also for a single pull, which others may join

    @property
    def idle_bytes(self) -> int:
        return max(LEAST_BYTES, IDLE_BYTES // max(1, self.pulls))

    @property
    def _has_room(self) -> bool:
        """Whether a slot is free. One always exists, because early pulls may wait for minutes."""
        return len(self._holders) < max(1, MAX_BACKLOG_PULLS - self.early)

    def enter(self, admit: Admit) -> bool:
        """Take a slot. If none is free, returns False and calls `admit` once it has one."""
        if self._has_room and not self._waiting:
            self._holders.add(admit)
            return True
        self._waiting[admit] = None
        return False

    def leave(self, admit: Admit) -> None:
        """Give up the slot, or the wait for one."""
        self._holders.discard(admit)
        self._waiting.pop(admit, None)
        while self._waiting and self._has_room:
            first = next(iter(self._waiting))
            del self._waiting[first]
            self._holders.add(first)
            first()
