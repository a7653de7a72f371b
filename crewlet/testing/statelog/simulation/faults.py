"""Injects the faults that last for a while.

Each kind of fault in `plan.FAULTS` is the name of a method here, which `inject` calls.

The faults hit simulated nodes (`machines`) that each keep a copy of one state log. Most only set a
field of the `World`, which the nodes' simulated connections obey. A feed is a node's subscription
to the log, and `audit.truth` has the log's real history.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

import msgspec

from crewlet.broker.coordination.store import Entry
from crewlet.broker.logs import LogError
from crewlet.broker.memory.state_logs import StoredLog
from crewlet.storage.statelog.retention.rows import Hold
from crewlet.testing.statelog.registers import NAME, REGISTERS
from crewlet.testing.statelog.simulation.audit import Audit
from crewlet.testing.statelog.simulation.callers import Callers
from crewlet.testing.statelog.simulation.machine import DAY_S, Machine
from crewlet.testing.statelog.simulation.model import STREAM, decoded
from crewlet.testing.statelog.simulation.plan import Fault
from crewlet.testing.statelog.simulation.world import SPEC, World

POLL_S: Final = 0.06
REANCHOR_S: Final = 40.0


class Faults:
    def __init__(
        self,
        world: World,
        audit: Audit,
        machines: Mapping[str, Machine],
        callers: Callers,
    ) -> None:
        self.running = 0
        self._world = world
        self._audit = audit
        self._machines = machines
        self._callers = callers
        self._random = world.random
        self._sleep = world.runtime.sleep

    async def inject(self, fault: Fault) -> None:
        self._world.note(f"fault.{fault.kind}", fault.node, "for", round(fault.lasts_s, 3))
        self.running += 1
        await getattr(self, fault.kind)(fault.node, fault.lasts_s)
        self.running -= 1

    async def leader_change(self, node: str, lasts_s: float) -> None:
        """The node connects to a deposed leader, which answers reads from its own copy."""
        world = self._world
        fork_before = self._audit.truth.fork  # a restore of the broker changes `fork`
        old = world.copy_of_log()
        await self._sleep(lasts_s * self._random.choice((0, 0.25)))
        if node in world.old_logs or fork_before != self._audit.truth.fork:
            return
        world.old_logs[node] = old
        if old.last != world.log.last:
            world.interrupt_feeds(node)  # only a reconnect can take a node back in time
        await self._sleep(0.75 * lasts_s)
        world.old_logs.pop(node, None)
        self._reconnect(node)

    async def quorum_loss(self, node: str, lasts_s: float) -> None:
        await self._during("quorum_loss", "", lasts_s)

    async def stale_coordination(self, node: str, lasts_s: float) -> None:
        """The node reads an old copy of the coordination store."""
        world = self._world
        old = dict(world.rows)
        await self._sleep(0.25 * lasts_s)
        world.old_rows[node] = old
        await self._sleep(0.75 * lasts_s)
        if world.old_rows.get(node) is old:
            del world.old_rows[node]

    async def store_outage(self, node: str, lasts_s: float) -> None:
        self._world.blind_since.setdefault(node, self._world.runtime.time())
        await self._during("store_outage", node, lasts_s)
        self._world.blind_since.pop(node, None)

    async def slow_node(self, node: str, lasts_s: float) -> None:
        await self._during("slow_node", node, lasts_s)

    async def polling(self, node: str, lasts_s: float) -> None:
        """A slow node is read so often that one of its barriers is always in flight."""
        for number in range(int(lasts_s / POLL_S)):
            self._world.runtime.later(number * POLL_S, lambda: self._callers.poll(node))
        await self._during("slow_node", node, lasts_s)

    async def disk_errors(self, node: str, lasts_s: float) -> None:
        await self._during("disk_errors", node, lasts_s)

    async def cut(self, node: str, lasts_s: float) -> None:
        await self._during("cut", node, lasts_s)
        self._reconnect(node)

    async def crash(self, node: str, lasts_s: float) -> None:
        """The process ends between two of its next steps."""
        machine = self._machines[node]
        incarnation = machine.incarnation
        if incarnation.alive:  # kill it after so many further calls and commits
            self._world.fuses[node] = (self._random.randrange(12), lambda: self.kill(machine))
        await self._sleep(5.0)
        self._world.fuses.pop(node, None)
        if incarnation is machine.incarnation:
            await self._restart(machine, lasts_s)

    async def power_loss(self, node: str, lasts_s: float) -> None:
        self.kill(machine := self._machines[node])
        machine.lose(everything=False)
        await self._restart(machine, lasts_s)

    async def disk_loss(self, node: str, lasts_s: float) -> None:
        self.kill(machine := self._machines[node])
        machine.lose(everything=True)
        await self._restart(machine, lasts_s)

    async def upgrade(self, node: str, lasts_s: float) -> None:
        self.kill(machine := self._machines[node])
        machine.version = REGISTERS.version
        await self._restart(machine, lasts_s)

    async def away(self, node: str, lasts_s: float) -> None:
        """The node is off or cut off, and evicted, so records that it lacks may be trimmed."""
        self._callers.evict(node, True)
        if self._random.random() < 0.5:
            await self.cut(node, lasts_s)
        else:
            await self._restart(self._machines[node], lasts_s)
        self._callers.evict(node, False)

    async def eviction(self, node: str, lasts_s: float) -> None:
        self._callers.evict(node, True)
        await self._sleep(lasts_s)
        self._callers.evict(node, False)

    async def hold(self, node: str, lasts_s: float) -> None:
        """Another party keeps the log from being trimmed."""
        world = self._world
        key = f"hold.{NAME}.guest"
        row = msgspec.json.encode(Hold(node="guest", until_us=world.stamp_us() + 10**14))
        world.rows[key] = Entry(key, row, 1)
        self._audit.row_written(key, row)
        await self._sleep(lasts_s)
        world.rows.pop(key, None)
        self._audit.row_written(key, None)

    async def time_jump(self, node: str, lasts_s: float) -> None:
        """Days pass in an instant, for the broker and all nodes, so that the ledger expires."""
        while self._callers.writing:  # no call lasts for days, but a late request may
            await self._sleep(0.5)
        self._world.jumped_s += DAY_S * self._random.choice((10, 28.9, 30.5, 32))

    async def restore(self, node: str, lasts_s: float) -> None:
        """The log returns to an earlier state, or is created anew."""
        world = self._world
        truth = self._audit.truth
        backup = world.copy_of_log()
        version = truth.head
        if self._random.random() < 0.2:
            backup = StoredLog(SPEC, "second")
            version = truth.root
        await self._sleep(lasts_s)
        world.note("broker.restored", "", "to", backup.last, "from", world.log.last)
        world.log = backup
        world.old_logs.clear()
        truth.rewind(version)
        world.interrupt_feeds()
        await self._sleep(self._random.uniform(1, 30))
        await self.reanchor()

    async def reanchor(self) -> None:
        """Have a node that cannot follow the restored log declare its copy the log's history.

        That begins a new generation of the log; they count from 1. Nothing is done if a node has
        already reached such a new generation.
        """
        healths = [(one, one.health()) for one in self._machines.values() if one.incarnation.alive]
        stuck = [
            one for one, health in healths if health and (health.wrong_stream or health.below_floor)
        ]
        generation = self._generation()
        is_reanchored = any(
            health and health.position.generation == generation > 1 for _, health in healths
        )
        if stuck and not is_reanchored:
            machine = self._random.choice(stuck)
            self._world.runtime.spawn(machine.reanchor(), machine.incarnation)
            old_record = self._audit.truth.last_record
            await self._sleep(REANCHOR_S)
            if old_record is not None and decoded(old_record.body).gen < self._generation():
                with suppress(LogError):  # a request from before the re-anchor arrives after it
                    await machine.logs.append(STREAM, old_record.subject, old_record.body)

    def _generation(self) -> int:
        """Return the log's current generation. An offset is a generation and a sequence number."""
        return self._audit.truth.head.copy.offset[0]

    def kill(self, machine: Machine) -> None:
        if machine.incarnation.alive:
            self._world.note("node.killed", machine.name)
            self._world.fuses.pop(machine.name, None)
            machine.incarnation.end()

    async def _restart(self, machine: Machine, after_s: float) -> None:
        self.kill(machine)
        await self._sleep(after_s)
        if not machine.incarnation.alive:
            machine.start()

    async def _during(self, kind: str, node: str, lasts_s: float) -> None:
        """Make the fault `kind` active on the node for a while. Two of a kind may overlap."""
        active = self._world.active
        key = (kind, node)
        active[key] = active.get(key, 0) + 1
        await self._sleep(lasts_s)
        active[key] -= 1
        if not active[key]:
            del active[key]

    def _reconnect(self, node: str) -> None:
        """After a fault, either break the node's feeds, or let them deliver late."""
        if self._random.random() < 0.5:
            self._world.interrupt_feeds(node)
        self._world.wake_feeds()
