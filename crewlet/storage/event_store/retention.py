"""Decides which days have expired, without trusting a clock that has just jumped."""

from collections.abc import Sequence
from typing import Final

from crewlet.storage.event_store.rows import KEEP_DAYS
from crewlet.storage.event_store.schema import DAY, MINUTE

MIN_JUMP: Final = 10 * MINUTE
TRUST_AFTER_START_S: Final = 3600.0
TRUST_AFTER_JUMP_S: Final = 24 * 3600.0


class Retention:
    """`now` is the wall clock in microseconds, and `steady_s` a monotonic clock."""

    def __init__(self, now: int, steady_s: float, keep_days: int = KEEP_DAYS) -> None:
        self.keep_days = keep_days
        self._last_reading = (now, steady_s)
        self._trust_at_s = steady_s + TRUST_AFTER_START_S

    def jump(self, now: int, steady_s: float) -> int:
        """Return how far the wall clock has jumped since the last call; 0 for small steps."""
        (then, then_s) = self._last_reading
        self._last_reading = (now, steady_s)
        jump = now - then - round((steady_s - then_s) * 1e6)
        if abs(jump) < MIN_JUMP:
            return 0
        self._trust_at_s = steady_s + TRUST_AFTER_JUMP_S
        return jump

    def trusted(self, steady_s: float) -> bool:
        return steady_s >= self._trust_at_s

    def expired(self, days: Sequence[int], now: int, steady_s: float) -> list[int]:
        """Return the days to delete.

        Until the clock is trusted, the newest `keep_days + 1` files stay whatever their dates. So a
        clock that is wrong for a while cannot delete the history.
        """
        candidates = days if self.trusted(steady_s) else days[: -(self.keep_days + 1)]
        return [day for day in candidates if day < now // DAY - self.keep_days]
