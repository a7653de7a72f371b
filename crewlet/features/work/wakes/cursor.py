"""The position on a log up to which wakes are published: one row of the coordination store."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from actors.fleet.lease import ERA
from crewlet.broker.coordination.store import CONFIG, LEASES, Entry, Store, lease_key, update_row
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.storage.statelog.position import NEVER, Mark

TRIES: Final = 8


class Superseded(CrewletError):
    """A later holder of the lease has taken the cursor."""

    code = "superseded"
    blame = "node"


class _Row(Struct, frozen=True):
    """`fence` is the revision of the writer's lease, which is higher for each later holder."""

    through: Mark = NEVER
    fence: int = 0


async def read_cursor(store: Store, domain: str) -> Mark:
    """Return the mark up to which all wakes are published. Raises StoreUnavailable."""
    return _decoded(await store.get(CONFIG, _key(domain))).through


class Cursor:
    """The cursor of one log, for one holder of the lease. `fence` is the revision of that lease,
    and `resource` its name."""

    def __init__(self, store: Store, domain: str, fence: int, resource: str = "") -> None:
        self._store = store
        self._key = _key(domain)
        self._revision = fence
        self._fence = fence % ERA
        self._resource = resource
        self._known: Entry | None = None

    async def advance(self, through: Mark = NEVER) -> Mark:
        """Move the cursor forward, shut out earlier holders, and return where it stands.

        Raises Superseded and StoreUnavailable."""
        try:
            return await self._advance(through, self._fence)
        except Superseded:
            fence = _decoded(await self._store.get(CONFIG, self._key)).fence
            if not await self._holds_lease():
                raise
        # There is no later holder, so the fence is one that a restored broker has lost.
        return await self._advance(through, fence)

    async def _holds_lease(self) -> bool:
        lease = await self._store.get(LEASES, lease_key(self._resource)) if self._resource else None
        return lease is not None and lease.revision == self._revision

    async def _advance(self, through: Mark, highest_fence: int) -> Mark:
        def change(entry: Entry | None) -> tuple[_Row, bool]:
            row = _decoded(entry)
            if row.fence > highest_fence:
                raise Superseded("another node publishes the wakes")
            new = _Row(max(row.through, through), self._fence)
            return new, new != row

        known = self._known or msgspec.UNSET
        self._known = None
        done = await update_row(
            self._store, CONFIG, self._key, change, tries=TRIES, what="the wake cursor", known=known
        )
        self._known = Entry(self._key, msgspec.json.encode(done.value), done.revision)
        return done.value.through


def _key(domain: str) -> str:
    return f"wakes.{domain}"


def _decoded(entry: Entry | None) -> _Row:
    try:
        return _Row() if entry is None else msgspec.json.decode(entry.value, type=_Row)
    except msgspec.MsgspecError as error:
        raise StoreUnavailable(f"the wake cursor cannot be read: {error}") from None
