"""Count the webhooks that this node refused, for `crewlet status`, and log them sparingly."""

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Final

import structlog
from msgspec import Struct

UNKNOWN_SOURCE: Final = "unknown"
"""The source under which requests for all unknown paths are counted.

Senders choose those paths, so a count for each would grow without limit.
"""

LOG_EVERY: Final = timedelta(minutes=1)
MAX_REASON: Final = 300

log = structlog.get_logger()


class RefusedWebhooks(Struct, kw_only=True):
    """The refusals of one source with one error code. `reason` is that of the last one."""

    source: str
    count: int
    status: int
    code: str
    since: datetime
    last: datetime
    reason: str


class Refusals:
    """Refusals since the node started. Each source and code is logged at most once a minute."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        self._now = now
        self._rows: dict[tuple[str, str], RefusedWebhooks] = {}
        self._logged: dict[tuple[str, str], datetime] = {}

    def add(self, source: str, status: int, code: str, reason: str) -> None:
        key = (source, code)
        now = self._now().replace(microsecond=0)
        before = self._rows.get(key)
        row = self._rows[key] = RefusedWebhooks(
            source=source,
            count=before.count + 1 if before else 1,
            status=status,
            code=code,
            since=before.since if before else now,
            last=now,
            reason=reason[:MAX_REASON],
        )
        if key in self._logged and abs(now - self._logged[key]) < LOG_EVERY:
            return
        self._logged[key] = now
        log.warning(
            "webhook_refused",
            vendor=source,
            status=status,
            code=code,
            reason=row.reason,
            count=row.count,
            since=row.since.isoformat(),
        )

    def rows(self) -> list[RefusedWebhooks]:
        """Return the counts, the most recent refusal first."""
        return sorted(self._rows.values(), key=lambda row: row.last, reverse=True)
