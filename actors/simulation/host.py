"""One simulated node, across all its processes."""

from collections.abc import Callable, Coroutine
from random import Random
from typing import Any, Protocol

from msgspec import Struct

from actors.ports import LeasingBroker
from actors.runtime import SeatRuntime
from actors.simulation.history import History
from actors.simulation.network import NodeLink, SimulatedConnection
from actors.simulation.process import Process, ProcessClock


class Note(Protocol):
    """Writes a record of one process."""

    def __call__(self, kind: str, **fields: object) -> None: ...


class WatchFaults(Struct):
    """The faults of one node's lease watch. `late_s` also delays announcements."""

    gap: bool = False
    late_s: float = 0.0
    twice: bool = False


class BrokerSession(Protocol):
    """The broker's end of one process's connection."""

    def gone(self) -> None:
        """The broker has noticed that the process is dead."""

    def mended(self) -> None:
        """The link works again: watches and announcements catch up."""

    def resync(self) -> None:
        """Send all rows to the watches again, because they may have missed changes."""


class ProcessBroker(LeasingBroker, Protocol):
    """The broker client of one process."""

    async def stop(self) -> None: ...


class Host:
    """A simulated node. It outlives each of its processes, which `inc` counts.

    `points` has the armed failpoints: for each name, how many more passes it takes to kill the
    process, and the delay before the restart. The node fails to establish the `unprepared` seats.
    """

    def __init__(self, name: str, index: int, random: Random) -> None:
        self.name = name
        self.index = index
        self.line = NodeLink(random)  # its network link to the broker
        self.watch = WatchFaults()
        self.inc = 0  # the incarnation: the number of the current process
        self.booted = 0.0
        self.process: Process | None = None
        self.clock: ProcessClock
        self.connection: SimulatedConnection
        self.office: BrokerSession  # the broker's end of `connection`
        self.broker: ProcessBroker
        self.runtime: SeatRuntime | None = None
        self.points: dict[str, tuple[int, float]] = {}
        self.crash: Callable[[float, str], None] = _no_crash  # takes the restart delay and a cause
        self.history: History
        self.leaving = False
        self.unprepared: set[str] = set()

    @property
    def id(self) -> str:
        """This process's incarnation."""
        return f"{self.name}#{self.inc}"

    @property
    def up(self) -> bool:
        return self.process is not None and self.process.alive

    @property
    def works(self) -> bool:
        """Whether the process runs and its program has started."""
        return self.process is not None and self.process.alive and self.runtime is not None

    def point(self, name: str) -> bool:
        """Pass a failpoint. True if the process is dead afterwards."""
        if self.process is None or not self.process.alive:
            return True
        armed = self.points.get(name)
        if armed is None:
            return False
        passes, restart_s = armed
        if passes > 1:
            self.points[name] = passes - 1, restart_s
            return False
        del self.points[name]
        self.crash(restart_s, name)
        return True

    def run(self, work: Callable[[], Coroutine[Any, Any, object]]) -> None:
        """Start a task in the process, as an admin request would."""
        process = self.process
        if process is not None:
            process.bring(lambda: process.create_task(_ignore_failure(work)))

    def noter(self) -> Note:
        """Returns a function that records events of the current process while it lives."""
        process = self.process
        inc = self.inc
        history = self.history
        name = self.name

        def note(kind: str, **fields: object) -> None:
            if process is not None and process.alive:
                history.add(kind, node=name, inc=inc, **fields)

        return note

    def note(self, kind: str, **fields: object) -> None:
        """Record an event of the current process."""
        self.noter()(kind, **fields)


async def _ignore_failure(work: Callable[[], Coroutine[Any, Any, object]]) -> None:
    """Ignore the failure of an operator's request."""
    try:
        await work()
    except Exception:
        return


def _no_crash(restart_s: float, why: str) -> None:
    """Placeholder until the fleet sets `Host.crash`."""
