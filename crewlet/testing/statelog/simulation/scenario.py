"""One run: requests and trims under faults, then a calm phase in which all must recover."""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from crewlet.broker.coordination.store import Store
from crewlet.errors import CrewletError
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.retention.trimmer import Trimmer
from crewlet.testing.statelog.registers import ADD, NAME, REGISTERS, Amount
from crewlet.testing.statelog.simulation.audit import Audit
from crewlet.testing.statelog.simulation.callers import LINEARIZABLE, Callers
from crewlet.testing.statelog.simulation.faults import Faults
from crewlet.testing.statelog.simulation.links import LATE_S
from crewlet.testing.statelog.simulation.machine import DAY_S, Machine
from crewlet.testing.statelog.simulation.plan import DURATION_S, KEEPER, KEYS, Fault
from crewlet.testing.statelog.simulation.steps import Incarnation
from crewlet.testing.statelog.simulation.world import World, WorldClock

RECOVERY_S: Final = 150.0
TRIMS: Final = 4

Cursor = Callable[[Store, str], Awaitable[Offset]]


class Scenario:
    """Plays the world's plan on the machines, which are the simulated nodes.

    Two arguments are for machines that publish wakes. `cursor` reads how far they have published.
    `unpublished` returns (invariant, problem) while a wake is missing, else None.
    """

    def __init__(
        self,
        world: World,
        audit: Audit,
        machines: Mapping[str, Machine],
        cursor: Cursor | None = None,
        unpublished: Callable[[], tuple[str, str] | None] = lambda: None,
    ) -> None:
        self._checks = [*(machine.unfinished for machine in machines.values()), unpublished]
        self._world = world
        self._audit = audit
        self._machines = machines
        self._cursor = cursor
        self._runtime = world.runtime
        self._incarnation = Incarnation()
        self._callers = Callers(world, audit, machines)
        self._faults = Faults(world, audit, machines, self._callers)

    async def play(self) -> None:
        world = self._world
        later = self._runtime.later
        for machine in self._machines.values():
            machine.start()
        for request in world.plan.requests:
            later(request.at_s, partial(self._callers.send, request))
        for fault in world.plan.faults:
            later(fault.at_s, partial(self._inject, fault))
        for _ in range(TRIMS):
            later(world.random.uniform(20, DURATION_S), self._trim)
        await self._runtime.sleep(DURATION_S + 3)
        world.calm = True
        while self._faults.running or self._callers.busy:
            await self._runtime.sleep(2.0)
        if not world.violations:
            await self._recover()
        self._audit.finish()

    def _inject(self, fault: Fault) -> None:
        self._runtime.spawn(self._faults.inject(fault), self._incarnation)

    def _trim(self) -> None:
        """Trim on a random node. Any node may believe that it is its job, so trims can overlap."""
        machine = self._world.random.choice(list(self._machines.values()))
        trimmer = Trimmer(
            machine.logs,
            RetentionRows(machine.store),
            WorldClock(self._world),
            min_age_days=1 / DAY_S,
            cursor=None if self._cursor is None else partial(self._cursor, machine.store),
        )

        async def trim() -> None:
            with suppress(CrewletError):
                await trimmer.trim(NAME, REGISTERS.stream)

        self._runtime.spawn(trim(), machine.incarnation)

    async def _recover(self) -> None:
        """Check that without faults all nodes catch up, and that writes and reads work again."""
        self._world.note("calm")
        await self._runtime.sleep(LATE_S)
        for machine in self._machines.values():
            if machine.version < REGISTERS.version:
                await self._faults.upgrade(machine.name, 0.0)
        if not await self._converge():
            return
        for op_id, attempts in list(self._audit.attempts.items()):
            if attempts[-1].outcome in ("unknown", "pending"):
                op = self._audit.truth.operations[op_id]
                self._expect(await self._callers.write(self._machines[KEEPER], op), op_id)
        if not await self._converge():
            return
        for key in KEYS:
            machine = self._world.random.choice(list(self._machines.values()))
            op = self._callers.operation(ADD, Amount(key))
            self._expect(await self._callers.write(machine, op), f"a write of {key}")
        for machine in self._machines.values():
            if code := await self._callers.read(machine, None, LINEARIZABLE):
                self._world.fail("progress", f"without faults, {machine.name} refuses with {code}")

    def _expect(self, event: str, what: str) -> None:
        """Fail the run unless `event`, the result of the write `what`, is a final answer."""
        ended = ("applied", "unchanged", "rejected", "too_old")
        if event not in (*ended, "refused.deleted", "refused.superseded"):
            self._world.fail("progress", f"without faults, {what} ends as {event}")

    async def _converge(self) -> bool:
        """Readmit all nodes, and wait until each has applied the whole log."""
        truth = self._audit.truth
        deadline = self._runtime.time() + RECOVERY_S
        while not self._world.violations:
            if truth.fork is not None:
                await self._faults.reanchor()
            for node in sorted(truth.head.copy.evicted):
                self._callers.evict(node, False)
            while self._callers.busy:
                await self._runtime.sleep(0.5)
            left = next(filter(None, (check() for check in self._checks)), None)
            if left is None and not truth.head.copy.evicted:
                return True
            if self._runtime.time() > deadline:
                self._world.fail(*(left or ("progress", "a node cannot be readmitted")))
            await self._runtime.sleep(3.0)
        return False
