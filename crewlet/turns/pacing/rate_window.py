"""Decides when a seat with a `rate`, such as ten turns a minute, may start its next turn.

It keeps the times of the latest starts, as a sliding window. Times are monotonic seconds.
"""

import math
from collections import deque
from collections.abc import Iterable
from itertools import groupby
from typing import Final

from crewlet.company.sections.pace import Rate

GROUPS_PER_PERIOD: Final = 64
"""For storing, a period is cut into this many parts, and the starts in each are counted."""


class RateWindow:
    """The recent starts of one seat on this node, which has had the seat since `owned_at`."""

    def __init__(self, owned_at: float) -> None:
        self.owned_at = owned_at
        self._starts: deque[float] = deque()

    def started(self, rate: Rate, now: float) -> None:
        self._starts.append(now)
        while len(self._starts) > rate.turns:
            self._starts.popleft()

    def grouped(self, rate: Rate, now: float) -> list[tuple[float, int]]:
        """Return the starts of the last period as (age in seconds, count), for storing.

        Starts that are close together all get the latest one's time, which can only delay a turn.
        """
        recent = (at for at in self._starts if now - at < rate.per_s)
        groups = (
            list(same)
            for _, same in groupby(recent, lambda at: at * GROUPS_PER_PERIOD // rate.per_s)
        )
        return [(now - same[-1], len(same)) for same in groups]

    def restore(self, grouped: Iterable[tuple[float, int]], now: float) -> None:
        """Load the starts that the seat's last owner has stored. The ages must count from `now`."""
        self._starts = deque(now - max(age_s, 0) for age_s, count in grouped for _ in range(count))

    def wait_s(self, rate: Rate, now: float, admitted: int) -> float:
        """Return how long the next turn must wait, if `admitted` others are about to start.

        The result is infinite if it cannot be known before those others have started.
        """
        room = rate.turns - admitted
        if room <= 0:
            return math.inf
        # The turn may start once fewer than `room` starts are left in the last period.
        at = self._starts[-room] + rate.per_s if len(self._starts) >= room else now
        # The last owner's starts may be unknown. So for one period after this node got the seat,
        # turns start one at a time and evenly spaced.
        known_at = self.owned_at + rate.per_s
        if admitted and now < known_at:
            return math.inf
        if self._starts:
            at = max(at, min(known_at, self._starts[-1] + rate.per_s / rate.turns))
        return max(0.0, at - now)
