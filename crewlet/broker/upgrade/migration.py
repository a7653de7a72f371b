"""Runs the steps that the stored data lacks, on one node, before any node serves.

1. Refuse if the account lacks a permission, or a node of an older protocol runs.
2. Take the migration lock, or wait for the node that has it.
3. Raise the storage format. From here on, earlier versions refuse the data.
4. Run each step, and then store its name.

A start after a kill goes on with the first step whose name is not stored.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Protocol, runtime_checkable

import structlog

from actors.failpoints import reached
from actors.ports import Clock, Unavailable
from actors.retry import retry_until_answered
from actors.tasks import cancel_and_wait
from crewlet.broker.coordination.protocol import refuse_older_nodes
from crewlet.broker.port import CompanyBroker
from crewlet.broker.settings import StreamSettings
from crewlet.broker.upgrade.lock import FLEET, MIGRATION, LockLost, MigrationLock, Row
from crewlet.broker.upgrade.step import Step, Upgrade
from crewlet.errors import StoreUnavailable

OLD_KEY: Final = "protocol"
"""Each fleet of 0.3.0 to 0.9.1 has this row in FLEET. It tells old data from a new fleet."""

RENEWALS_PER_TTL: Final = 4
"""The lock is renewed, and the progress logged, this often in a lease's TTL."""

MAX_TRIES: Final = 5
MIGRATION_RETRY_S: Final = 2.0
"""With the deadlines of the calls that fail, the tries outlast an election."""

log = structlog.get_logger(__name__)


@runtime_checkable
class HasStorageFormat(Protocol):
    """A broker whose data can outlive this version. Raises BrokerRefused and Unavailable."""

    async def has_older_format(self) -> bool:
        """Whether earlier versions still accept the streams."""

    async def check_upgrade(self) -> None:
        """Refuse if the account lacks a permission that the migration needs. Changes nothing."""

    async def upgrade_format(self) -> None:
        """Take the storage format that earlier versions refuse. Idempotent."""


@dataclass(frozen=True, kw_only=True)
class Migration:
    """The migration as one node runs it at its start.

    - `protocol` is this node's protocol number. The migration is refused while an older node runs.
    - `ttl_s` is the lifetime of a lease.
    - `seal` identifies the node's data folder on this boot of its host.
    - `alone` is true if no other node can reach the broker.
    - `warnings` are logged by the node that finishes the migration.
    """

    broker: CompanyBroker
    steps: Sequence[Step]
    clock: Clock
    settings: StreamSettings
    node_id: str
    protocol: int
    ttl_s: float
    seal: str = ""
    alone: bool = False
    warnings: Sequence[str] = ()

    async def run(self) -> None:
        """Return when no older node runs and the data has the current format.

        Raises NodeRefused and BrokerRefused. After Unavailable or StoreUnavailable, the next start
        goes on."""
        lock = MigrationLock(
            self.broker.store, self.node_id, ttl_s=self.ttl_s, seal=self.seal, alone=self.alone
        )
        await retry_until_answered(
            lambda: self._try(lock),
            (Unavailable, StoreUnavailable),
            tries=MAX_TRIES,
            pause_s=MIGRATION_RETRY_S,
            on_retry=lambda error: log.warning("migration_interrupted", reason=str(error)),
        )

    async def is_needed(self) -> bool:
        """Whether the data lacks a step. For a new fleet, it records all steps as done."""
        store = self.broker.store
        if isinstance(self.broker, HasStorageFormat) and await self.broker.has_older_format():
            return True
        if (row := await MIGRATION.get(store)) is not None:
            return not set(self._names) <= set(row.done)
        if await store.get(FLEET, OLD_KEY) is not None:
            return True
        await self._upgrade_format()
        await MIGRATION.try_write(store, "", Row(done=self._names))  # another node may be first
        return False

    async def _try(self, lock: MigrationLock) -> None:
        """Migrate if the data needs it, or wait while another node does.

        If this node loses its lock on the way, it tries to take the lock again.
        """
        if not await self.is_needed():
            return await self._refuse_older_nodes()
        if isinstance(self.broker, HasStorageFormat):
            await self.broker.check_upgrade()
        await self._refuse_older_nodes()
        while await lock.take(self._names):
            with suppress(LockLost):
                if not await self.is_needed():  # another node has finished it meanwhile
                    return await lock.release()
                return await self._migrate(lock)
        return None

    @property
    def _names(self) -> tuple[str, ...]:
        return tuple(step.name for step in self.steps)

    async def _migrate(self, lock: MigrationLock) -> None:
        began = self.clock.monotonic()
        steps = [step for step in self.steps if step.name not in lock.done]
        note = "earlier versions refuse this data from now on"
        log.warning("migration_started", steps=len(steps), note=note)
        reached("upgrade_before_format")
        await self._run(lock, Step("format", lambda _: self._shut_out_older_nodes()), "format")
        reached("upgrade_after_format")
        for number, step in enumerate(steps, 1):
            title = f"{number} of {len(steps)}: {step.name}"
            log.warning("migration_step", step=title)
            await self._run(lock, step, title)
            reached("upgrade_after_step")
            await lock.finish([step.name])
            reached("upgrade_after_step_stored")
        await lock.release()
        log.warning("migration_finished", took_s=round(self.clock.monotonic() - began, 1))
        for advice in self.warnings:
            log.warning("behaviour_changed", advice=advice)

    async def _run(self, lock: MigrationLock, step: Step, title: str) -> None:
        """Run the step for as long as the lock can be renewed."""
        upgrade = Upgrade(self.broker, self.clock, self.settings, lock.check)
        lock.check()
        work = asyncio.ensure_future(step.run(upgrade))
        try:
            while not (await asyncio.wait({work}, timeout=self.ttl_s / RENEWALS_PER_TTL))[0]:
                log.warning("migration_progress", step=title, done=upgrade.done, of=upgrade.total)
                await lock.renew(f"step {title}, {upgrade.done} of {upgrade.total} done")
            await work
        finally:
            if not work.done():
                await cancel_and_wait(work)

    async def _shut_out_older_nodes(self) -> None:
        await self._upgrade_format()
        await self._refuse_older_nodes()  # one may have passed its check of the format just before

    async def _upgrade_format(self) -> None:
        if isinstance(self.broker, HasStorageFormat):
            await self.broker.upgrade_format()

    async def _refuse_older_nodes(self) -> None:
        await refuse_older_nodes(
            self.broker.store, self.protocol, ttl_s=self.ttl_s, seal=self.seal, alone=self.alone
        )
