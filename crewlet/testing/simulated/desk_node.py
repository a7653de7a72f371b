"""The desks of one simulated process: seats that take tasks with ids.

They run a node's own code for the dispatch, timers, cancels and reflection, joined as in
`crewlet.node.parts`.

Each `_note` adds a record to the run's history, which the checkers judge. All kinds of record share
the same fields: here `msg` is the task's id, `sent` a wall-clock time, `pos` the seconds until the
task expires, and `key` the name of a turn.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Final, cast

from msgspec.structs import replace

from actors import delivery
from actors.consumer.seat import SeatSpec
from actors.delivery import Outcome, PartialOutcome, Partition
from actors.fleet.lease import WORKER, SeatLease, lease_resource
from actors.fleet.singleton import SingletonSpec
from actors.fleet.spec import FleetSpec, Placeable
from actors.machines.lease_cache import LeaseCache
from actors.machines.timing import Timing
from actors.ports import ConsumerSpec
from actors.simulation.host import Host
from actors.system.clock import EPOCH
from crewlet import topics
from crewlet.agents.handlers.callable import CallableHandler
from crewlet.broker.port import CompanyBroker
from crewlet.broker.queue import Publisher
from crewlet.broker.queue.decode import read
from crewlet.common.chores import Chores
from crewlet.common.task_status import TaskStatus
from crewlet.company import parse_company
from crewlet.events import Event
from crewlet.node.core import SENDS_AT_ONCE, NodeCore
from crewlet.node.seats.reflections import Reflections
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.send import new_task, store_task
from crewlet.node.tasks.service import Tasks
from crewlet.node.timer_rows import TimerRows
from crewlet.testing.simulated.callers import CALL_S, Job
from crewlet.testing.simulated.company import TURN_TIMEOUT_S, services_of
from crewlet.testing.simulated.environment import FAST_BACKOFF, ack, decode_without_body
from crewlet.testing.simulated.peers import PeerBroker
from crewlet.testing.simulated.turn import TurnSampler
from crewlet.turns.contract.turn import Nak, Turn
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.pending import SeatHandler
from crewlet.turns.pipeline import TurnPipeline

COMPANY: Final = parse_company("{name: Simulation, roles: [{name: desk0}, {name: desk1}]}")
DESKS: Final = {seat.handle: seat for seat in COMPANY.agents()}
SCHEDULER: Final = WORKER + "scheduler"

REFLECTION_S: Final = 0.2


def wall_s(at: datetime) -> float:
    """A reading of a wall clock, on the scale of the world's time."""
    return (at - EPOCH).total_seconds()


class _Core:
    """What `crewlet.node.tasks.send` uses of a `NodeCore`."""

    def __init__(self, host: Host, broker: PeerBroker) -> None:
        self.node_id = host.name
        self.clock = host.clock
        self.company = COMPANY
        self.broker = cast(CompanyBroker, broker)
        self.queue = Publisher(self.broker, node_id=host.name, clock=host.clock)
        self.timers = TimerRows(broker.store)
        self.sending = asyncio.Semaphore(SENDS_AT_ONCE)

    def trouble(self) -> None:
        """The simulated disk never fills."""


class DeskNode:
    """The desks, the scheduler and the calls about tasks in one simulated process.

    `ids` maps the id of a task's event to the task's id. `latest_s` returns the latest time that
    any node's clock has shown. `temper` draws the length and the outcome of each turn.
    """

    def __init__(
        self,
        host: Host,
        broker: PeerBroker,
        ledger: Ledger,
        temper: TurnSampler,
        ids: Mapping[str, str],
        latest_s: Callable[[], float],
    ) -> None:
        self._name = host.id
        self._note = host.noter()
        self._clock = host.clock
        self._store = broker.store
        self._temper = temper
        self._ids = ids
        self._latest_s = latest_s
        self._turns = 0
        self._at_dispatch: dict[str, tuple[int, int]] = {}
        """By seat: the fence and the store's count of failed reads when its dispatch began."""
        self._leases = LeaseCache(Timing())
        self._core = core = cast(NodeCore, _Core(host, broker))
        services = services_of(host, COMPANY, core.queue, ledger, broker.store)
        self.tasks = Tasks(
            TaskHost(
                node_id=host.name,
                company=services.company,
                owner_of=self._owner_of,
                broker=core.broker,
                store=broker.store,
                queue=core.queue,
                clock=host.clock,
                timers=core.timers,
                ledger=ledger,
                runs=services.runs,
                turns=services.turns,
            )
        )
        self._pipeline = TurnPipeline(replace(services, store=broker.store, tasks=self.tasks.owner))
        self._reflections = Reflections(self._reflect, (), host.clock)

    def _owner_of(self, handle: str) -> str | None:
        return self._leases.holder(lease_resource(handle), self._clock.monotonic()) or None

    # -- the fleet ------------------------------------------------------------------------

    def added_to(self, spec: FleetSpec) -> FleetSpec:
        """Return the spec with the desks and the scheduler."""
        placeables = [*(spec.seats() or ()), *map(Placeable, (*DESKS, SCHEDULER))]

        async def prepare(handle: str) -> SeatSpec | SingletonSpec:
            if handle == SCHEDULER:
                return SingletonSpec(handle, self._schedule)
            return self._seat(handle) if handle in DESKS else await spec.prepare(handle)

        def companions(handle: str) -> Sequence[SingletonSpec]:
            attend = partial(self.tasks.owner.attend, Chores(self._clock), handle)
            return [SingletonSpec(f"cancels {handle}", attend)] if handle in DESKS else []

        return replace(
            spec,
            seats=lambda: placeables,
            prepare=prepare,
            companions=companions,
            cache=self._leases,
        )

    async def _schedule(self, lease: SeatLease) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(Chores(self._clock).run(self.tasks.sweeps.chore))
            await self.tasks.run_timers(lease)

    def _seat(self, handle: str) -> SeatSpec:
        handler = CallableHandler(self._work, TURN_TIMEOUT_S)
        run = partial(self._dispatch, SeatHandler(DESKS[handle], handler, TURN_TIMEOUT_S))
        options = COMPANY.batch_options
        return SeatSpec(
            handle=handle,
            inbox=ConsumerSpec(topics.inbox_of(handle), read, run, lambda: options, FAST_BACKOFF),
            control=ConsumerSpec(topics.control_of(handle), decode_without_body, ack),
            reflect=self._reflections.consumer(handle),
        )

    # -- turns ----------------------------------------------------------------------------

    async def _dispatch(self, seat: SeatHandler, partition: Partition) -> Outcome | PartialOutcome:
        handle = seat.seat.handle
        fence = partition.fence.revision if partition.fence else 0
        self._at_dispatch[handle] = fence, self._store.unread
        for message in partition.messages:
            now_s = wall_s(self._clock.now())
            self._note("task_offered", seat=handle, msg=self._ids[message.id], sent=now_s)
        return await self._pipeline.run(seat, partition)

    async def _work(self, turn: Turn) -> str | Nak:
        """The desks' handler. Its answer names the turn, so a result can be traced to its turn."""
        self._turns += 1
        name = f"turn {self._turns} of {self._name}"
        seat = turn.seat.handle
        fence, failed_reads_before = self._at_dispatch[seat]
        # A node that could not read the ledger may run a finished task again. The code "unread"
        # tells the checker to allow that.
        code = "unread" if self._store.unread > failed_reads_before else ""
        for id in turn.task_ids:
            self._note("task_start", seat=seat, msg=id, fence=fence, key=name, code=code,
                       sent=self._latest_s())  # fmt: skip
        await asyncio.sleep(self._temper.length_s())
        return Nak("not this time") if isinstance(self._temper.outcome(), delivery.Nak) else name

    async def _reflect(self, event: Event) -> None:
        await asyncio.sleep(REFLECTION_S)
        self._note("reflected", key=event.value("answer", str, ""))

    # -- calls ----------------------------------------------------------------------------

    async def send(self, job: Job) -> bool:
        due_s = wall_s(self._clock.now()) + job.delay_s
        self._note("task_sent", seat=job.seat, msg=job.id, sent=due_s, pos=job.expires_s or 0)
        task = new_task(
            self._core,
            job.seat,
            "work",
            sender="simulation",
            conversation=job.conversation,
            id=job.id,
            delay_s=job.delay_s,
            expires_s=job.expires_s,
        )
        await store_task(self._core, job.seat, task, CALL_S)
        return True

    async def cancel(self, job: Job) -> TaskStatus:
        return await self.tasks.cancel(job.seat, job.id, within_s=CALL_S)

    async def status(self, job: Job) -> TaskStatus:
        return await self.tasks.status(job.seat, job.id)
