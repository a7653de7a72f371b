"""The drills that hand seats over during turns of a known length.

Random faults rarely meet a hand-off at the moment that matters, so each seed plays half of these
cases. They need scripted turns, and do not run with a user's handler.

Each drill names the invariants that it tests (see docs/internals/simulation.md). Where it records
`due` in the history, a checker requires that the moves which it has recorded are finished.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from actors.simulation.checkers import Handoffs
from actors.simulation.environment import CHATS, LENGTHS_S, LONG, SLOW
from actors.simulation.fault_injector import FaultInjector
from actors.simulation.fault_plan import Decision
from actors.simulation.fleet import Fleet
from actors.simulation.history import BACKLOG, Record
from actors.simulation.host import Host
from actors.simulation.workload import Workload

POLL_S: Final = 0.25

MAX_DELAY_S: Final = 3.0
"""Without a fault, a seat moves or starts a turn within this time."""

BALANCED_S: Final = 90.0
"""Without a fault, seats stop moving within this time."""

BACKLOG_SIZE: Final = 250
"""More than a consumer may hold of one conversation."""

LATE_MESSAGES: Final = 150
LATE_GAP_S: Final = 0.02
"""Messages join the conversation while its backlog is worked off. One could overtake the backlog
only in the moment in which the conversation is not skipped, so they come at short intervals."""


class HandoffDrills:
    """Runs the drills, each against the node that has the most seats.

    Each begins when no seat moves any more, because a network cut during a move may lose a read
    and so block that seat for 30 s.
    """

    def __init__(self, fleet: Fleet, workload: Workload, faults: FaultInjector) -> None:
        self.fleet = fleet
        self.workload = workload
        self.faults = faults
        self._handoffs = next(one for one in fleet.checkers if isinstance(one, Handoffs))
        self._last_move_at = fleet.world.now
        self._on_grant: Callable[[], object] | None = None
        self._renewed_at: dict[str, float] = {}
        self._completed: set[str] = set()
        fleet.history.hear(self._on_record, ("grant", "confirmed", "complete_ok"))

    def _on_record(self, record: Record) -> None:
        if record.kind == "grant":
            self._last_move_at = record.t
            callback, self._on_grant = self._on_grant, None
            if callback is not None:
                callback()
        elif record.kind == "confirmed":
            self._renewed_at[record.node] = record.t
        else:
            self._completed.add(record.msg)

    async def run(self) -> None:
        if len(self.fleet.hosts) < 2:
            return
        for host in self.fleet.hosts:
            self.fleet.boot(host)
        drills = (
            self._move,
            self._lose_replies,
            self._lose_release,
            self._cut_off,
            self._pause_claim,
            self._fail_to_prepare,
            self._wipe,
            self._restart,
        )
        backlog = (self._pass_backlog,) if self.fleet.rules.at_once > 1 else ()
        for drill in (*drills[self.fleet.plan.seed % 2 :: 2], *backlog, self._stop):
            await self._wait_until_balanced()
            await drill(max(self.fleet.hosts, key=lambda host: len(self.fleet.seats_of(host))))

    async def _move(self, host: Host) -> None:
        """S28, L9: a move waits for the turn, and the seat goes to the node that was named last."""
        seat = self.fleet.seats_of(host)[0]
        await self._start_turns([seat], SLOW)
        for target in self._others(host)[:2]:
            await self._request_move(seat, target)
        await asyncio.sleep(LENGTHS_S[SLOW])
        self._note("due")

    async def _lose_replies(self, host: Host) -> None:
        """S28: a renewal that was applied and got no reply costs no turn and no seat."""
        seats = self.fleet.seats_of(host)
        await self._wait_for_renewal(host)
        await asyncio.sleep(self.fleet.timing.renew_s - 1.0)
        await self._start_turns(seats[:1], SLOW)
        self._cut(host, "down", 5.0)
        await asyncio.sleep(LENGTHS_S[SLOW] + self.fleet.timing.renew_s)
        await self._check_serving(seats, "its node missed the reply to a renewal")

    async def _lose_release(self, host: Host) -> None:
        """L9: a release that was lost is written again after the next renewal."""
        await self._wait_for_renewal(host)
        self._cut(host, "up", 6.0)
        await self._request_move(self.fleet.seats_of(host)[0], self._others(host)[0])
        await asyncio.sleep(6.0 + self.fleet.timing.renew_s)
        self._note("due")

    async def _cut_off(self, host: Host) -> None:
        """S29: a node without a broker stops its turns in time, also on a seat that is leaving."""
        seats = self.fleet.seats_of(host)
        await self._start_turns(seats[:2], LONG)
        for seat in seats[1:2]:
            self._move_to(seat, self._others(host)[0])
        length_s = self.fleet.timing.ttl_s + 5.0
        self._cut(host, "both", length_s)
        reconnected_at = self.fleet.world.now + length_s
        await asyncio.sleep(length_s + self.fleet.timing.renew_s + 1.0)
        if self._renewed_at[host.name] < reconnected_at:
            self.fleet.fail("L4", f"{host.name} has no session after it was cut off")
        await self._check_serving(seats, "its node was cut off")
        await self._move_back(seats[:2], host)

    async def _pause_claim(self, host: Host) -> None:
        """L4, L9: a node's session ends while it claims or establishes a seat."""
        fleet = self.fleet
        seat, target = fleet.seats_of(host)[0], self._others(host)[0]
        length_s = fleet.timing.ttl_s + MAX_DELAY_S
        pause = partial(fleet.pause, target, length_s, 0)
        after_s = fleet.chance.choice((0.0, 0.005))
        self._on_grant = lambda: fleet.world.call_later(after_s, pause)
        self._move_to(seat, target)
        await asyncio.sleep(length_s + MAX_DELAY_S)
        await self._move_back([seat], target)

    async def _fail_to_prepare(self, host: Host) -> None:
        """L4: a node that cannot establish a seat leaves it to the others."""
        seat, target = self.fleet.seats_of(host)[0], self._others(host)[0]
        target.unprepared.add(seat)
        self._move_to(seat, target)
        await asyncio.sleep(MAX_DELAY_S)
        await self._check_serving([seat], f"{target.name} failed to establish it")
        await asyncio.sleep(self.fleet.timing.ttl_s)  # that node tries it no earlier
        target.unprepared.clear()

    async def _wipe(self, host: Host) -> None:
        """S29: after the leases were deleted, no node takes a seat while its turn runs."""
        seats = self.fleet.seats_of(host)[:1]
        await self._wait_for_renewal(host)
        await self._start_turns(seats, LONG)
        self.faults.drill(Decision(0.0, "wipe"))
        await asyncio.sleep(self.fleet.timing.ttl_s + self.fleet.timing.sweep_s)
        await self._check_serving(seats, "the leases were deleted")

    async def _restart(self, host: Host) -> None:
        """L4: a killed node comes back at once.

        If `fleet.seals`, it can prove that its old process is dead, and need not wait for a TTL.
        """
        seats = self.fleet.seats_of(host)
        self.fleet.crash(host, 1.0, "drill")
        timing = self.fleet.timing
        await asyncio.sleep(MAX_DELAY_S if self.fleet.seals else timing.ttl_s + MAX_DELAY_S)
        await self._check_serving(seats, "its node was killed and restarted")

    async def _pass_backlog(self, host: Host) -> None:
        """S34, S35, L13: a chat message overtakes a backlog, also after a move or a kill."""
        fleet = self.fleet
        seat = fleet.seats_of(host)[0]
        self.workload.storm(seat, 1, SLOW)
        await self._until(partial(self._handoffs.is_running, seat), MAX_DELAY_S)
        self.workload.storm(seat, BACKLOG_SIZE)
        await asyncio.sleep(POLL_S)
        await self._chat(seat, MAX_DELAY_S)
        if fleet.plan.seed % 2:
            fleet.crash(host, 1.0, "drill")
        else:
            await self._request_move(seat, self._others(host)[0])
        await self._chat(seat, fleet.timing.ttl_s + 2 * MAX_DELAY_S)
        for _ in range(LATE_MESSAGES):
            self.workload.storm(seat, 1)
            await asyncio.sleep(LATE_GAP_S)
        await self._until(lambda: not fleet.site.left(seat), BALANCED_S)

    async def _chat(self, seat: str, within_s: float) -> None:
        """Send a chat message, which may take any free slot, and wait for its completion."""
        msg = self.workload.post(seat, key=f"{seat}{CHATS[0]}")
        self._note(BACKLOG, seat=seat, msg=msg)
        if not await self._until(lambda: msg in self._completed, within_s):
            self.fleet.fail("L13", f"{msg} waits behind a backlog, although a slot is free")

    async def _stop(self, _: Host) -> None:
        """S28, L10: all nodes but the oldest leave. A drain waits for a turn, but not for ever."""
        fleet = self.fleet
        survivor = min(fleet.hosts, key=lambda host: host.booted)
        seats = [seat for host in self._others(survivor) for seat in fleet.seats_of(host)]
        await self._start_turns(seats[:1], SLOW)
        await self._start_turns(seats[1:2], LONG)
        for host in self._others(survivor):
            self._note("stop", node=host.name)
            fleet.leave(host, None)
        await asyncio.sleep(fleet.rules.drain_s + MAX_DELAY_S)
        self._note("due")
        await asyncio.sleep(fleet.timing.stand_back_s)
        await self._check_serving(fleet.site.seats, f"all nodes but {survivor.name} have left")
        await asyncio.sleep(MAX_DELAY_S)  # for the last purges

    # -- steps ----------------------------------------------------------------------------

    def _others(self, host: Host) -> list[Host]:
        return [other for other in self.fleet.hosts if other is not host]

    def _note(self, code: str, **fields: str) -> None:
        self.fleet.history.add("drill", code=code, **fields)

    def _cut(self, host: Host, direction: str, length_s: float) -> None:
        self.faults.drill(Decision(0.0, "cut", host.index, length_s, text=direction))

    async def _request_move(self, seat: str, target: Host) -> None:
        self._note("move", seat=seat, node=target.name)
        self._move_to(seat, target)
        await asyncio.sleep(1.0)

    async def _move_back(self, seats: Sequence[str], host: Host) -> None:
        """Move the seats back to `host`, to check that nothing left over prevents that."""
        await self._wait_until_balanced()
        # A seat that is there already is not moved, so the rebalancer may still take it away.
        present = self.fleet.seats_of(host)
        for seat in (one for one in seats if one not in present):
            self._note("move", seat=seat, node=host.name)
            self._move_to(seat, host)
        await asyncio.sleep(MAX_DELAY_S)
        self._note("due")
        await self._check_serving(seats, f"it came back to {host.name}")

    def _move_to(self, seat: str, target: Host) -> None:
        seat_index = self.fleet.site.seats.index(seat)
        self.faults.drill(Decision(0.0, "move", target.index, x=seat_index))

    async def _start_turns(self, seats: Sequence[str], flavour: str) -> None:
        for seat in seats:
            self.workload.post(seat, flavour)
        for seat in seats:
            if not await self._until(partial(self._handoffs.is_running, seat), MAX_DELAY_S):
                self.fleet.fail("L4", f"{seat} starts no turn in the calm")

    async def _check_serving(self, seats: Sequence[str], after: str) -> None:
        """Fail unless each seat completes a new message. `after` names the preceding fault."""
        posted = {self.workload.post(seat): seat for seat in seats}
        await self._until(lambda: self._completed >= posted.keys(), 2 * MAX_DELAY_S)
        for msg, seat in posted.items():
            if msg not in self._completed:
                self.fleet.fail("L4", f"{seat} does not complete {msg} after {after}")

    async def _wait_for_renewal(self, host: Host) -> None:
        """Wait for the node's next renewal, so that a cut hits the one after it."""
        world = self.fleet.world
        since = world.now
        await self._until(lambda: self._renewed_at.get(host.name, 0.0) > since, BALANCED_S)

    async def _wait_until_balanced(self) -> None:
        """Wait until every seat has a holder, and none has moved for a whole sweep."""
        fleet = self.fleet
        self._last_move_at = max(self._last_move_at, *(host.booted for host in fleet.hosts))

        def is_balanced() -> bool:
            held = all(fleet.holder(seat) for seat in fleet.site.seats)
            return held and fleet.world.now > self._last_move_at + fleet.timing.sweep_s + 1.0

        if not await self._until(is_balanced, BALANCED_S):
            fleet.fail("L4", f"the seats have no lasting holders after {BALANCED_S:g} s of calm")
        self._note("balanced")

    async def _until(self, is_true: Callable[[], bool], timeout_s: float) -> bool:
        until = self.fleet.world.now + timeout_s
        while not is_true():
            if self.fleet.world.now >= until:
                return False
            await asyncio.sleep(POLL_S)
        return True
