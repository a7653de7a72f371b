"""Schedulers of several nodes on one in-memory broker, each with an adjustable clock."""

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime, timedelta
from typing import Any

from actors.fleet.lease import Fence, SeatLease, Session
from crewlet import topics
from crewlet.broker.memory.client import MemoryClient
from crewlet.common.chores import Chores
from crewlet.company import Company, parse_company
from crewlet.events import Event, decode
from crewlet.events.bodies import ScheduledTask, ScheduledTaskFired
from crewlet.features.work.schedule.scheduler import Scheduler
from crewlet.queue import Publisher
from crewlet.testing import MemoryBroker, run_virtual

FOR_EVER = float("inf")


class SetClock:
    """A wall clock: the true time plus an offset."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.off = timedelta(0)

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    def now(self) -> datetime:
        return self._world.now() + self.off


class Worker:
    """One node's scheduler. `begin` starts a fresh process, `kill` stops it without cleanup."""

    def __init__(self, world: World, name: str) -> None:
        self.world = world
        self.name = name
        self.clock = SetClock(world)
        self.client: MemoryClient = world.broker.client(name)
        self.lease = _lease()
        self._running: asyncio.Task[None] | None = None

    async def begin(self) -> None:
        await self.client.start()
        self.queue = Publisher(self.client, node_id=self.name, clock=self.clock)
        self.scheduler = Scheduler(
            lambda: self.world.company,
            self.queue,
            self.client.store,
            self.clock,
            self.name,
        )
        self.world.schedulers.append(self.scheduler)
        self.lease = _lease()
        self._running = asyncio.ensure_future(
            Chores(self.clock).run(self.scheduler.chore(self.lease))
        )

    def kill(self) -> None:
        if self._running is not None:
            self._running.cancel()
            self._running = None

    def lose(self) -> None:
        """End the scheduler's lease without stopping the scheduler."""
        self.lease.ended = True


class World:
    """The in-memory broker, the current company and the published results."""

    def __init__(self, text: str, start: datetime) -> None:
        self.broker = MemoryBroker()
        self.company: Company = parse_company(text, env={})
        self._start = start.astimezone(UTC)  # arithmetic in a local zone would use wall time
        self.schedulers: list[Scheduler] = []
        self._reader = self.broker.client("reader")

    def now(self) -> datetime:
        return self._start + timedelta(seconds=asyncio.get_running_loop().time())

    async def open(self) -> None:
        await self._reader.start()
        for seat in self.company.agents():
            await self._reader.ensure(topics.inbox_of(seat.handle))

    def apply(self, text: str) -> None:
        self.company = parse_company(text, env={})
        for scheduler in self.schedulers:
            scheduler.revised.set()

    def worker(self, name: str) -> Worker:
        return Worker(self, name)

    async def until(self, moment: datetime) -> None:
        """Sleep until this true time."""
        await asyncio.sleep((moment - self.now()).total_seconds())

    # -- results -----------------------------------------------------------------------

    async def tasks(self, handle: str = "dev") -> list[Event]:
        """The tasks in an inbox."""
        waiting: list[Event] = []
        attachment = await self._reader.attach(topics.inbox_of(handle), 1)
        while found := await self._reader.fetch(attachment, 100, 0.0):
            waiting += [decode(delivery.body) for delivery in found]
        return waiting

    async def labels(self, handle: str = "dev") -> list[str]:
        """The labels of the tasks in an inbox."""
        return [event.read(ScheduledTask).label for event in await self.tasks(handle)]

    async def records(self) -> list[tuple[Event, ScheduledTaskFired]]:
        found = await self._reader.recent(topics.event("scheduled_task_fired"), 100_000)
        events = [decode(body) for _, body in found]
        return [(event, event.read(ScheduledTaskFired)) for event in events]

    async def outcomes(self) -> Counter[str]:
        return Counter(body.outcome for _, body in await self.records())


def _lease() -> SeatLease:
    session = Session()
    session.epoch, session.valid_until, session.start_until = 1, FOR_EVER, FOR_EVER
    return SeatLease(Fence("worker:scheduler", 1, 1), session, 1)


def in_a_world[T](
    text: str, start: datetime, play: Callable[[World], Coroutine[Any, Any, T]], *, seed: int = 0
) -> T:
    async def main() -> T:
        world = World(text, start)
        await world.open()
        return await play(world)

    return run_virtual(main, seed=seed)
