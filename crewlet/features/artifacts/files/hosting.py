"""What a node gives to artifacts: the blob store, and the addresses at which people see them."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

from crewlet.broker.blobs import Blobs
from crewlet.broker.logs import LogError, LogFull, LogMissing, LogRefused
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import ReadRefused, WriteRefused


@dataclass
class Hosting:
    """The node's blob store and web addresses, as the operations on artifacts use them.

    - `blobs` holds the files' bytes. It is None if the broker cannot store blobs.
    - `max_bytes` is the size with which the first write sets up the blob store.
    - `dashboard_url` and `files_url` are empty while the node does not listen there.
    """

    blobs: Blobs | None
    max_bytes: int
    dashboard_url: str = ""
    files_url: str = ""
    _ensured: bool = False
    acting_token: Callable[[str], Awaitable[str]] | None = None
    """Given an API token's name, returns its `NAME/ID` if it may act now, and otherwise ''.

    The web server that serves the files sets this. Without that server it is None.
    """

    @asynccontextmanager
    async def store(self, *, writes: bool) -> AsyncIterator[Blobs]:
        """Yield the blobs, and turn their errors into the refusals of a read or a write."""
        if self.blobs is None:
            why = "the broker given to Node has no `blobs` (crewlet.broker.blobs.Blobs)"
            raise Rejected("no_blobs", why)
        try:
            if writes and not self._ensured:
                await self.blobs.ensure(self.max_bytes)
                self._ensured = True
            yield self.blobs
        except LogFull:
            raise Rejected(
                "store_full",
                "the store of artifacts is full: raise `artifacts.max_bytes` in the node files, "
                "or purge artifacts, whose bytes are freed after 24 hours",
            ) from None
        except LogRefused as error:
            # If the blob store is gone, the next write creates it again.
            self._ensured &= not isinstance(error, LogMissing)
            raise (WriteRefused if writes else ReadRefused)("broker_refused", str(error)) from error
        except LogError as error:  # also for a write, which has appended no record yet
            raise ReadRefused("broker_unreachable", str(error)) from error
