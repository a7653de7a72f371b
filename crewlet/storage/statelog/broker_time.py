"""The time of a record, which the broker counts in microseconds since 1970."""

from datetime import UTC, datetime, timedelta
from typing import Final

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def moment(at_us: int) -> datetime:
    return _EPOCH + timedelta(microseconds=at_us)
