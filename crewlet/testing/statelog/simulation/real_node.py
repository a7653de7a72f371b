"""A node made of the product's service, replica, holders and log keeper, on SQLite in memory."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, cast

import apsw

from crewlet import topics
from crewlet.broker.port import CompanyBroker
from crewlet.errors import CrewletError
from crewlet.storage.statelog import schema
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.copy.decisions import EVICT, Operation
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.copy.transaction import Batch
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.holder_server import HolderServer
from crewlet.storage.statelog.holders import wire as holder_wire
from crewlet.storage.statelog.holders.client import Holders
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.reads import Health
from crewlet.storage.statelog.refusals import WriteRefused
from crewlet.storage.statelog.register import DomainSpec
from crewlet.storage.statelog.retention import re_anchor
from crewlet.storage.statelog.retention.keeper import LogKeeper
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.service import StateLogService
from crewlet.storage.statelog.sqlite.store import MemoryFile
from crewlet.testing.statelog.registers import GET, LIST, NAME, OLD_REGISTERS, REGISTERS, Key, Under
from crewlet.testing.statelog.simulation.audit import Audit
from crewlet.testing.statelog.simulation.machine import Machine
from crewlet.testing.statelog.simulation.plan import ADD2, BUMP2, NODES, PURGE2
from crewlet.testing.statelog.simulation.real_broker import FaultyBroker, Servers
from crewlet.testing.statelog.simulation.steps import Incarnation
from crewlet.testing.statelog.simulation.world import World

REGISTER: Final = (DomainSpec(name=NAME, stream=REGISTERS.stream, barrier=topics.state_barrier),)

DISK_ERROR: Final = "an injected disk error"
SNAPSHOT_S: Final = 3.0

BUILDS: Final = {
    1: OLD_REGISTERS,
    2: replace(REGISTERS, commands=(*REGISTERS.commands, ADD2, BUMP2, PURGE2)),
}
"""The test domain as each version of a node's software knows it. Version 2 has more commands."""


class SlowReplica(Replica):
    """A replica that pauses around each job that a real node gives to a thread.

    The simulation has no threads, so without the pauses it would miss the races with those jobs.
    """

    adopted: Callable[[], None]

    async def adopt(self, path: Path) -> schema.Checkpoint:
        checkpoint = await super().adopt(path)
        self.adopted()
        return checkpoint

    def note_rare_steps(self, note: Callable[[str], None]) -> None:
        """Report the decisions that leave no mark in the log, so that a campaign can count them."""
        writer: Any = self._writer
        applier: Any = self._applier
        after_conflict = writer._after_conflict
        publish = applier._publish

        async def note_conflict(expected: int, last: int) -> object:
            step = await after_conflict(expected, last)
            note(f"conflict.{type(step).__name__}")
            return step

        def note_batch(batch: Batch) -> None:
            if batch.foreign:
                note("node.foreign")
            if not batch.records and batch.checkpoint.retained:
                note("node.retained_again")
            publish(batch)

        writer._after_conflict = note_conflict
        applier._publish = note_batch

    def imitate_threads(
        self,
        pause: Callable[[], Awaitable[None]],
        fails: Callable[[], bool],
        groups: Callable[[], bool] = lambda: False,
    ) -> None:
        """Patch the store so that it awaits `pause` before and after each read and write.

        If `fails()` is true, a write reports an error although it has committed. If `groups()` is
        true, a small write shares its commit with others, as it does in a real file.
        """
        store: Any = self._store
        write = store.write
        read = store.read
        snapshot = store.snapshot
        in_order = asyncio.Lock()

        async def slowly(job: Callable[[], Awaitable[Any]]) -> Any:
            store.group.commit()
            await pause()
            result = await job()
            await pause()
            return result

        async def write_in_order(job: Any) -> Any:
            async with in_order:
                result = await slowly(lambda: write(job))
            if fails():
                raise apsw.IOError("disk I/O error after the commit")
            return result

        async def long_snapshot(path: Path) -> Any:
            checkpoint = await snapshot(path)
            await asyncio.sleep(SNAPSHOT_S)
            return checkpoint

        store.write = write_in_order
        store.snapshot = long_snapshot
        store._may_group = lambda: not in_order.locked() and groups()
        store.read = lambda job, **limits: slowly(lambda: read(job, **limits))


class NotingKeeper(LogKeeper):
    """Reports each finding, so that a campaign can count them."""

    note: Callable[[str], None]

    async def _check(self) -> None:
        await super()._check()
        if self.verdict.action != "follow":
            self.note(f"node.found.{self.verdict.finding}")


class RealNode(Machine):
    """A node that is not among NODES has no data. `on_commit` is called after each commit."""

    def __init__(self, name: str, world: World, audit: Audit, servers: Servers) -> None:
        super().__init__(name, world, audit)
        self.on_commit: Callable[[], None] = lambda: None
        self._servers = servers
        self._file = MemoryFile()
        self._file_versions: list[bytes] = []
        self._retained_at: Offset | None = None

    @property
    def replica(self) -> Replica | None:
        return self._service.replica(NAME)

    def boot(self) -> None:
        incarnation = self.incarnation
        runtime = self.world.runtime
        self._broker = broker = FaultyBroker(self.link, self.store, self._servers)
        self._service = service = StateLogService(
            REGISTER, self._make_replica, clock=self.clock, has_data=self.name in NODES
        )
        service.holders = Holders(
            broker,
            RetentionRows(self.store).positions,
            node_id=self.name,
            clock=self.clock,
            randomness=self.world.random,
        )
        service.add_companion(self._make_keeper)
        self._open(self._file.db.serialize("main"))
        self._file.fault = lambda: self._before_commit(incarnation)

        async def run() -> None:
            answer = HolderServer(service.replica_of, self.clock).answer
            await broker.serve(holder_wire.subject_of(self.name), answer)
            await service.run([BUILDS[self.version]])

        runtime.spawn(run(), incarnation)
        incarnation.at_end.append(lambda: runtime.spawn(service.stop(), Incarnation()))

    async def stop(self) -> None:
        """End the run, and remove the temporary folders of snapshots."""
        if self.name in NODES:
            self._keeper.scratch.clear()
        await self._service.stop()

    def lose(self, *, everything: bool) -> None:
        """Take the node's file back by a few commits, or empty it if `everything`."""
        del self._file_versions[0 if everything else -self.world.random.randint(1, 9) :]
        self._open(self._file_versions[-1] if self._file_versions else b"")

    def health(self) -> Health | None:
        return None if self.replica is None else self.replica.health()

    async def write(self, op: Operation, *, fresh: bool) -> Written:
        """Write through the service, or directly through the replica for two cases.

        The service cannot be told that an id is `fresh`, and it does not forward an eviction.
        """
        if self.replica is not None and (fresh or op.command is EVICT):
            return await self.replica.write(op.command, op.args, by=op.by, op_id=op.id, fresh=fresh)
        if op.command is EVICT:
            raise WriteRefused("behind")
        return await self._service.write(op.command, op.args, by=op.by, op_id=op.id)

    async def read(self, key: str | None, freshness: Freshness) -> Answer[Any]:
        if key is None:
            return await self._service.read(LIST, Under(), surface="rest", freshness=freshness)
        return await self._service.read(GET, Key(key), surface="rest", freshness=freshness)

    async def reanchor(self) -> None:
        keeper = self._keeper
        with suppress(CrewletError, apsw.IOError):
            plan = await re_anchor.plan(keeper)
            author = self.audit.truth.anchor(keeper.replica.checkpoint.at_us)
            self.world.note(
                "node.reanchored", self.name, await re_anchor.re_anchor(keeper, plan, author)
            )

    def _open(self, content: bytes | None) -> None:
        """Start a new database with `content`, which the process that has ended cannot change."""
        self._file = MemoryFile()
        if content:
            self._file.db.deserialize("main", content)

    def _make_replica(self, domain: Domain) -> Replica:
        file = self._file
        incarnation = self.incarnation
        link = self.link
        replica = SlowReplica(
            domain,
            self.logs,
            node_id=self.name,
            clock=self.clock,
            path=file,
            random=self.world.random,
        )
        replica.adopted = lambda: self.world.note("node.adopted", self.name)
        replica.note_rare_steps(self._note)
        replica.imitate_threads(
            lambda: asyncio.sleep(link.delay_s()),
            lambda: self.world.random.random() < 0.5 and self.world.disk_fails(self.name),
            lambda: self.world.random.random() < 0.5,
        )
        replica.add_listener(lambda: self._committed(replica, file) if incarnation.alive else None)
        return replica

    def _make_keeper(self, replica: Replica) -> LogKeeper:
        self._keeper = NotingKeeper(replica, cast(CompanyBroker, self._broker), clock=self.clock)
        self._keeper.note = self._note
        return self._keeper

    def _note(self, event: str) -> None:
        self.world.note(event, self.name)

    def _before_commit(self, incarnation: Incarnation) -> None:
        if incarnation.alive:
            self.world.step(self.name)
        if not incarnation.alive or self.world.disk_fails(self.name):
            raise apsw.IOError(DISK_ERROR)

    def _committed(self, replica: Replica, file: MemoryFile) -> None:
        """Have the audit check the rows after a commit, and keep the file's content for `lose`."""
        checkpoint = schema.checkpoint(schema.ReadTables(file.db))
        health = replica.health()
        values = {str(key): value for key, value in file.db.execute("SELECT * FROM register")}
        # `retained` counts the records that the node has set aside because it cannot apply them.
        event = "halt" if health.halted else "retain" if checkpoint.retained else "commit"
        self.world.note(f"node.{event}", self.name, checkpoint.position.offset)
        if not checkpoint.retained and self._retained_at == checkpoint.position.offset:
            self._note("node.caught_up")
        self._retained_at = checkpoint.position.offset if checkpoint.retained else None
        digest = None if checkpoint.retained else replica.digest()
        self.audit.committed(
            self.name, checkpoint.position.offset, checkpoint.at_us, values, digest
        )
        self._file_versions.append(file.db.serialize("main") or b"")
        self.on_commit()
