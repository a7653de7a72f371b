"""The calm phase after the faults: the backlog is worked off, then six drills run.

Liveness is promised only without other faults, so the drills run one at a time: a short leader
loss, lifted holds, a node that leaves, a kill, a command to a held seat, and mailboxes that are
ensured and deleted.

A code such as L4 or S21 names the liveness or safety property that a drill tests. A drill mostly
just causes a situation and marks it in the history; the checkers judge what follows.
"""

import asyncio
from typing import Final

from actors.consumer.seat import INBOX
from actors.machines import signals
from actors.simulation.fault_injector import FaultInjector
from actors.simulation.fault_plan import Decision
from actors.simulation.fleet import Fleet
from actors.simulation.handoff_drills import HandoffDrills
from actors.simulation.workload import Workload

DRAIN_S: Final = 60.0
"""The backlog must be worked off within this time after the last fault."""

BACKLOG_S: Final = 30.0
"""Extra time for a message that always fails to use up its deliveries."""

TICK_S: Final = 0.5
DRILL: Final = "drill"

NOBODY: Final = "nobody"
"""A seat that does not exist. It has a mailbox during one drill only."""


class Drills:
    """Runs the drills in order. They take about 85 s, after the 60 s for the backlog."""

    def __init__(self, fleet: Fleet, workload: Workload, faults: FaultInjector) -> None:
        self.fleet = fleet
        self.workload = workload
        self.faults = faults

    async def run(self) -> None:
        await self._worked_off()
        if not self.fleet.plan.drills:
            return
        await self._lose_the_leader()
        await self._lift()
        await self._leave()
        await self._kill()
        await self._command()
        await self._mailboxes()
        if self.fleet.rules.scripted:
            await HandoffDrills(self.fleet, self.workload, self.faults).run()
        await self._wait_for_backlog()

    async def tick(self) -> None:
        """Check the liveness deadlines twice a second, until cancelled."""
        while True:
            await asyncio.sleep(TICK_S)
            fleet = self.fleet
            fleet.liveness.tick(fleet.world.now, fleet.alive())

    async def _worked_off(self) -> None:
        """L4: the backlog is worked off in time."""
        fleet = self.fleet
        await asyncio.sleep(DRAIN_S)
        if any(self._stored_messages(seat) for seat in fleet.site.seats):
            await asyncio.sleep(BACKLOG_S)
        await self._wait_for_backlog()
        for seat in fleet.site.seats:
            if left := self._stored_messages(seat):
                which = f"{len(left)} messages wait, {left[0]} the first"
                fleet.fail("L4", f"{seat}: {which}, {DRAIN_S:g} s after the last fault")

    async def _wait_for_backlog(self) -> None:
        """Wait for as long as the handler needs for the backlog; L4 allows for that."""
        fleet = self.fleet
        until = fleet.world.now + fleet.site.patience_s()
        while any(self._stored_messages(seat) for seat in fleet.site.seats):
            if fleet.world.now >= until:
                return
            await asyncio.sleep(TICK_S)

    def _stored_messages(self, seat: str) -> list[int]:
        """Return the seat's stored messages, except settled ones whose purge was lost."""
        excuses = self.fleet.liveness.excuses
        return [seq for seq in self.fleet.site.left(seat) if (seat, seq) not in excuses]

    async def _command(self) -> None:
        """S21: a command is handled although the inbox is held and has messages."""
        seat = self.fleet.site.seats[-1]
        host = self.fleet.holder(seat)
        if host is None or host.runtime is None:
            self.fleet.fail("L4", f"{seat} has no holder after the last drill")
            return
        runtime = host.runtime
        self._drill("command", seat)
        self._drill("hold", seat)
        host.run(lambda: runtime.brake(seat, INBOX, signals.Hold(DRILL)))
        await asyncio.sleep(1.0)
        self.workload.post(seat)
        await self.workload.command(seat)
        await asyncio.sleep(2.0)
        self._drill("unhold", seat)
        host.run(lambda: runtime.brake(seat, INBOX, signals.Lift(DRILL)))
        await asyncio.sleep(12.0)

    async def _mailboxes(self) -> None:
        """S20: ensuring an existing mailbox changes nothing, and a mailbox without a consumer can
        be deleted with its messages."""
        site = self.fleet.site
        self._drill("mailboxes")
        for seat in site.seats:
            site.ensure(seat)
        site.ensure(NOBODY)
        for _ in range(3):
            await self.workload.store(NOBODY)
        site.ensure(NOBODY)
        if not site.delete(NOBODY) or site.delete(NOBODY):
            self.fleet.fail("S20", "delete does not report whether the mailbox existed")
        await self.workload.nowhere()

    def _drill(self, code: str, seat: str = "") -> None:
        self.fleet.history.add("drill", seat=seat, code=code)

    async def _lose_the_leader(self) -> None:
        """L7: the broker has no leader for 8 s, which is shorter than a lease."""
        self._drill("leader_loss")
        self.faults.drill(Decision(0.0, "leader_loss", 0, 8.0))
        await asyncio.sleep(15.0)
        self._drill("leader_back")

    async def _lift(self) -> None:
        """L8: messages that arrived during a hold or a quiesce are fetched as soon as it ends."""
        seats = self.fleet.site.seats
        await self._hold_and_lift(seats[0], signals.Hold(DRILL), signals.Lift(DRILL))
        await self._hold_and_lift(seats[-1], signals.Quiesce(), signals.Unquiesce())

    async def _hold_and_lift(self, seat: str, on: signals.Brake, off: signals.Brake) -> None:
        host = self.fleet.holder(seat)
        if host is None or host.runtime is None:
            self.fleet.fail("L4", f"{seat} has no holder in the calm")
            return
        runtime = host.runtime
        self._drill("hold", seat)
        host.run(lambda: runtime.brake(seat, INBOX, on))
        await asyncio.sleep(1.0)
        self.workload.post(seat)
        await asyncio.sleep(1.5)
        self._drill("lift", seat)
        host.run(lambda: runtime.brake(seat, INBOX, off))
        await asyncio.sleep(3.0)

    async def _leave(self) -> None:
        """L2: the successor of a node that leaves runs turns at once."""
        host = self.fleet.hosts[-1]
        if not host.works or len(self.fleet.hosts) < 2:
            return
        seats = self.fleet.seats_of(host)
        for seat in seats:
            for _ in range(4):
                self.workload.post(seat)
        await asyncio.sleep(0.01)
        for seat in seats:
            if len(self._stored_messages(seat)) > 1:
                self._drill("leave", seat)
        self.fleet.leave(host, 1.0)
        await asyncio.sleep(12.0)

    async def _kill(self) -> None:
        """L1: another node fetches a killed node's messages in time."""
        host = self.fleet.hosts[0]
        if not host.works or len(self.fleet.hosts) < 2:
            return
        seats = self.fleet.seats_of(host)
        for seat in seats:
            for _ in range(3):
                self.workload.post(seat)
        await asyncio.sleep(0.02)
        in_flight = {seat for seat in seats if self.fleet.liveness.in_flight(seat)}
        self.fleet.crash(host, 3600.0, "drill")
        for seat in seats:
            if seat in in_flight:
                self._drill("crash", seat)
        await asyncio.sleep(self.fleet.timing.ttl_s + 12.0)
