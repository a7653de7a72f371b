"""Builds the `FleetSpec` of a node: its seats, its singletons and its listener for fleet events."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Coroutine, Mapping
from typing import TYPE_CHECKING, Any, Final

import structlog

from actors.consumer.seat import SeatSpec
from actors.fleet.lease import WORKER, LeaseStore, SeatLease
from actors.fleet.singleton import SingletonSpec
from actors.fleet.spec import FleetSpec, Placeable
from actors.machines.lease_cache import LeaseCache
from actors.machines.placement import WORKERS, Demand, Strategy
from crewlet.company import Company, NodeSettings
from crewlet.company.node_file import NODE_ROLES
from crewlet.domains.register import used_by
from crewlet.node.dead_letter_alarm import DeadLetterAlarm
from crewlet.node.retire import Retirement
from crewlet.node.seat_factory import SeatFactory
from crewlet.schedule.scheduler import Scheduler

if TYPE_CHECKING:
    from crewlet.node.node import Node

Run = Callable[[SeatLease], Coroutine[Any, Any, None]]
"""A singleton's task. It runs until it is cancelled, and checks its lease before each action that
must not be done by two nodes."""

ANY_WORKER: Final = Demand(role=WORKERS)

DATA: Final = "data"
ANY_DATA_NODE: Final = Demand(role=DATA)

SETTLE_S: Final = 1.0
"""How long a node that joins a shared broker waits before it acquires seats. Without the wait, the
first of several nodes that start together would acquire them all."""

log = structlog.get_logger(__name__)


class Singletons:
    """The singletons by name. They run on nodes with the role `workers`.

    Those in `of_logs` read a copy of the state logs. They run on nodes with the role `data`, and
    only while the company uses a domain."""

    def __init__(self, runs: Mapping[str, Run], of_logs: Mapping[str, Run] | None = None) -> None:
        self._runs = {WORKER + name: run for name, run in runs.items()}
        self._of_logs = {WORKER + name: run for name, run in (of_logs or {}).items()}

    def openings(self, *, with_logs: bool = False) -> list[Placeable]:
        of_logs = [Placeable(name, ANY_DATA_NODE) for name in self._of_logs if with_logs]
        return [*(Placeable(name, ANY_WORKER) for name in self._runs), *of_logs]

    def spec(self, name: str) -> SingletonSpec | None:
        """Return the spec of the singleton `worker:NAME`; None for any other name."""
        run = self._runs.get(name) or self._of_logs.get(name)
        return None if run is None else SingletonSpec(name, run)


def singletons_of(
    node: Node, leases: LeaseStore, cache: LeaseCache, more: Mapping[str, Run]
) -> Singletons:
    """Return the singletons that every node has, and those in `more`."""
    store, clock = node.broker.store, node.clock
    scheduler = Scheduler(node.current.get, node.queue, store, clock, node.node_id)
    retirement = Retirement(node, leases, cache)
    alarm = DeadLetterAlarm(node.current.get, node.broker, node.queue, clock)
    own = {"retirement": retirement.run, "scheduler": scheduler.run, "dead-letters": alarm.run}
    of_logs = {"wakes": node.wakes.duty.run, "trim": node.retention.trim}
    return Singletons({**more, **own}, of_logs=of_logs)


def has_data(settings: NodeSettings) -> bool:
    """Whether the node keeps copies of the state logs."""
    return DATA in (_roles_of(settings) or NODE_ROLES)


def _roles_of(settings: NodeSettings) -> tuple[str, ...]:
    """A node that lists no roles has all of them, except that a leaf keeps no data."""
    if settings.node.roles or settings.stream.leaf is None:
        return settings.node.roles
    return tuple(role for role in NODE_ROLES if role != DATA)


class FleetSpecBuilder:
    """`alone`: the node is the only client of its broker. `seal`: see `FleetSpec`."""

    def __init__(
        self,
        node: Node,
        store: LeaseStore,
        cache: LeaseCache,
        seat_factory: SeatFactory,
        singletons: Singletons,
        strategy: Strategy,
        *,
        alone: bool,
        seal: str,
    ) -> None:
        self._node = node
        self._store = store
        self._cache = cache
        self._seat_factory = seat_factory
        self._singletons = singletons
        self._strategy = strategy
        self._alone = alone
        self._seal = seal
        self._cached: tuple[Company, list[Placeable]] | None = None

    def spec(self) -> FleetSpec:
        settings = self._node.settings
        return FleetSpec(
            store=self._store,
            cache=self._cache,
            node=settings.node.id,
            owner=f"{settings.node.id}:{secrets.token_hex(6)}",
            seats=self._placeables,
            prepare=self._prepare,
            roles=_roles_of(settings),
            labels=settings.node.labels,
            facts=self._node.current.facts(),
            timing=settings.lease,
            strategy=self._strategy,
            seal=self._seal,
            settle_s=0.0 if self._alone else SETTLE_S,
            tell=self._on_fleet,
            protocol=self._node.protocol,
        )

    def _placeables(self) -> list[Placeable]:
        """Return seats and singletons. Cached per company: every placement pass calls this."""
        company = self._node.company
        if self._cached is None or self._cached[0] is not company:
            seats = [Placeable(seat.handle, seat.demand) for seat in company.agents()]
            singletons = self._singletons.openings(with_logs=bool(used_by(company)))
            self._cached = company, [*seats, *singletons]
        return self._cached[1]

    async def _prepare(self, name: str) -> SeatSpec | SingletonSpec:
        return self._singletons.spec(name) or await self._seat_factory.prepare(name)

    def _on_fleet(self, event: str, about: Mapping[str, object]) -> None:
        """React to a fleet event. Runs inside an actor, so it must not block or raise."""
        match event:
            case "id_taken":
                log.critical("node_id_taken", node=self._node.node_id, by=about.get("owner"))
                self._node.lost = True
                self._node.stopping.set()
            case "node_died" if not self._alone:
                self._node.takeover.node_died(str(about["node"]))
            case "seat_established":
                self._node.turns.seat_arrived(str(about["handle"]))
                self._node.pause_watch.established(str(about["handle"]))
