"""The rows of the trim in the coordination store: positions, floors, holds and backups."""

from __future__ import annotations

from datetime import datetime
from typing import Final, TypeVar

import msgspec
from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.coordination.store import Bucket, Entry, Store
from crewlet.errors import StoreUnavailable
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.trim import Floor, NodePosition

T = TypeVar("T")

RETENTION: Final = Bucket("retention")
"""Created on first use. Rows never expire: a node that is switched off still holds the trim."""

OF_NODES: Final = ((RETENTION, "position."), (RETENTION, "hold."))
"""The rows that describe the nodes' copies. A restore leaves them out, since those are gone."""


class Hold(Struct, frozen=True, kw_only=True):
    """Stops the trim while `node` adopts a copy. It lapses at `until_us`."""

    node: str
    until_us: int


class LastBackup(Struct, frozen=True, kw_only=True):
    """Where the copy in the newest backup of a log ends."""

    identity: str
    generation: int
    seq: int
    at_us: int


class RetentionRows:
    """Each method raises StoreUnavailable if the store does not answer or a row is unreadable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def positions(self, domain: str) -> list[NodePosition]:
        """The last report of each data node that has ever followed the log, by node id."""
        entries = await self._store.list(RETENTION, f"position.{domain}.")
        return [_decoded(entry, NodePosition) for entry in entries]

    async def report(self, domain: str, position: NodePosition) -> None:
        await self._put(f"position.{domain}.{position.node}", position)

    async def floor(self, domain: str) -> tuple[Floor | None, int]:
        """The published floor, and the revision for `publish`."""
        entry = await self._store.get(RETENTION, f"floor.{domain}")
        return (None, 0) if entry is None else (_decoded(entry, Floor), entry.revision)

    async def publish(self, domain: str, floor: Floor, revision: int) -> None:
        """Replace the floor that was read at `revision`. Raises Conflict if it has changed."""
        key = f"floor.{domain}"
        value = msgspec.json.encode(floor)
        if revision:
            await self._store.update(RETENTION, key, value, revision)
        else:
            await self._store.create(RETENTION, key, value)

    async def holds(self, domain: str) -> list[Hold]:
        entries = await self._store.list(RETENTION, f"hold.{domain}.")
        return [_decoded(entry, Hold) for entry in entries]

    async def hold(self, domain: str, hold: Hold) -> None:
        await self._put(f"hold.{domain}.{hold.node}", hold)

    async def release(self, domain: str, node: str) -> None:
        await self._store.delete(RETENTION, f"hold.{domain}.{node}")

    async def last_backup(self, domain: str) -> LastBackup | None:
        entry = await self._store.get(RETENTION, f"backup.{domain}")
        return None if entry is None else _decoded(entry, LastBackup)

    async def backed_up_at(self) -> datetime | None:
        """When the newest backup of any log was made."""
        entries = await self._store.list(RETENTION, "backup.")
        return max((moment(_decoded(one, LastBackup).at_us) for one in entries), default=None)

    async def note_backup(self, domain: str, backup: LastBackup) -> None:
        await self._put(f"backup.{domain}", backup)

    async def _put(self, key: str, row: Struct) -> None:
        await self._store.put(RETENTION, key, msgspec.json.encode(row))


def now_us(clock: Clock) -> int:
    """The wall clock in microseconds since 1970, as the rows and the broker count time."""
    return int(clock.now().timestamp() * 1e6)


def _decoded(entry: Entry, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(entry.value, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        raise StoreUnavailable(f"the retention row {entry.key} is unreadable") from None
