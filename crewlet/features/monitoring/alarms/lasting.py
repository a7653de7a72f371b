"""`FailureTracker` lets a feature raise an alarm once some work of its own has kept failing."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import Final

import structlog

from actors.ports import Clock
from actors.retry import is_brief
from crewlet.features.monitoring.alarms.alarm import Alarm

ALARM_AFTER: Final = timedelta(minutes=5)
MAX_REASON_CHARS: Final = 400

log = structlog.get_logger(__name__)


class FailureTracker:
    """Tracks whether one kind of work keeps failing, and logs when that begins and ends.

    `code`, `what` and `fix` make up the alarm. `reason` is the latest error, and '' after a
    success.
    """

    def __init__(self, code: str, what: str, fix: str, clock: Clock) -> None:
        self.reason = ""
        self._code = code
        self._what = what
        self._fix = fix
        self._clock = clock
        self._since: datetime | None = None
        self._has_warned = False

    def failed(self, reason: str, *, is_brief: bool = False) -> None:
        reason = reason[:MAX_REASON_CHARS]
        if not self._has_warned and not is_brief:
            self._has_warned = True
            log.warning(self._code, what=self._what, reason=reason)
        self.reason = reason
        self._since = self._since or self._clock.now()

    def ended(self) -> None:
        if self._since is not None:
            log.info(f"{self._code}_ended", what=self._what)
        self.reason = ""
        self._since = None
        self._has_warned = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Note whether the block raises. The error is passed on."""
        try:
            yield
        except Exception as error:
            self.failed(str(error) or type(error).__name__, is_brief=is_brief(error))
            raise
        self.ended()

    def alarm(self) -> Alarm | None:
        """Return the alarm if the work has been failing for at least ALARM_AFTER, else None."""
        if self._since is None or self._clock.now() - self._since < ALARM_AFTER:
            return None
        text = f"{self._what}: {self.reason}"
        return Alarm(code=self._code, since=self._since, text=text, fix=self._fix)
