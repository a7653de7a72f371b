"""Stores how far the changes of the tracker or the pages have been announced to seats.

Only the node with the lease announces them. The next holder goes
on from the stored position, and from then on the earlier holder can no longer move it.
"""

from typing import Final

import msgspec
from msgspec import Struct

from actors.fleet.lease import ERA
from crewlet.broker.coordination.store import CONFIG, LEASES, Store, lease_key
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.errors import CrewletError
from crewlet.storage.statelog.position import NEVER, Offset


class Superseded(CrewletError):
    """A later holder of the lease has taken the cursor."""

    code = "superseded"
    blame = "node"


class _Row(Struct, frozen=True):
    """The stored cursor.

    - `through` is the log position (generation and sequence) up to which all wakes are published.
    - `fence` is the revision of the writer's lease, which is higher for each later holder.
    """

    through: Offset = NEVER
    fence: int = 0


CURSORS: Final = StoreTable(
    CONFIG, "wakes.{log}", _Row, until="for good", erasure="no_text", backup="first"
)


async def read_cursor(store: Store, domain: str) -> Offset:
    """Return the position up to which all wakes are published. Raises StoreUnavailable."""
    return (await CURSORS.get(store, domain) or _Row()).through


class Cursor:
    """The cursor of one log, for one holder of the lease. `fence` is the revision of that lease,
    and `resource` its name."""

    def __init__(self, store: Store, domain: str, fence: int, resource: str = "") -> None:
        self._store = store
        self._key = domain
        self._revision = fence
        self._fence = fence % ERA  # only this part of a revision means the same on all nodes
        self._resource = resource
        self._known: Row[_Row] | None = None

    async def advance(self, through: Offset = NEVER) -> Offset:
        """Move the cursor forward, shut out earlier holders, and return its position.

        Raises Superseded and StoreUnavailable."""
        try:
            return await self._advance(through, self._fence)
        except Superseded:
            fence = (await CURSORS.get(self._store, self._key) or _Row()).fence
            if not await self._holds_lease():
                raise
        # This node still has the lease, so no later holder wrote the higher fence. It dates from
        # before a restore of the broker, which set the revisions back, and may be overwritten.
        return await self._advance(through, fence)

    async def _holds_lease(self) -> bool:
        lease = await self._store.get(LEASES, lease_key(self._resource)) if self._resource else None
        return lease is not None and lease.revision == self._revision

    async def _advance(self, through: Offset, highest_fence: int) -> Offset:
        def change(row: _Row) -> _Row:
            if row.fence > highest_fence:
                raise Superseded("another node publishes the wakes")
            return _Row(max(row.through, through), self._fence)

        known = self._known or msgspec.UNSET
        self._known = None
        done = await CURSORS.change(self._store, self._key, change, _Row(), known=known)
        self._known = Row(self._key, done.value, done.revision)
        return done.value.through
