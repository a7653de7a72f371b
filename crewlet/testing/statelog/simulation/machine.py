"""A simulated node as the scenario sees it. The machine and its disk outlive each process."""

from abc import ABC, abstractmethod
from typing import Any, Final

from crewlet.storage.statelog import writes
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.copy.decisions import Operation
from crewlet.storage.statelog.reads import Health
from crewlet.testing.statelog.registers import REGISTERS
from crewlet.testing.statelog.simulation.audit import Audit
from crewlet.testing.statelog.simulation.links import FaultyLogs, FaultyStore, Link
from crewlet.testing.statelog.simulation.plan import NODES
from crewlet.testing.statelog.simulation.steps import Incarnation
from crewlet.testing.statelog.simulation.world import World, WorldClock

DAY_S: Final = 86_400.0
SKEWS_S: Final = (*[0.0] * 12, -20.0, 20.0, -3 * DAY_S, 3 * DAY_S)
"""The offsets from which a node's clock error is drawn. Three of four clocks are right."""


class Machine(ABC):
    """`version` is the highest record version that the installed build reads."""

    def __init__(self, name: str, world: World, audit: Audit) -> None:
        self.name = name
        self.world = world
        self.audit = audit
        self.version = 1 if name in world.plan.old else REGISTERS.version
        # Only the NODES with a copy of the log get a wrong clock. A leaf writes through a holder,
        # which would refuse each request from a clock that is days behind as expired.
        self.clock = WorldClock(world, world.random.choice(SKEWS_S) if name in NODES else 0.0)
        self.incarnation = Incarnation()
        self.incarnation.end()  # no process runs before `start`

    def start(self) -> None:
        self.incarnation = Incarnation()
        self.link = Link(self.world, self.name, self.incarnation)
        self.logs = FaultyLogs(self.link, self.audit)
        self.store = FaultyStore(self.link, self.audit)
        self.world.note("node.start", self.name, "version", self.version)
        self.boot()

    @abstractmethod
    def boot(self) -> None:
        """Start the process. It has no effect on the world once `incarnation` has ended."""

    @abstractmethod
    def lose(self, *, everything: bool) -> None:
        """While the process is down, lose the file or its last commits."""

    @abstractmethod
    def health(self) -> Health | None:
        """None if the node runs no copy."""

    @abstractmethod
    async def write(self, op: Operation, *, fresh: bool) -> Written: ...

    @abstractmethod
    async def read(self, key: str | None, freshness: Freshness) -> Answer[Any]:
        """Read one register, or all."""

    @abstractmethod
    async def reanchor(self) -> None:
        """Try to declare this copy the log's history."""

    def unfinished(self) -> tuple[str, str] | None:
        """At the end of a run, return the name of an unmet invariant and the reason, or None."""
        health = self.health()
        end = self.audit.truth.head.copy.position
        if self.name in NODES and (
            health is None
            or health.position != end
            or health.retained
            or not health.following
            or writes.unfit(health)
        ):
            return "progress", f"the log ends at {end}, but {self.name} stays at {health}"
        return None
