"""The callers of `crewlet simulate`: they send tasks with ids, cancel some, and read their state.

They run outside the fleet. Like a client, each repeats its call on another node until one answers.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from random import Random
from typing import Final, Protocol

from msgspec import Struct

from actors.ports import BrokerError
from actors.simulation.fleet import Fleet
from actors.simulation.host import Host
from crewlet.common.task_status import TaskStatus
from crewlet.errors import CrewletError
from crewlet.events.ids import named_id

TASKS_PER_S: Final = 0.15
CALL_S: Final = 8.0
RETRY_S: Final = 1.0


class Job(Struct, frozen=True):
    """A task. It is cancelled `cancel_in_s` after it was stored."""

    seat: str
    id: str
    conversation: str
    delay_s: float
    expires_s: int | None
    cancel_in_s: float | None


class TaskApi(Protocol):
    """The calls about tasks that one node's process offers."""

    async def send(self, job: Job) -> bool: ...

    async def cancel(self, job: Job) -> TaskStatus: ...

    async def status(self, job: Job) -> TaskStatus: ...


class Callers:
    """Sends random tasks, and notes in the history what it is told about them.

    `nodes` has the latest process of each node. `ids` maps the id of a task's event to the task's
    id.
    """

    def __init__(self, fleet: Fleet, seats: Sequence[str], nodes: Mapping[str, TaskApi]) -> None:
        self.ids: dict[str, str] = {}
        self.ended = False
        self._fleet = fleet
        self._seats = seats
        self._nodes = nodes
        self._random = Random(f"callers {fleet.plan.seed}")  # noqa: S311 - not a secret

    async def run(self) -> None:
        """Send tasks until `ended` is set. Calls that have begun continue."""
        async with asyncio.TaskGroup() as group:
            while not self.ended:
                job = self._draw_job()
                self.ids[named_id(job.seat, job.id)] = job.id
                group.create_task(self._run_job(job))
                await asyncio.sleep(self._random.expovariate(TASKS_PER_S))

    def last_job(self) -> Job:
        """A delayed task that nothing ends before its turn."""
        job = Job(self._seats[0], "t-last", "", delay_s=1.0, expires_s=None, cancel_in_s=None)
        self.ids[named_id(job.seat, job.id)] = job.id
        return job

    async def send_through(self, job: Job, host: Host) -> None:
        await self._call(lambda node: node.send(job), [host])

    def _draw_job(self) -> Job:
        """Draw a random task. Cancels and expiries often come just when the task is due."""
        random = self._random
        delay_s = random.choice((0.0, 0.0, 1.0, 5.0, 30.0))
        cancel_in_s = random.choice((0.0, 2.0, delay_s, delay_s + 0.01, delay_s + 3.0))
        return Job(
            seat=random.choice(self._seats),
            id=f"t-{len(self.ids) + 1}",
            conversation=random.choice(("", "shared")),
            delay_s=delay_s,
            expires_s=random.choice((1, 4, 20)) if random.random() < 0.35 else None,
            cancel_in_s=cancel_in_s if random.random() < 0.4 else None,
        )

    async def _run_job(self, job: Job) -> None:
        note = partial(self._fleet.history.add, seat=job.seat, msg=job.id)
        await self._call(lambda node: node.send(job))
        if job.cancel_in_s is not None:
            await asyncio.sleep(job.cancel_in_s)
            note("task_cancel")
            status = await self._call(lambda node: node.cancel(job))
            if not status.note:  # a note says why the task was not cancelled
                note("task_cancel", code="confirmed")
            self._note_status(status)
        await asyncio.sleep(job.delay_s + self._random.uniform(0.0, 20.0))
        self._note_status(await self._call(lambda node: node.status(job)))

    def _note_status(self, status: TaskStatus) -> None:
        if status.has_ended:
            self._fleet.history.add(
                "task_status", seat=status.handle, msg=status.id, code=status.outcome,
                key=status.answer or status.reason,
            )  # fmt: skip

    async def _call[T](
        self, call: Callable[[TaskApi], Awaitable[T]], hosts: Sequence[Host] = ()
    ) -> T:
        """Make a call on random nodes, of `hosts` if given, until one answers."""
        fleet = self._fleet
        while True:
            host = self._random.choice(hosts or fleet.hosts)
            if host.works:
                reply: asyncio.Future[T | None] = fleet.world.create_future()
                host.run(partial(self._serve, call, self._nodes[host.name], reply))
                await asyncio.wait([reply], timeout=CALL_S)
                if reply.done() and (value := reply.result()) is not None:
                    return value
            await asyncio.sleep(RETRY_S)

    async def _serve[T](
        self,
        call: Callable[[TaskApi], Awaitable[T]],
        node: TaskApi,
        reply: asyncio.Future[T | None],
    ) -> None:
        """Run a call in the node's process. The reply is None if the call failed."""
        value = None
        try:
            with suppress(CrewletError, BrokerError):
                value = await call(node)
        except Exception as error:
            self._fleet.fail("code", f"a call for a task raised {error!r}"[:500])
        self._fleet.world.call_soon(reply.set_result, value)
