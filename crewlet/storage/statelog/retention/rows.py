"""The rows in the coordination store that decide how far a state log may be trimmed."""

from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.coordination.store import Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.trim import Floor, NodePosition

RETENTION: Final = Bucket("retention")
"""Created on first use. Rows never expire: a node that is switched off still holds the trim."""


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


POSITIONS: Final = StoreTable(
    RETENTION,
    "position.{log}.{node}",
    NodePosition,
    until="for good",
    erasure="no_text",
    backup="not_restored",
)
HOLDS: Final = StoreTable(
    RETENTION,
    "hold.{log}.{node}",
    Hold,
    until="the copy is adopted",
    erasure="no_text",
    backup="not_restored",
)
"""POSITIONS and HOLDS are not restored, because the copies that they describe are gone then."""

FLOORS: Final = StoreTable(RETENTION, "floor.{log}", Floor, until="for good", erasure="no_text")
BACKUPS: Final = StoreTable(
    RETENTION, "backup.{log}", LastBackup, until="for good", erasure="no_text"
)


class RetentionRows:
    """Each method raises StoreUnavailable if the store does not answer or a row is unreadable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def positions(self, domain: str) -> list[NodePosition]:
        """The last report of each data node that has ever followed the log, by node id."""
        return await POSITIONS.values(self._store, f"{domain}.")

    async def report(self, domain: str, position: NodePosition) -> None:
        await POSITIONS.put(self._store, f"{domain}.{position.node}", position)

    async def floor(self, domain: str) -> tuple[Floor | None, int]:
        """The published floor, and the revision for `publish`."""
        row = await FLOORS.read(self._store, domain)
        return (None, 0) if row is None else (row.value, row.revision)

    async def publish(self, domain: str, floor: Floor, revision: int) -> None:
        """Replace the floor that was read at `revision`. Raises Conflict if it has changed."""
        await FLOORS.write(self._store, domain, floor, revision)

    async def holds(self, domain: str) -> list[Hold]:
        return await HOLDS.values(self._store, f"{domain}.")

    async def hold(self, domain: str, hold: Hold) -> None:
        await HOLDS.put(self._store, f"{domain}.{hold.node}", hold)

    async def release(self, domain: str, node: str) -> None:
        await HOLDS.delete(self._store, f"{domain}.{node}")

    async def last_backup(self, domain: str) -> LastBackup | None:
        return await BACKUPS.get(self._store, domain)

    async def backed_up_at(self) -> datetime | None:
        """When the newest backup of any log was made."""
        return max((moment(one.at_us) for one in await BACKUPS.values(self._store)), default=None)

    async def note_backup(self, domain: str, backup: LastBackup) -> None:
        await BACKUPS.put(self._store, domain, backup)


def now_us(clock: Clock) -> int:
    """The wall clock in microseconds since 1970, as the rows and the broker count time."""
    return int(clock.now().timestamp() * 1e6)
