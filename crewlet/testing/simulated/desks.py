"""The environment of `crewlet simulate`: the seats with the minimal turn, and two desks.

A desk is an extra seat that takes tasks with ids, which can be delayed, cancelled or expire. The
ordinary workload sends it nothing, and the history has only the records of its tasks.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from random import Random
from typing import Final

import msgspec
from msgspec.structs import replace

from actors.consumer.seat import INBOX
from actors.fleet.spec import FleetSpec
from actors.machines import signals
from actors.runtime import SeatRuntime
from actors.simulation.checkers import Audit, TimedTasks
from actors.simulation.checkers.tasks import DONE, WORN_OFF_S
from actors.simulation.drills import TICK_S
from actors.simulation.fault_injector import OPERATOR
from actors.simulation.fleet import Fleet
from actors.simulation.history import Record
from actors.simulation.host import Host
from crewlet import topics
from crewlet.broker.coordination.store import LEDGER, TASKS
from crewlet.events.ids import named_id
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.timer_rows import TIMERS, key_of
from crewlet.testing.simulated.callers import Callers
from crewlet.testing.simulated.desk_node import DESKS, DeskNode, wall_s
from crewlet.testing.simulated.environment import MemoryEnvironment, MemorySession
from crewlet.testing.simulated.peers import PeerBroker, Servers
from crewlet.testing.simulated.store import LinkedStore
from crewlet.testing.simulated.turn import TurnSampler
from crewlet.turns.ledger.store import LedgerRow, ledger_key, resumed_key
from crewlet.turns.settling.reflect_outbox import UNSENT

DESK_FAULT_SHARE: Final = 0.3
"""The part of the operator's moves and holds that also hit a desk."""

HOLD_S: Final = 10.0


class DeskEnvironment(MemoryEnvironment):
    """Adds the desks and their callers, and records the results that the ledger stores."""

    snapshot = (*MemoryEnvironment.snapshot, TASKS, CANCELS, TIMERS, UNSENT)

    def __init__(self, fleet: Fleet) -> None:
        super().__init__(fleet)
        self._nodes: dict[str, DeskNode] = {}
        self._servers: Servers = {}
        self._callers = Callers(fleet, tuple(DESKS), self._nodes)
        self._chance = Random(f"desks {fleet.plan.seed}")  # noqa: S311 - not a secret
        self._desk_sampler = TurnSampler(fleet.plan.knobs, self._chance.getrandbits(32))
        self._latest = float("-inf")  # the latest time that any node's clock has shown
        self._unanswered: set[str] = set()  # store keys whose next read times out
        fleet.history.hear(self._on_fault, ("fault", "hold"))

    async def prepare(self) -> None:
        await super().prepare()
        for desk in DESKS:
            for box in (topics.inbox_of, topics.control_of, topics.reflect_of):
                self.broker.ensure(box(desk))
        self.fleet.world.create_task(self._callers.run())

    def join(self, host: Host) -> MemorySession:
        session = super().join(host)
        session.store.others = dict.fromkeys(DESKS, self._on_rows)
        session.store.unanswered = self._unanswered
        return session

    async def fleet_spec(self, host: Host, store: LinkedStore) -> FleetSpec:
        broker = PeerBroker(host, store, self._outside, self._servers)
        ledger = self._ledgers[host.name]
        node = DeskNode(host, broker, ledger, self._desk_sampler, self._callers.ids, self._latest_s)
        self._nodes[host.name] = node
        await node.tasks.start()
        return node.added_to(await super().fleet_spec(host, store))

    def calm(self) -> None:
        super().calm()
        self._callers.ended = self._desk_sampler.calm = True
        self.fleet.world.create_task(self._check_lateness())
        self.fleet.world.create_task(self._send_last_task())

    async def _send_last_task(self) -> None:
        """Send a delayed task after all faults, and let the scheduler's first read time out.

        That finds a scheduler that drops a timer after a failed read. Other faults hide this,
        because their end sends all rows to the watches again. The node with the earliest clock
        sends the task, so that it is soon due on all.
        """
        await asyncio.sleep(WORN_OFF_S)
        job = self._callers.last_job()
        self._unanswered.add(key_of("due", job.seat, named_id(job.seat, job.id)))
        if hosts := [host for host in self.fleet.hosts if host.works]:
            await self._callers.send_through(job, min(hosts, key=lambda host: host.clock.now()))

    async def _check_lateness(self) -> None:
        (checker,) = (one for one in self.fleet.checkers if isinstance(one, TimedTasks))
        while True:
            await asyncio.sleep(TICK_S)
            checker.tick(self.fleet.world.now, self._earliest_s())

    def audit(self) -> Audit:
        return replace(super().audit(), clock=self._earliest_s())

    # -- what is recorded -----------------------------------------------------------------

    def _clocks_s(self) -> list[float]:
        return [wall_s(host.clock.now()) for host in self.fleet.hosts if host.up]

    def _earliest_s(self) -> float:
        return min(self._clocks_s(), default=0.0)

    def _latest_s(self) -> float:
        self._latest = max([self._latest, *self._clocks_s()])
        return self._latest

    def _on_rows(self, desk: str, rows: Mapping[str, bytes], written: bool) -> None:
        """Note the results in ledger rows that passed the fence.

        `written` is False if the store refused them because one of them existed.
        """
        add = partial(self.fleet.history.add, seat=desk)
        for row in map(_decoded, rows.values()):
            if row.result is not None and row.result.outcome == DONE:
                add("finished", key=row.result.answer, code="" if written else "dup")
            task = self._callers.ids.get(row.event_id.removeprefix(resumed_key("")))
            if not written or task is None:
                continue
            # If several tasks share a result, one row has it, and `result_in` names that row.
            shared = self._peek(LEDGER, ledger_key(desk, row.result_in)) if row.result_in else None
            if result := row.result if shared is None else _decoded(shared.value).result:
                key = result.answer or result.reason
                add("task_result", msg=task, code=result.outcome, key=key, sent=self._latest_s())

    # -- the operator ---------------------------------------------------------------------

    def _on_fault(self, record: Record) -> None:
        """When the operator moves or holds a seat, sometimes do the same to a desk."""
        self._latest_s()  # note the time now, because the fault may change or stop a clock
        is_hold = record.kind == "hold"
        if self.temper.calm or not (is_hold or record.code == "move"):
            return
        desk = self._chance.choice(tuple(DESKS))
        host = self.fleet.holder(desk)
        if (
            self._chance.random() >= DESK_FAULT_SHARE
            or host is None
            or (runtime := host.runtime) is None
        ):
            return
        if is_hold:
            host.run(partial(_hold, runtime, desk))
        else:
            host.run(partial(runtime.move, desk, record.node))


async def _hold(runtime: SeatRuntime, desk: str) -> None:
    with suppress(TimeoutError):  # a paused node sets the hold all the same
        await runtime.brake(desk, INBOX, signals.Hold(OPERATOR))
    await asyncio.sleep(HOLD_S)
    await runtime.brake(desk, INBOX, signals.Lift(OPERATOR))


def _decoded(row: bytes) -> LedgerRow:
    return msgspec.json.decode(row, type=LedgerRow)
