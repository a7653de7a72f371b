"""The simulated nodes, and how their processes start, pause, die and restart."""

import asyncio
from collections.abc import Sequence
from random import Random
from typing import Final

from actors.machines.timing import Timing
from actors.simulation.checkers import Checker, Liveness, Rules, Violation, all_checkers
from actors.simulation.environment import Environment
from actors.simulation.fault_plan import Plan
from actors.simulation.history import History, Record
from actors.simulation.host import Host
from actors.simulation.network import SimulatedConnection
from actors.simulation.process import Process, ProcessClock
from actors.simulation.sometimes import Sometimes
from actors.simulation.world import World

BROKER_NOTICES_S: Final = 30.0
"""The broker closes the connection of a process that died on a cut link within this time."""

MAX_VIOLATIONS: Final = 1
"""The number of violations at which the run stops."""


class Fleet:
    """The hosts, history and checkers of one run. The first violation stops the world."""

    def __init__(self, world: World, plan: Plan, history: History, rules: Rules) -> None:
        self.world = world
        self.plan = plan
        self.history = history
        self.timing = Timing()
        self.rules = rules
        self.violations: list[Violation] = []
        self.sometimes = Sometimes()
        self.checkers: Sequence[Checker] = all_checkers(rules, self._fail)
        for checker in self.checkers:
            checker.listen(history)
        self.sometimes.listen(history)
        self.chance = Random(f"fleet {plan.seed}")  # noqa: S311 - a simulation, not a secret
        self.hosts = [self._host(index) for index in range(plan.knobs.nodes)]
        self.seals = self.chance.random() < 0.5
        """Whether a node's new process can tell that its predecessor is dead."""
        self.owner: dict[str, tuple[str, int]] = {}
        self.site: Environment
        history.hear(self._on_grant, ("grant",))
        history.hear(self._on_release, ("release",))

    def _host(self, index: int) -> Host:
        random = Random(f"line {self.plan.seed} {index}")  # noqa: S311
        host = Host(f"n{index + 1}", index, random)
        host.history = self.history
        host.crash = lambda restart_s, why: self.crash(host, restart_s, why)
        return host

    @property
    def liveness(self) -> Liveness:
        return next(checker for checker in self.checkers if isinstance(checker, Liveness))

    def _fail(self, invariant: str, text: str) -> None:
        self.violations.append(Violation(invariant, self.world.now, self.world.step, text))
        if len(self.violations) >= MAX_VIOLATIONS:
            self.world.stop()

    def fail(self, invariant: str, text: str) -> None:
        """Report a violation."""
        self._fail(invariant, text)

    # -- seat holders, according to the store ---------------------------------------------

    def _on_grant(self, record: Record) -> None:
        self.owner[record.seat] = record.node, record.inc

    def _on_release(self, record: Record) -> None:
        self.owner.pop(record.seat, None)

    def holder(self, seat: str) -> Host | None:
        """The host whose living process holds the seat."""
        node, inc = self.owner.get(seat, ("", 0))
        for host in self.hosts:
            if host.name == node and host.inc == inc and host.works:
                return host
        return None

    def seats_of(self, host: Host) -> list[str]:
        """The seats that the host's living process holds."""
        return [seat for seat in self.site.seats if self.holder(seat) is host]

    def alive(self) -> dict[str, bool]:
        """Which processes run, and are neither stopped nor leaving."""
        return {
            host.id: host.works and not host.leaving
            for host in self.hosts
            if host.process is not None and not host.process.stopped
        }

    # -- processes ------------------------------------------------------------------------

    def boot(self, host: Host) -> None:
        """Start a process, unless one runs."""
        if host.up:
            return
        host.inc += 1  # the incarnation, which numbers the host's processes
        host.booted = self.world.now
        knobs = self.plan.knobs
        chance = self.chance
        rate = 1.0 + chance.uniform(-knobs.drift_ppm, knobs.drift_ppm) * 1e-6
        process = Process(  # type: ignore[abstract] # no sockets or threads
            self.world,
            f"{host.name}#{host.inc}",
            rate=rate,
            offset=chance.uniform(0.0, 1e6),
            seed=chance.getrandbits(32),
        )
        process.shuffle = knobs.shuffle
        host.process = process
        host.runtime = None
        host.leaving = False
        host.clock = ProcessClock(process, chance.uniform(-knobs.skew_s, knobs.skew_s))
        host.connection = SimulatedConnection(self.world, process, host.line)
        host.office = self.site.join(host)
        self.history.add("fault", node=host.name, inc=host.inc, code="boot")
        process.bring(self._start_program, host, process)

    def _start_program(self, host: Host, process: Process) -> None:
        task = process.create_task(self.site.program(host))
        task.add_done_callback(lambda done: self._on_program_done(host, process, done))

    def _on_program_done(self, host: Host, process: Process, done: asyncio.Task[None]) -> None:
        """Restart a process whose program failed to start."""
        if not done.cancelled() and done.exception() is not None and process.alive:
            self.history.add(
                "note", node=host.name, code=f"start failed: {done.exception()!r}"[:200]
            )
            self.world.call_soon(self.crash, host, 2.0, "start failed")

    def crash(self, host: Host, restart_s: float, why: str) -> None:
        """Kill the process, and start a new one after `restart_s`."""
        process = host.process
        if process is None or not process.alive:
            return
        # The last few writes of the process may never reach the broker.
        host.connection.hold_back(self.chance.randint(0, self.plan.knobs.hold_back))
        self.history.add("fault", node=host.name, inc=host.inc, code="crash", key=why)
        self._end(host, process)
        self.world.call_later(restart_s, self.boot, host)

    def _end(self, host: Host, process: Process) -> None:
        """Kill the process, and let the broker notice: at once, or later if the link is cut."""
        process.kill()
        host.runtime = None
        host.points.clear()
        broker_side = host.office
        connection = host.connection
        is_link_up = host.line.up and not host.line.mute
        notices_s = host.line.latency() if is_link_up else BROKER_NOTICES_S * self.chance.random()
        self.world.call_later(notices_s, broker_side.gone)
        connection.close()
        self._report_uncaught(process)

    def _report_uncaught(self, process: Process) -> None:
        """An uncaught exception in a process is a bug in the code under test."""
        for broken in process.broken:
            self.fail("code", f"{process.name}: {broken!r}"[:500])

    def pause(self, host: Host, length_s: float, calls: int) -> None:
        """SIGSTOP after up to `calls` more callbacks, and SIGCONT after `length_s`."""
        process = host.process
        if process is None or not process.alive or process.stopped:
            return
        process.stop_after(calls)
        host.connection.hold_back(self.chance.randint(0, self.plan.knobs.hold_back))
        self.history.add("fault", node=host.name, inc=host.inc, code="pause", sent=length_s)
        self.world.call_later(length_s, self.resume, host, process)

    def resume(self, host: Host, process: Process) -> None:
        if process.alive:
            self.history.add("fault", node=host.name, inc=host.inc, code="resume")
            process.resume()
            if host.process is process:
                host.connection.let_go()

    def mend(self, host: Host) -> None:
        """The node's link works again."""
        if host.works:
            host.office.mended()

    # -- leaving --------------------------------------------------------------------------

    def leave(self, host: Host, restart_s: float | None) -> None:
        """Drain and stop the node, and start it again after `restart_s`."""
        if not host.works or host.leaving:
            return
        host.leaving = True
        self.history.add("fault", node=host.name, inc=host.inc, code="leave")
        host.run(lambda: self._leave(host, restart_s))

    async def _leave(self, host: Host, restart_s: float | None) -> None:
        runtime = host.runtime
        process = host.process
        assert runtime is not None and process is not None
        try:
            await runtime.drain(self.rules.drain_s)
            await runtime.stop()
            await host.broker.stop()
        finally:
            if process.alive:
                self.world.call_soon(self._left, host, process, restart_s)

    def _left(self, host: Host, process: Process, restart_s: float | None) -> None:
        if process.alive and host.process is process:
            self.history.add("fault", node=host.name, inc=host.inc, code="left")
            self._end(host, process)
            if restart_s is not None:
                self.world.call_later(restart_s, self.boot, host)

    # -- the end --------------------------------------------------------------------------

    def close(self) -> None:
        """Kill all processes at the end of the run."""
        for host in self.hosts:
            if host.process is not None and host.process.alive:
                self._report_uncaught(host.process)
                host.process.kill()
