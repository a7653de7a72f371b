"""Injects the faults of a plan, each at its time, and ends them again.

Each `Decision` of the plan is one fault. After the plan, `heal` ends all faults, and the fleet must
recover. Scripted tests (drills) then inject single faults with `drill`.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from actors.consumer.seat import INBOX
from actors.machines import signals
from actors.simulation.fault_plan import Decision
from actors.simulation.fleet import Fleet
from actors.simulation.host import Host
from actors.simulation.workload import Workload

OPERATOR: Final = "operator"


class FaultInjector:
    """Injects a fault of the kind `KIND` by calling its method `_KIND`.

    `Decision` says what its `x` and `text` are for each kind, and `NodeLink` what the flags of
    `host.line` do. Cuts and outages are counted, so two that overlap end when the later one
    does.
    """

    def __init__(self, fleet: Fleet, workload: Workload) -> None:
        self.fleet = fleet
        self.workload = workload
        self.world = fleet.world
        self._cuts: dict[tuple[int, str], int] = {}
        self._outages = 0
        self._holds: dict[tuple[str, str], Host] = {}
        self.healed = False  # `heal` has ended the faults; only a drill may inject one now

    def begin(self, decisions: Iterable[Decision]) -> None:
        """Schedule the decisions, with times counted from now."""
        self._schedule_next(iter(decisions), self.world.now)

    def _schedule_next(self, left: Iterator[Decision], begun: float) -> None:
        decision = next(left, None)
        if decision is not None:
            self.world.call_at(begun + decision.t, self._inject_and_go_on, decision, left, begun)

    def _inject_and_go_on(self, decision: Decision, left: Iterator[Decision], begun: float) -> None:
        self._inject(decision)
        self._schedule_next(left, begun)

    def _inject(self, decision: Decision) -> None:
        """Carry out the fault now, unless `heal` was called."""
        act = getattr(self, f"_{decision.kind}")
        if not self.healed:
            act(decision)

    def drill(self, decision: Decision) -> None:
        """Inject a fault although `heal` was called."""
        self.healed = False
        self._inject(decision)
        self.healed = True

    def _note(self, decision: Decision) -> None:
        node = self._host(decision).name if decision.node >= 0 else ""
        self.fleet.history.add(
            "fault", node=node, code=decision.kind, sent=decision.length_s, key=decision.text
        )

    def _host(self, decision: Decision) -> Host:
        hosts = self.fleet.hosts
        return hosts[decision.node % len(hosts)]

    def _seat(self, decision: Decision) -> str:
        seats = self.fleet.site.seats
        return seats[int(decision.x) % len(seats)]

    def _later(self, after_s: float, act: Callable[[], object]) -> None:
        self.world.call_later(after_s, act)

    # -- processes ------------------------------------------------------------------------

    def _crash(self, decision: Decision) -> None:
        self.fleet.crash(self._host(decision), decision.length_s, "")

    def _failpoint(self, decision: Decision) -> None:
        """Arm a failpoint, a named place in the code at which the node will crash."""
        self._note(decision)
        self._host(decision).points[decision.text] = int(decision.x), decision.length_s

    def _pause(self, decision: Decision) -> None:
        self.fleet.pause(self._host(decision), decision.length_s, int(decision.x))

    def _leave(self, decision: Decision) -> None:
        self.fleet.leave(self._host(decision), decision.length_s)

    def _jump(self, decision: Decision) -> None:
        host = self._host(decision)
        if host.up:
            self._note(decision)
            host.clock.skew_s += decision.x

    # -- links ----------------------------------------------------------------------------

    def _cut(self, decision: Decision) -> None:
        self._note(decision)
        self._cut_link(self._host(decision), decision.text, decision.length_s)

    def _cut_link(self, host: Host, way: str, length_s: float) -> None:
        if self.healed:  # `_swizzle` scheduled this cut before `heal` was called
            return
        ways = ("up", "down") if way == "both" else (way,)
        for one in ways:
            self._cuts[host.index, one] = self._cuts.get((host.index, one), 0) + 1
            setattr(host.line, one, False)
        self._later(length_s, partial(self._restore_link, host, ways))

    def _restore_link(self, host: Host, ways: tuple[str, ...]) -> None:
        for one in ways:
            left = self._cuts.get((host.index, one), 0) - 1
            self._cuts[host.index, one] = max(0, left)
            if left <= 0:
                setattr(host.line, one, True)
        if host.line.up and host.line.down:
            self.fleet.history.add("fault", node=host.name, code="mended")
            self.fleet.mend(host)  # the node's watches catch up

    def _swizzle(self, decision: Decision) -> None:
        """Cut every node's link, each at its own time and for its own length."""
        self._note(decision)
        for host in self.fleet.hosts:
            begin_s = self.fleet.chance.random() * 2.0
            length_s = decision.length_s * self.fleet.chance.uniform(0.3, 1.0)
            self._later(begin_s, partial(self._cut_link, host, "both", length_s))

    def _slow(self, decision: Decision) -> None:
        self._note(decision)
        line = self._host(decision).line
        line.slow = decision.x
        self._later(decision.length_s, partial(setattr, line, "slow", 1.0))

    def _slow_acks(self, decision: Decision) -> None:
        self._note(decision)
        line = self._host(decision).line
        line.ack_delay_s = 5.0
        self._later(decision.length_s, partial(setattr, line, "ack_delay_s", 0.0))

    # -- the broker -----------------------------------------------------------------------

    def _broker_restart(self, decision: Decision) -> None:
        """The broker stops answering, restarts on its storage, and all clients reconnect."""
        self._note(decision)
        self._begin_outage()
        self.fleet.site.down(down=True)
        self._later(decision.length_s, self._restarted)

    def _restarted(self) -> None:
        if self.healed:  # `heal` has brought it back
            return
        self.fleet.history.add("fault", code="broker_back")
        self.fleet.site.restart()
        self.fleet.site.down(down=False)
        self._end_outage()

    def _leader_loss(self, decision: Decision) -> None:
        """Writes time out with an unknown result, while the old leader still answers reads."""
        self._note(decision)
        for host in self.fleet.hosts:
            host.line.old = host.index == decision.node or self.fleet.chance.random() < 0.3
        self.fleet.site.old_leader(on=True)
        self._begin_outage()
        self._later(decision.length_s, self._elected)

    def _elected(self) -> None:
        self.fleet.history.add("fault", code="leader_back")
        self.fleet.site.old_leader(on=False)
        self._end_outage()

    def _begin_outage(self) -> None:
        self._outages += 1
        for host in self.fleet.hosts:
            host.line.mute = True
        self.workload.broker_answers = False

    def _end_outage(self) -> None:
        """End one outage. The broker answers again after the last one."""
        self._outages = max(0, self._outages - 1)
        if self._outages:
            return
        self.workload.broker_answers = True
        for host in self.fleet.hosts:
            host.line.mute = host.line.old = False
            parked = host.line.parked
            host.line.parked = []
            for act in parked:
                self.world.call_soon(act)
            mend = partial(self.fleet.mend, host)
            self._later(self.fleet.chance.random(), mend)

    def _redeliver(self, decision: Decision) -> None:
        """The broker loses the seat's next purge, so the next owner fetches those messages."""
        self._note(decision)
        self.fleet.site.lose_purge(self._seat(decision))

    def _wipe(self, decision: Decision) -> None:
        self._note(decision)
        self.fleet.site.wipe()
        self.fleet.history.add("wiped")

    # -- watches --------------------------------------------------------------------------

    def _watch_gap(self, decision: Decision) -> None:
        self._note(decision)
        host = self._host(decision)
        host.watch.gap = True
        self._later(decision.length_s, partial(self._gap_over, host))

    def _gap_over(self, host: Host) -> None:
        host.watch.gap = False
        if host.works:
            host.office.resync()

    def _watch_late(self, decision: Decision) -> None:
        self._note(decision)
        watch = self._host(decision).watch
        watch.late_s = decision.x
        self._later(decision.length_s, partial(setattr, watch, "late_s", 0.0))

    def _watch_twice(self, decision: Decision) -> None:
        self._note(decision)
        watch = self._host(decision).watch
        watch.twice = True
        self._later(10.0, partial(setattr, watch, "twice", False))

    # -- operators ------------------------------------------------------------------------

    def _hold(self, decision: Decision) -> None:
        hold = signals.Hold(OPERATOR)
        self._suspend_inbox(decision, "hold", hold, signals.Lift(OPERATOR))

    def _quiesce(self, decision: Decision) -> None:
        self._suspend_inbox(decision, "quiesce", signals.Quiesce(), signals.Unquiesce())

    def _suspend_inbox(
        self, decision: Decision, name: str, on: signals.Brake, off: signals.Brake
    ) -> None:
        """Send `on` to the seat's holder now, and `off` when the decision's time is over."""
        seat = self._seat(decision)
        host = self.fleet.holder(seat)
        if host is None or (seat, name) in self._holds:
            return
        self._holds[seat, name] = host
        host.run(partial(self._signal, host, seat, name, on, record_as="hold"))
        self._later(decision.length_s, partial(self._resume_inbox, host, host.inc, seat, name, off))

    def _resume_inbox(self, host: Host, inc: int, seat: str, name: str, off: signals.Brake) -> None:
        """End a hold or a quiesce that was set in the host's incarnation `inc`.

        A node that has restarted since has lost it already.
        """
        if self._holds.pop((seat, name), None) is None:
            return
        self.fleet.history.add("lift", node=host.name, inc=inc, seat=seat, code=name)
        if host.inc == inc:
            host.run(partial(self._signal, host, seat, name, off, record_as=""))

    async def _signal(
        self, host: Host, seat: str, name: str, signal: signals.Brake, *, record_as: str
    ) -> None:
        """Apply the signal to the seat's inbox. Record it as the kind `record_as`, if given."""
        assert host.runtime is not None
        answer = await host.runtime.brake(seat, INBOX, signal)
        if answer is not None and record_as and (seat, name) in self._holds:
            host.note(record_as, seat=seat, code=name)

    def _move(self, decision: Decision) -> None:
        seat = self._seat(decision)
        host = self.fleet.holder(seat)
        to = self._host(decision)
        if host is not None and host is not to and to.works:
            self._note(decision)
            host.run(partial(self._request_move, host, seat, to.name))

    async def _request_move(self, host: Host, seat: str, to: str) -> None:
        assert host.runtime is not None
        await host.runtime.move(seat, to)

    def _storm(self, decision: Decision) -> None:
        self._note(decision)
        self.workload.storm(self._seat(decision), 60)

    # -- healing --------------------------------------------------------------------------

    def heal(self) -> None:
        """End all faults: lift the holds, repair the links, start the nodes and the broker."""
        for (seat, name), host in list(self._holds.items()):
            off = signals.Lift(OPERATOR) if name == "hold" else signals.Unquiesce()
            self._resume_inbox(host, host.inc, seat, name, off)
        self.healed = True
        self._cuts.clear()
        for host in self.fleet.hosts:
            self._heal_host(host)
        if self._outages:
            self._outages = 1
            self.fleet.site.down(down=False)
            self.fleet.site.old_leader(on=False)
            self._end_outage()

    def _heal_host(self, host: Host) -> None:
        line = host.line
        line.up = line.down = True
        line.slow = 1.0
        line.ack_delay_s = 0.0
        host.watch.gap = False
        host.watch.late_s = 0.0
        host.watch.twice = False
        host.points.clear()
        if host.process is not None and host.process.alive:
            self.fleet.resume(host, host.process)
            self.fleet.mend(host)
        elif not host.leaving:
            self.fleet.boot(host)
