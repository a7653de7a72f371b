"""An optional part of the broker port: reading all retained messages from a time on."""

from collections.abc import AsyncIterator, Sequence
from datetime import datetime
from typing import Protocol, runtime_checkable


@runtime_checkable
class RetainsEvents(Protocol):
    """A broker from which the event store can be refilled."""

    def retained(self, pattern: str, since: datetime) -> AsyncIterator[Sequence[bytes]]:
        """Yield pages of the messages stored from `since` until now, oldest first. Older messages
        may be among them. Raises a BrokerError if the read is interrupted."""
