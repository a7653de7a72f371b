"""Answers whether every node of the fleet runs this version, so that new formats may be stored.

The answer changes once. The first node that finds no older one raises the broker's storage format,
which keeps older versions from starting, and then writes the row `fleet/protocol`.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol, runtime_checkable

import structlog

from actors.fleet.lease import Lease
from actors.fleet.spec import LEAVING
from actors.machines.protocol import protocol_of
from actors.ports import BrokerError
from actors.tasks import cancel_and_wait
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.protocol import refuse_older_nodes
from crewlet.broker.coordination.store import LEASES, OWNERSHIP, Bucket, Store
from crewlet.errors import BrokerRefused, StoreUnavailable

FLEET: Final = Bucket("fleet", log=OWNERSHIP)
KEY: Final = "protocol"

LOOK_S: Final = 5.0
SILENT_S: Final = 300.0
"""An older node that was not drained counts as gone after this long. It is far more
than a lease, because a node that was only cut off or is being restarted must not be shut out."""

RECHECK_S: Final = 300.0
"""How often the row is read after the upgrade: a restored broker may have lost it."""

log = structlog.get_logger(__name__)


class HasStore(Protocol):
    @property
    def store(self) -> Store: ...


@runtime_checkable
class Versioned(Protocol):
    """A broker whose data can outlive this version."""

    async def upgrade_format(self) -> None:
        """Take the storage format that earlier versions refuse. Idempotent."""


class FleetUpgrade:
    """One node's view. `complete` is the last answer, and may lag behind `is_complete`."""

    def __init__(self, broker: HasStore, protocol: int, *, seal: str = "") -> None:
        self._broker = broker
        self._protocol = protocol
        self._seal = seal
        self._done = asyncio.Event()
        self._seen: dict[str, tuple[int, float]] = {}
        self._obstacle = ""
        self._task: asyncio.Task[None] | None = None

    @property
    def complete(self) -> bool:
        return self._done.is_set()

    async def is_complete(self) -> bool:
        """True if this or another node may have stored a new format. Raises StoreUnavailable.

        Until then each call reads one row, so that no node uses an old format after another node
        has used the new one for the same data."""
        if not self.complete and await self._is_recorded():
            self._done.set()
        return self.complete

    async def wait(self) -> None:
        """Return once the upgrade is complete."""
        await self._done.wait()

    async def start(self, *, ttl_s: float) -> None:
        """Complete the upgrade now or as soon as possible. Raises as `refuse_older_nodes` does."""
        check = refuse_older_nodes(self._broker.store, self._protocol, ttl_s=ttl_s, seal=self._seal)
        recorded = asyncio.create_task(self.is_complete())
        try:
            await check
            if not await recorded:
                await self._try()
        finally:
            await cancel_and_wait(recorded)
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(RECHECK_S if self.complete else LOOK_S)
            await self._try()

    async def _is_recorded(self) -> bool:
        entry = await self._broker.store.get(FLEET, KEY)
        return entry is not None and entry.value.isdigit() and int(entry.value) >= self._protocol

    async def _try(self) -> None:
        try:
            if await self._is_recorded() or await self._switch():
                self._done.set()
        except (BrokerError, BrokerRefused, StoreUnavailable) as error:
            self._seen.clear()  # an older node could not renew either
            self._waits_for(str(error))

    async def _switch(self) -> bool:
        if await self._has_older():
            return False
        if isinstance(self._broker, Versioned):
            await self._broker.upgrade_format()
            if await self._has_older():  # it had passed the check of the format
                return False
        has_run_before = bool(await self._broker.store.list(LEASES))
        await self._broker.store.put(FLEET, KEY, b"%d" % self._protocol)
        if has_run_before:  # a new fleet has no way back to lose
            note = "older versions now refuse to start on this data"
            log.warning("fleet_upgraded", protocol=self._protocol, note=note)
        return True

    async def _has_older(self) -> bool:
        rows = await BucketLeases(self._broker.store).nodes()
        older = (row for row in rows if protocol_of(row) < self._protocol)
        if alive := [row.node for row in older if self._may_run(row)]:
            self._waits_for(f"nodes of an older version: {', '.join(alive)}")
        return bool(alive)

    def _may_run(self, row: Lease) -> bool:
        if row.released and LEAVING in row.about:
            return False  # it was stopped; the session of a silent node is released by its peers
        if self._seal and row.about.get("seal") == self._seal:
            return False  # the dead predecessor on this data folder
        now = asyncio.get_running_loop().time()
        revision, since = self._seen.get(row.node, (0, now))
        if revision != row.revision:
            self._seen[row.node] = (row.revision, since := now)
        return now - since < SILENT_S

    def _waits_for(self, obstacle: str) -> None:
        if obstacle != self._obstacle and not self.complete:
            log.warning("fleet_upgrade_waits", reason=obstacle, protocol=self._protocol)
        self._obstacle = obstacle
