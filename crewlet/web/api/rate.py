"""A token bucket that limits requests. The caller supplies the time."""

from typing import Final

PER_SECOND: Final = 20
BURST: Final = 60


class Rate:
    """Allows PER_SECOND requests a second, and BURST at once."""

    def __init__(self) -> None:
        self._left = float(BURST)
        self._at: float | None = None

    def allows(self, now: float) -> bool:
        if self._at is not None:
            self._left = min(BURST, self._left + (now - self._at) * PER_SECOND)
        self._at = now
        if self._left < 1:
            return False
        self._left -= 1
        return True
