"""Paces a drain, so that a node releases its seats only as fast as other nodes acquire them.

A thousand seats released at once queue up at their new owners, the last one for seconds. So only a
few seats are unowned at a time, and the rest keep running here. The limit grows while seats are
acquired quickly and shrinks when they are not.
"""

from collections.abc import Sequence
from typing import Final

from actors.machines.placement import GiveUp

# The first, the smallest and the largest size of an `AdaptiveLimit`.
FIRST_LIMIT: Final = 4.0

MIN_LIMIT: Final = 2.0

MAX_LIMIT: Final = 64.0

BEST_TIME_GROWTH: Final = 1.0002
"""Factor by which the best time grows with each sample. An old best time fades after thousands of
samples, but a queue that builds up within a thousand still counts as slow."""

QUICK_HANDOFF_S: Final = 0.01
"""A hand-off counts as quick if the next owner acquires the seat within this time of its release.

Measured with 1,000 seats: a drain took 6 s. With half of this value and of
`actors.fleet.seat_supervisor.ESTABLISH_TARGET_S` it took 7 to 9 s, and each seat was unowned half
as long. With twice the values it took 5 to 7 s, and each seat was unowned twice as long.
"""

RELEASE_WAIT_S: Final = 0.25
"""A seat that is not released within this time has a running turn. It then stops counting against
the limit."""

ACQUIRE_WAIT_S: Final = 1.0
"""A released seat that is not acquired within this time stops counting against the limit."""


class AdaptiveLimit:
    """A concurrency limit that grows after quick operations and shrinks after slow ones.

    An operation is quick if it takes at most `quick_s`, or at most twice the best time. With
    `doubling`, the limit doubles each round until the first slow operation.
    """

    def __init__(self, quick_s: float, *, doubling: bool = False) -> None:
        self._doubling = doubling
        self._quick_s = quick_s
        self._size = FIRST_LIMIT
        self._best_s = float("inf")

    @property
    def size(self) -> int:
        """How many operations may run at once."""
        return int(self._size)

    def done(self, took_s: float) -> None:
        """Record an operation that took `took_s` seconds."""
        self._best_s = min(took_s, self._best_s * BEST_TIME_GROWTH)
        quick = took_s <= max(self._quick_s, 2.0 * self._best_s)
        self._doubling &= quick
        step = 1.0 if self._doubling else 1.0 / self._size
        self._size = min(MAX_LIMIT, max(MIN_LIMIT, self._size + (step if quick else -step)))

    def close(self) -> None:
        """Drop to the minimum, because an operation did not complete."""
        self._size = MIN_LIMIT


class DrainPacer:
    """Decides which seats a draining node releases next. `now` is its monotonic clock."""

    def __init__(self) -> None:
        self._limit = AdaptiveLimit(QUICK_HANDOFF_S)
        self._waiting: dict[str, GiveUp] = {}
        self._releasing: dict[str, float] = {}  # seats that are being released, and since when
        self._unowned: dict[str, float] = {}  # released seats without a new owner, and since when

    @property
    def idle(self) -> bool:
        """True if no seat is waiting or being handed off."""
        return not (self._waiting or self._releasing or self._unowned)

    def plan(self, seats: Sequence[GiveUp]) -> None:
        """Replace the waiting seats. They are released in this order."""
        self._waiting = {seat.handle: seat for seat in seats}

    def due(self, now: float) -> list[GiveUp]:
        """Return the seats to release now, and count them as being released."""
        self._expire(now)
        free_slots = self._limit.size - len(self._releasing) - len(self._unowned)
        found = [self._waiting.pop(handle) for handle in list(self._waiting)[: max(0, free_slots)]]
        self._releasing |= {seat.handle: now for seat in found}
        return found

    def at_once(self, handle: str, now: float) -> GiveUp | None:
        """Release a seat ahead of its order, because it has a message. None if it is not
        waiting."""
        seat = self._waiting.pop(handle, None)
        if seat is not None:
            self._releasing[handle] = now
        return seat

    def released(self, handle: str, now: float) -> None:
        """Record that the seat is free."""
        if self._releasing.pop(handle, None) is not None:
            self._unowned[handle] = now

    def taken(self, handle: str, now: float) -> None:
        """Record that a node has acquired the seat."""
        self._releasing.pop(handle, None)
        since = self._unowned.pop(handle, None)
        if since is not None:
            self._limit.done(now - since)

    def next_at(self) -> float:
        """Return the time at which a timeout next frees a slot; infinity if no seat waits."""
        if not self._waiting:
            return float("inf")
        ends = (since + RELEASE_WAIT_S for since in self._releasing.values())
        late = (since + ACQUIRE_WAIT_S for since in self._unowned.values())
        return min((*ends, *late), default=float("-inf"))

    def _expire(self, now: float) -> None:
        """Stop counting the seats that have timed out."""
        self._releasing = {
            h: since for h, since in self._releasing.items() if now - since < RELEASE_WAIT_S
        }
        late = [handle for handle, since in self._unowned.items() if now - since >= ACQUIRE_WAIT_S]
        for handle in late:
            del self._unowned[handle]
            self._limit.close()
