"""The human seats whose person is disabled, removed or a viewer. Their accounts have no role."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence, Set
from typing import Final

from crewlet.errors import StoreUnavailable

SENDER_DISABLED: Final = "sender_disabled"
"""In a notification's metadata: on arrival, the sender's person was disabled."""

READ_S: Final = 2.0
"""The time limit for reading the disabled seats. Slack waits only 3 s for its answer."""


class DisabledSeats:
    """The disabled seats, as this node last read them.

    There are none until `read_from` has given it a source.
    """

    def __init__(self) -> None:
        self._source: Callable[[bool], Awaitable[frozenset[str]]] | None = None
        self._known: frozenset[str] | None = None

    def read_from(self, source: Callable[[bool], Awaitable[frozenset[str]]] | None) -> None:
        """Set the function that reads the disabled seats.

        It takes the argument `exact` of `refresh`, and raises StoreUnavailable.
        """
        self._source = source

    @property
    def known(self) -> frozenset[str]:
        """The disabled seats as last read, which is good enough for choosing whom to tell.

        Call `confirm` first if the answer decides what a person may do.
        """
        return self._known if self._source and self._known else frozenset()

    def without(self, handles: Iterable[str]) -> tuple[str, ...]:
        return tuple(one for one in handles if one not in self.known)

    async def refresh(self, *, exact: bool) -> bool:
        """Read the disabled seats again. Return False if they cannot be read.

        With `exact`, the result includes every confirmed change.
        """
        if self._source is None:
            return True
        try:
            async with asyncio.timeout(READ_S):
                self._known = await self._source(exact)
        except StoreUnavailable, TimeoutError:
            return False
        return True

    async def confirm(self, *, exact: bool = True) -> None:
        """Refresh if possible. Raises StoreUnavailable if the node has never known the people."""
        if not await self.refresh(exact=exact) and self._known is None:
            raise StoreUnavailable("this node cannot tell yet which people are disabled")


def whom_to_ask(people: Sequence[str], disabled: Set[str]) -> tuple[str, ...]:
    """Return the people who are not disabled.

    If all are disabled, return them all: the question stays theirs, so that the work waits.
    """
    return tuple(one for one in people if one not in disabled) or tuple(people)
