"""An optional part of the broker port: finding and deleting single stored messages."""

from collections.abc import AsyncIterator, Callable, Sequence
from typing import Protocol, runtime_checkable

from actors.delivery import Mailbox


@runtime_checkable
class Erasing(Protocol):
    """A broker that can erase. After a BrokerError, any of these calls may be repeated."""

    def events_after(self, position: int) -> AsyncIterator[Sequence[tuple[int, bytes]]]:
        """Yield the events after `position` in pages of (position, body), oldest first."""

    async def erase_events(self, positions: Sequence[int]) -> None:
        """Delete retained events."""

    async def erase_mail(self, mailbox: Mailbox, is_erased: Callable[[bytes], bool]) -> None:
        """Delete the mailbox's messages whose body `is_erased` accepts.

        That includes settled ones that are still stored. The seat's node may already have fetched a
        copy, which this cannot take back.
        """


@runtime_checkable
class DelaysEvents(Protocol):
    """A client that keeps events in memory while its broker's disk is almost full."""

    def edit_delayed_events(self, edit: Callable[[bytes], bytes]) -> bool:
        """Replace the body of each, oldest first. Return False if that must be tried again."""
