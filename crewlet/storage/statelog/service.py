"""Runs a node's replica of each domain in use, and sends reads and writes to it.

A domain is one kind of data on a state log, such as the tracker. Each data node applies the log's
records to its own SQLite copy. A `Replica` runs that copy, and a `ManagedReplica` outlasts its
restarts. `Floors` keeps the position that later reads must include, such as that of this node's
last write.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec import Struct
from msgspec.structs import replace

from actors.ports import Clock
from actors.system import Address, AsyncioSystemBase
from crewlet.broker.logs import LogRefused, LogUnreachable, NoQuorum
from crewlet.common.chores import Chores
from crewlet.errors import NodeRefused
from crewlet.storage.statelog.answers import Answer, Freshness, Surface, Written
from crewlet.storage.statelog.copy.supervisor import (
    RESTARTS,
    CompanionFactory,
    ManagedReplica,
    ReplicaSupervisor,
)
from crewlet.storage.statelog.domain import Command, Domain, Question, Rejected
from crewlet.storage.statelog.envelope import Author
from crewlet.storage.statelog.floors import Floors
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import BadParams, LogRefusal, ReadRefused, WriteRefused
from crewlet.storage.statelog.register import DomainSpec, checked_register
from crewlet.storage.statelog.status import CopyStatus, status_of
from crewlet.storage.statelog.surfaces import resolve

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica
    from crewlet.storage.statelog.holders.client import Holders


START_S: Final = 2.0
"""How long a read or a write waits for a replica that is starting."""

STOP_S: Final = 10.0

ANY_FRESHNESS: Final = Freshness()

READ_CODES: Final[dict[type[Exception], str]] = {
    LogUnreachable: "broker_unreachable",
    NoQuorum: "no_quorum",
    LogRefused: "broker_refused",
}


class StateLogService:
    """The node's access to all state logs. It starts nothing until `run` names a domain.

    `register` lists the known domains; an invalid one raises NodeRefused. `make` builds a replica
    that has not started. `folder` is where the copies are, if on disk.

    `holders` asks other nodes that have a copy. A node without `has_data` runs no replica and sends
    them all its reads and writes. A data node sends them what its own copy refuses.
    """

    def __init__(
        self,
        register: Iterable[DomainSpec],
        make: Callable[[Domain], Replica],
        *,
        clock: Clock,
        folder: Path | None = None,
        has_data: bool = True,
        chores: Chores | None = None,
    ) -> None:
        self.register = checked_register(register)
        self.clock = clock
        self.chores = chores or Chores(clock)
        self.folder = folder
        self.has_data = has_data
        self.holders: Holders | None = None
        self.floors = Floors()
        self.reads: Counter[tuple[str, ...]] = Counter()
        """By domain, level and outcome: `served`, `rejected` or the code of the refusal."""
        self.writes: Counter[tuple[str, ...]] = Counter()
        """By domain and outcome or reason."""
        self._make = make
        self._companions: list[CompanionFactory] = []
        self._domains: dict[str, Domain] = {}
        self._replicas: dict[str, ManagedReplica] = {}
        self._supervisors: dict[str, Address] = {}
        self._system: AsyncioSystemBase | None = None

    def add_companion(self, factory: CompanionFactory) -> None:
        """Call `factory` with each replica that starts from now on, before its `start`."""
        self._companions.append(factory)

    async def run(self, domains: Sequence[Domain]) -> None:
        """Run exactly these domains. A domain that stops keeps its log and its file."""
        for domain in domains:
            spec = self.register.get(domain.name)
            if spec is None or spec.stream != domain.stream:
                raise NodeRefused(f"the register has no domain {domain.name} on {domain.stream}")
        self._domains = {domain.name: domain for domain in domains}
        if not self.has_data:
            return
        new = [self._spawn(domain) for domain in domains if domain.name not in self._replicas]
        for name in [name for name in self._replicas if all(one.name != name for one in domains)]:
            assert self._system is not None
            del self._replicas[name]
            await self._system.stop(self._supervisors.pop(name), STOP_S)
        for managed in new:
            await managed.first_attempt(START_S)

    def _spawn(self, domain: Domain) -> ManagedReplica:
        if self._system is None:
            self._system = AsyncioSystemBase(clock=self.clock, seed=0)
        managed = self._replicas[domain.name] = ManagedReplica(domain, self._make, self._companions)
        self._supervisors[domain.name] = self._system.spawn(
            ReplicaSupervisor, managed, name=domain.name, supervision=RESTARTS
        )
        return managed

    async def stop(self) -> None:
        system = self._system
        self._system = None
        self._domains = {}
        self._replicas = {}
        self._supervisors = {}
        if system is not None:
            await system.shutdown_async(STOP_S)

    def domains(self) -> tuple[Domain, ...]:
        """The domains in use, whether or not their replicas run."""
        return tuple(self._domains.values())

    def replica(self, name: str) -> Replica | None:
        """The domain's replica. Do not keep it: a restart replaces it."""
        managed = self._replicas.get(name)
        return None if managed is None else managed.replica

    def replica_of(self, name: str) -> ManagedReplica | None:
        """Return what holds the domain's replica across restarts; None if none runs here."""
        return self._replicas.get(name)

    def statuses(self) -> tuple[CopyStatus, ...]:
        """The state of each domain's copy. It makes no call to the broker."""
        return tuple(map(_status, self._replicas.values()))

    def raise_floor(self, position: Position) -> None:
        """Have all later reads of seats and operators on that log include `position`."""
        self.floors.raise_to(position)

    async def read[A: Struct, R](
        self,
        question: Question[A, R],
        args: A,
        *,
        surface: Surface,
        freshness: Freshness = ANY_FRESHNESS,
    ) -> Answer[R]:
        """Answer a question. Raises ReadRefused, Rejected and BadParams.

        `surface` says who asks, such as a seat or the REST API. Together with `freshness`, it
        decides how current the answer must be.
        """
        stream = self._domain(question.domain).stream
        chosen = resolve(
            surface,
            freshness,
            stream=stream,
            floor=self.floors.of(stream),
            ranked=question.ranked,
            lag_known=surface != "replication" or _knows_lag(self.replica_of(question.domain)),
        )
        level = str(chosen.freshness.level)
        if level == "linearizable" and (no_barrier := self.register[question.domain].no_barrier):
            raise BadParams(
                f"{question.domain} cannot be read at linearizable: {no_barrier.reason}"
            )
        try:
            answer = await self._read(question, args, chosen.freshness, surface)
        except (LogRefusal, Rejected) as refused:
            self.reads[question.domain, level, refused.code] += 1
            raise
        self.reads[question.domain, level, "served"] += 1
        return answer if chosen.overruled is None else replace(answer, overruled=chosen.overruled)

    async def write[A: Struct](
        self, command: Command[A], args: A, *, by: Author, op_id: str = ""
    ) -> Written:
        """Write, under a new id if none is given. Raises WriteRefused, Rejected and BadParams."""
        try:
            written = await self._write(command, args, by, op_id)
        except (LogRefusal, Rejected) as refused:
            self.writes[command.domain, refused.code] += 1
            raise
        self.writes[command.domain, written.outcome] += 1
        if written.position is not None:
            self.floors.raise_to(written.position)
        return written

    async def _read[A: Struct, R](
        self, question: Question[A, R], args: A, freshness: Freshness, surface: Surface
    ) -> Answer[R]:
        """Ask this node's copy, and other nodes if it refuses and they may help.

        A question of the surface `replication` is about this node's copy, so its refusal stands.
        """
        own_refusal: ReadRefused | None = None
        if (managed := self.replica_of(question.domain)) is not None:
            try:
                await managed.first_attempt(START_S)
                if managed.replica is None:
                    raise read_refusal_of(managed)
                return await managed.replica.read(question, args, freshness)
            except ReadRefused as refused:
                if surface == "replication" or not self._may_forward(refused):
                    raise
                own_refusal = refused
        return await self._others().read(question, args, freshness, own_refusal)

    async def _write[A: Struct](
        self, command: Command[A], args: A, by: Author, op_id: str
    ) -> Written:
        """Write through this node's copy, or other nodes if it refuses and they may help."""
        stream = self._domain(command.domain).stream
        own_refusal: WriteRefused | None = None
        if (managed := self.replica_of(command.domain)) is not None:
            try:
                await managed.first_attempt(START_S)
                if managed.replica is None:
                    is_refused_by_broker = isinstance(managed.error, LogRefused)
                    raise WriteRefused(
                        "broker_refused" if is_refused_by_broker else "behind", managed.reason
                    )
                return await managed.replica.write(command, args, by=by, op_id=op_id or None)
            except WriteRefused as refused:
                if not self._may_forward(refused):
                    raise
                own_refusal = refused
        floor = self.floors.of(stream)
        return await self._others().write(
            command, args, by=by, op_id=op_id, floor=floor, own=own_refusal
        )

    def _may_forward(self, refusal: LogRefusal) -> bool:
        return self.holders is not None and self.holders.may_help(refusal)

    def _others(self) -> Holders:
        if self.holders is None:
            raise NodeRefused("this node has no data, and no way to ask a node that has")
        return self.holders

    def _domain(self, name: str) -> Domain:
        if name not in self._domains:
            raise NodeRefused(f"this node does not run the domain {name}")
        return self._domains[name]


def read_refusal_of(managed: ManagedReplica) -> ReadRefused:
    """The refusal of every read while the replica does not run."""
    codes = (code for kind, code in READ_CODES.items() if isinstance(managed.error, kind))
    return ReadRefused(
        next(codes, "behind" if managed.error is None else "stalled"), managed.reason
    )


def _status(managed: ManagedReplica) -> CopyStatus:
    if managed.replica is None:
        refusal = read_refusal_of(managed)
        return CopyStatus(domain=managed.domain.name, refusal=refusal.code, detail=refusal.detail)
    return status_of(
        managed.domain.name,
        managed.replica.health(),
        managed.replica.usage(),
        managed.replica.unsaved,
    )


def _knows_lag(managed: ManagedReplica | None) -> bool:
    replica = None if managed is None else managed.replica
    return replica is not None and replica.health().lag is not None
