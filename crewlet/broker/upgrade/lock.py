"""The row `fleet/migration`: the steps that are done, and the node that does the others."""

import asyncio
import secrets
from collections.abc import Collection, Iterable
from typing import Final

import structlog
from msgspec import Struct
from msgspec.structs import replace

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Conflict, Store
from crewlet.broker.coordination.table import StoreTable

FLEET: Final = Bucket("fleet", log=OWNERSHIP)

LOCK_POLL_S: Final = 0.25
LOG_EVERY_S: Final = 5.0

log = structlog.get_logger(__name__)


class LockLost(Exception):
    """Another node may have taken over the migration."""


class Row(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """`done` names the finished steps. `holder` is empty unless a process is migrating.

    That process writes the row again within `ttl_s`, or else another may take over. `seal`
    identifies its data folder, and `progress` is a text that the waiting nodes log.
    """

    done: tuple[str, ...] = ()
    holder: str = ""
    node: str = ""
    seal: str = ""
    ttl_s: float = 0.0
    progress: str = ""


MIGRATION: Final = StoreTable(FLEET, "migration", Row, until="for good", erasure="no_text")


class MigrationLock:
    """Lets one node migrate while the others wait. Its methods raise StoreUnavailable.

    A holder with the same `seal` ran on this data folder, so it is dead. So is any holder if the
    node is `alone` on its broker."""

    def __init__(self, store: Store, node_id: str, *, ttl_s: float, seal: str, alone: bool) -> None:
        self._store = store
        self._alone = alone
        self._row = Row(holder=secrets.token_hex(8), node=node_id, seal=seal, ttl_s=ttl_s)
        self._revision = 0
        self._valid_until = 0.0

    @property
    def done(self) -> tuple[str, ...]:
        return self._row.done

    async def take(self, steps: Collection[str]) -> bool:
        """Wait until this node may migrate. False if another one has done all `steps` meanwhile.

        Another node's lock is taken over once its row has not changed for the row's `ttl_s`.
        """
        loop = asyncio.get_running_loop()
        seen_revision = 0
        seen_at = log_at = loop.time()
        while True:
            stored = await MIGRATION.read(self._store)
            row = Row() if stored is None else stored.value
            # `seen_revision` is 0 on the first read, so this applies only after a wait or a retry.
            if seen_revision and not row.holder and set(steps) <= set(row.done):
                return False
            self._revision = 0 if stored is None else stored.revision
            if self._revision != seen_revision:
                seen_revision = self._revision
                seen_at = loop.time()
            if self._is_free(row) or loop.time() - seen_at >= row.ttl_s:
                try:
                    await self._write(replace(self._row, done=row.done))
                except LockLost:
                    continue
                return True
            if loop.time() >= log_at:
                log_at = loop.time() + LOG_EVERY_S
                log.warning("waiting_for_migration", node=row.node, progress=row.progress)
            await asyncio.sleep(LOCK_POLL_S)

    def check(self) -> None:
        """Raise LockLost if the process has stood still for so long that another may take over."""
        if asyncio.get_running_loop().time() >= self._valid_until:
            raise LockLost

    async def renew(self, progress: str) -> None:
        """Extend the lock, and store `progress` for waiting nodes to log. Raises LockLost."""
        await self._write(replace(self._row, progress=progress))

    async def finish(self, steps: Iterable[str]) -> None:
        """Store that these steps are done. Raises LockLost."""
        await self._write(replace(self._row, done=(*self._row.done, *steps)))

    async def release(self) -> None:
        """Give up the lock, and keep the steps that are done. Raises LockLost."""
        await self._store_row(Row(done=self._row.done))

    def _is_free(self, row: Row) -> bool:
        is_predecessor = self._alone or (bool(row.seal) and row.seal == self._row.seal)
        return row.holder in ("", self._row.holder) or is_predecessor

    async def _write(self, row: Row) -> None:
        began = asyncio.get_running_loop().time()
        await self._store_row(row)
        self._row = row
        self._valid_until = began + row.ttl_s

    async def _store_row(self, row: Row) -> None:
        try:
            self._revision = await MIGRATION.write(self._store, "", row, self._revision)
        except Conflict:
            raise LockLost from None
