"""Builds the `FleetSpec` of a node: its seats, its singletons and its listener for fleet events.

The fleet actors decide which node runs what. Singletons run on one node of the fleet. `companions`
are background tasks that run beside each seat, on its node.
"""

import secrets
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

import structlog

from actors.consumer.seat import SeatSpec
from actors.fleet.lease import WORKER, LeaseStore, SeatLease
from actors.fleet.singleton import SingletonSpec
from actors.fleet.spec import FleetSpec, Placeable
from actors.machines.lease_cache import LeaseCache
from actors.machines.placement import WORKERS, Demand, Strategy
from crewlet.company import Company, NodeSettings
from crewlet.company.node_file import NODE_ROLES
from crewlet.framework.domains.register import StateLog
from crewlet.framework.feature import Companion, Singleton
from crewlet.node.core import NodeCore
from crewlet.node.seats.factory import SeatFactory
from crewlet.node.seats.pauses import PauseWatch
from crewlet.node.webhooks.router_takeover import RouterTakeover

ANY_WORKER: Final = Demand(role=WORKERS)

DATA: Final = "data"
ANY_DATA_NODE: Final = Demand(role=DATA)

JOIN_DELAY_S: Final = 1.0
"""How long a node that joins a shared broker waits before it acquires seats. Without the wait, the
first of several nodes that start together would acquire them all."""

log = structlog.get_logger(__name__)


def has_data(settings: NodeSettings) -> bool:
    """Whether the node keeps copies of the state logs."""
    return DATA in (_roles_of(settings) or NODE_ROLES)


def _roles_of(settings: NodeSettings) -> tuple[str, ...]:
    """Return the node's roles. The empty tuple means all roles.

    A leaf node, which has no broker storage of its own, by default has all roles except `data`.
    """
    if settings.node.roles or settings.stream.leaf is None:
        return settings.node.roles
    return tuple(role for role in NODE_ROLES if role != DATA)


class FleetListener:
    """Passes the events of the fleet actors on to the parts that they concern."""

    def __init__(
        self,
        core: NodeCore,
        takeover: RouterTakeover,
        pause_watch: PauseWatch,
        on_id_taken: Callable[[], None],
        on_rewound: Callable[[], None],
    ) -> None:
        self._core = core
        self._takeover = takeover
        self._pause_watch = pause_watch
        self._on_id_taken = on_id_taken
        self._on_rewound = on_rewound

    def on_event(self, event: str, about: Mapping[str, object]) -> None:
        """Pass one event on. This runs inside an actor, so it must not block or raise."""
        match event:
            case "id_taken":
                log.critical("node_id_taken", node=self._core.node_id, by=about.get("owner"))
                self._on_id_taken()
            case "node_died" if not self._core.alone:
                self._takeover.node_died(str(about["node"]))
            case "store_rewound":
                self._on_rewound()
            case "seat_established":
                self._core.turns.seat_arrived(str(about["handle"]))
                self._pause_watch.established(str(about["handle"]))


class FleetSpecBuilder:
    """Tells the fleet actors which seats and singletons exist, and prepares those they acquire."""

    def __init__(
        self,
        core: NodeCore,
        seat_factory: SeatFactory,
        singletons: Sequence[Singleton],
        logs_of: Callable[[Company], Sequence[StateLog]],
        companions: Sequence[Companion] = (),
    ) -> None:
        self._companions = companions
        self._core = core
        self._seat_factory = seat_factory
        self._singletons = {WORKER + one.name: one for one in singletons}
        if len(self._singletons) < len(singletons):
            raise ValueError(f"two singletons share a name: {[one.name for one in singletons]}")
        self._logs_of = logs_of
        self._cached: tuple[Company, list[Placeable]] | None = None

    def spec(
        self,
        store: LeaseStore,
        cache: LeaseCache,
        listener: FleetListener,
        strategy: Strategy,
        seal: str,
    ) -> FleetSpec:
        settings = self._core.settings
        return FleetSpec(
            store=store,
            cache=cache,
            node=settings.node.id,
            owner=f"{settings.node.id}:{secrets.token_hex(6)}",
            seats=self._placeables,
            prepare=self._prepare,
            companions=self._companions_of,
            roles=_roles_of(settings),
            labels=settings.node.labels,
            facts=self._core.current.facts(),
            timing=settings.lease,
            strategy=strategy,
            seal=seal,
            settle_s=0.0 if self._core.alone else JOIN_DELAY_S,
            tell=listener.on_event,
            protocol=self._core.protocol,
        )

    def _placeables(self) -> list[Placeable]:
        """Return the seats and singletons that need a node, each with what it demands of the node.

        The list is cached for each company, because every placement pass asks for it.
        """
        company = self._core.company
        if self._cached is None or self._cached[0] is not company:
            seats = [Placeable(seat.handle, seat.demand) for seat in company.agents()]
            singletons = [
                Placeable(name, ANY_DATA_NODE if one.reads_logs else ANY_WORKER)
                for name, one in self._singletons.items()
                if one.when(company) and (not one.reads_logs or self._logs_of(company))
            ]
            self._cached = company, [*seats, *singletons]
        return self._cached[1]

    def _companions_of(self, handle: str) -> list[SingletonSpec]:
        wanted = (one for one in self._companions if one.when(handle))
        singletons = (Singleton(f"{one.name} {handle}", partial(one.run, handle)) for one in wanted)
        return [SingletonSpec(one.name, partial(self._run, one)) for one in singletons]

    async def _run(self, singleton: Singleton, lease: SeatLease) -> None:
        await self._core.chores.run(singleton.chore(lease, self._core.clock))

    async def _prepare(self, name: str) -> SeatSpec | SingletonSpec:
        """Return how to run the singleton or seat whose lease this node has acquired."""
        if name in self._singletons:
            return SingletonSpec(name, partial(self._run, self._singletons[name]))
        return await self._seat_factory.prepare(name)
