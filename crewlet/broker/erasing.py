"""An optional part of the broker port: finding and deleting single stored messages."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextvars import ContextVar
from datetime import datetime
from typing import Final, Protocol, runtime_checkable

from msgspec import Struct

from actors.delivery import Mailbox
from crewlet.broker.coordination.store import Bucket, Entry

READS_SINGLY: Final = ContextVar("reads_singly", default=False)
"""While true, a listing of rows or a read of events sends one request at a time.

It then takes longer, and each request of a turn waits behind at most one of them.
"""


@runtime_checkable
class SupportsErasure(Protocol):
    """A broker that can erase. After a BrokerError, any of these calls may be repeated."""

    def events_after(self, position: int) -> AsyncIterator[Sequence[tuple[int, bytes]]]:
        """Yield the events after `position` in pages of (position, body), oldest first."""

    async def events_at(self, positions: Sequence[int]) -> Mapping[int, bytes]:
        """Return the bodies of those of these events that are still retained."""

    async def erase_events(self, positions: Sequence[int]) -> None:
        """Delete retained events."""

    async def erase_mail(self, mailbox: Mailbox, is_erased: Callable[[bytes], bool]) -> None:
        """Delete the mailbox's messages whose body `is_erased` accepts.

        That includes settled ones that are still stored. The seat's node may already have fetched a
        copy, which this cannot take back.
        """


class Extent(Struct, frozen=True):
    """The first and the last position of a log, and the broker's time of the last write."""

    first: int = 0
    last: int = 0
    at: datetime | None = None


@runtime_checkable
class FollowsLogs(Protocol):
    """A broker whose readers can go on where they have stopped, also after a restart."""

    async def extent_of(self, bucket: Bucket | None, known: Extent) -> tuple[Extent, bool]:
        """Return the extent of the bucket's log, or of the events.

        The flag is False if the positions up to `known` may have other contents now.
        """

    def rows_between(self, bucket: Bucket, after: int, last: int) -> AsyncIterator[Sequence[Entry]]:
        """Yield pages of the bucket's writes above the sequence `after`, at least up to `last`."""


@runtime_checkable
class DelaysEvents(Protocol):
    """A client that keeps events in memory while its broker's disk is almost full."""

    def edit_delayed_events(self, edit: Callable[[bytes], bytes]) -> bool:
        """Replace the body of each, oldest first. Return False if that must be tried again."""
