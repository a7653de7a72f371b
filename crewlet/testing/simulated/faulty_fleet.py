"""Whole nodes on the memory broker, which are killed, drained and cut off as a plan says.

A `Decision` of the plan is one of these faults:

- `crash`, `leave`: the busiest node is killed, or drained. A new node takes its place.
- `failpoint`: a node is killed just before the fleet's `x`-th next fenced write.
- EACH_STEP: from now on, a node is killed once before each step's value is stored, and once before
  the end of the turn after that step.
- `broker_restart`: the broker is down for a while. Any other kind takes the model down.
"""

import asyncio
import itertools
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from random import Random
from typing import Final

from actors.fleet.lease import Fence
from actors.ports import BrokerError
from actors.simulation.fault_plan import Decision
from actors.simulation.history import History
from actors.system import LoopClock
from crewlet.broker.coordination.store import LEDGER, Bucket
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.memory.store import MemoryStore
from crewlet.errors import NodeRefused, PublishUnknown, StoreUnavailable
from crewlet.node import Node
from crewlet.testing.simulated.workload import EACH_STEP, FAULTS
from crewlet.turns.durable.rows import STEPS

NODES: Final = 2
RETRY_S: Final = 1.0

MOST_KILL_POINTS: Final = 20
"""The most kills of EACH_STEP in a run. One task may meet all, and has 25 attempts by default."""

_PARTS_OF_A_VALUE: Final = 3
"""After the seat, the key of a step's value is TASK.SINCE.NAME. Its other rows have more parts."""

type BeforeRecord = Callable[[Bucket, str], None]
"""Gets the bucket and the first key of a fenced write."""

type NewNode = Callable[[MemoryClient, LoopClock], Node]


class _WatchedStore(MemoryStore):
    before_record: BeforeRecord

    async def record(self, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence) -> None:
        self.before_record(bucket, next(iter(rows)))
        await super().record(bucket, rows, fence)


class _WatchedClient(MemoryClient):
    """Calls `before_record` before each fenced write, such as a step's value or a turn's end.

    A handler that never waits takes no virtual time, so no kill at a random time would hit it.
    """

    def __init__(self, broker: MemoryBroker, id: str, before_record: BeforeRecord) -> None:
        super().__init__(broker, id)
        self._store = store = _WatchedStore(broker.shelves, lambda: self.connected)
        store.before_record = before_record


class FaultyFleet:
    """`nodes` are those that run, by id. `faults` counts those that have happened, by name."""

    def __init__(self, new_node: NewNode, history: History, random: Random) -> None:
        self.nodes: dict[str, Node] = {}
        self.faults = Counter[str]()
        self.model_is_down = False
        self._new_node = new_node
        self._history = history
        self._random = random
        self._clock = LoopClock(asyncio.get_running_loop())
        self._broker = MemoryBroker(now=self._clock.now)
        self._clients: dict[str, MemoryClient] = {}
        self._ids = (f"n{number}" for number in itertools.count(1))
        self._ending: list[asyncio.Task[None]] = []
        self._writes_until_kill = 0  # fenced writes until a `failpoint`; 0 if none is set
        self._filling = asyncio.Lock()
        self._kills_at_steps = False  # EACH_STEP is on
        self._kill_points: set[tuple[str, str, str]] = set()  # where EACH_STEP has killed
        self._last_steps: dict[str, str] = {}  # by seat
        self.killed_at = 0.0

    async def fill(self) -> None:
        """Start new nodes in the place of those that have gone."""
        async with self._filling:
            while len(self.nodes) < NODES:
                id = next(self._ids)
                watch = partial(self._before_record, id)
                client = self._clients[id] = _WatchedClient(self._broker, id, watch)
                node = self._new_node(client, self._clock)
                await node.start()
                self.nodes[id] = node

    async def mend(self) -> None:
        """`fill`, unless the broker is down or a node has only just been killed."""
        is_due = self._clock.monotonic() >= self.killed_at + RETRY_S
        if is_due and not self._broker.down and len(self.nodes) < NODES:
            await self.fill()

    async def call[T](self, function: Callable[[Node], Awaitable[T]]) -> T:
        """Call one node after another until one answers, as a client does."""
        while True:
            await self.mend()
            if self.nodes:
                id = self._random.choice(list(self.nodes))
                try:
                    with suppress(BrokerError, PublishUnknown, StoreUnavailable):
                        return await function(self.nodes[id])
                except NodeRefused:
                    if id in self.nodes:
                        raise
            await asyncio.sleep(RETRY_S)

    async def inject(self, decisions: Sequence[Decision]) -> None:
        """Cause the faults one after another. Their times count from now."""
        began = self._clock.monotonic()
        for decision in (one for one in decisions if one.kind in FAULTS):
            if decision.kind == EACH_STEP:
                self._kills_at_steps = True
                continue
            await asyncio.sleep(began + decision.t - self._clock.monotonic())
            await self.fill()
            busiest = max(self.nodes, key=lambda id: len(self.nodes[id].turns.all_running()))
            match decision.kind:
                case "failpoint":
                    self._writes_until_kill = max(1, int(decision.x))
                case "crash":
                    self._note("crash", busiest)
                    self._kill(busiest)
                case "leave":
                    self._note("leave", busiest)
                    self._ending.append(asyncio.create_task(self.nodes.pop(busiest).stop()))
                case _:
                    self._note(decision.kind)
                    self._broker.down = decision.kind == "broker_restart"
                    self.model_is_down = not self._broker.down
            await asyncio.sleep(decision.length_s)
            self._broker.down = self.model_is_down = False
            await self.fill()

    async def calm(self) -> None:
        """Cancel a `failpoint` that has not fired yet, and replace the missing nodes."""
        self._writes_until_kill = 0
        await self.fill()

    async def skip(self, seconds: float) -> None:
        """Let time pass while no node runs, because their renewals make virtual days slow."""
        async with self._filling:
            while self.nodes:
                await self.nodes.popitem()[1].stop()
            await asyncio.sleep(seconds)
        await self.fill()

    async def close(self) -> None:
        for id in list(self.nodes):
            self._kill(id)
        await asyncio.gather(*self._ending, return_exceptions=True)

    def _before_record(self, id: str, bucket: Bucket, key: str) -> None:
        if id not in self.nodes:
            return
        is_due = self._writes_until_kill == 1
        self._writes_until_kill = max(0, self._writes_until_kill - 1)
        if is_due or (self._kills_at_steps and self._take_kill_point(bucket, key)):
            self.faults[FAULTS["failpoint"]] += 1
            self._history.add("fault", code="crash", node=id, key="before a write")
            self._kill(id)

    def _take_kill_point(self, bucket: Bucket, key: str) -> bool:
        """Return True once for each step's value, and once for a turn's end after that step."""
        seat, *rest = key.split(".")
        is_value = bucket.name == STEPS.bucket.name and len(rest) == _PARTS_OF_A_VALUE
        if is_value:
            self._last_steps[seat] = rest[-1]
        elif bucket.name != LEDGER.name:
            return False
        point = (bucket.name, seat, self._last_steps.get(seat, ""))
        if point in self._kill_points or len(self._kill_points) >= MOST_KILL_POINTS:
            return False
        self._kill_points.add(point)
        return True

    def _note(self, kind: str, node: str = "") -> None:
        self.faults[FAULTS[kind]] += 1
        self._history.add("fault", code=kind, node=node)

    def _kill(self, id: str) -> None:
        node = self.nodes.pop(id)
        self.killed_at = self._clock.monotonic()
        self._clients[id].crash()
        node.failed = True  # so that the stop does not drain
        self._ending.append(asyncio.create_task(node.stop()))
