"""Reads and stores the results of `turn.step` in one attempt, and keeps the first failure.

A handler may catch the error of a failed write and answer as if a step had not happened. So the
failure is kept here: no further step begins, and it replaces the handler's outcome.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from actors.fleet.lease import Fenced, SeatLease
from actors.ports import BrokerError, Clock, Unavailable
from actors.retry import retry_until_answered
from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.queue.decode import event_of, root_of_message
from crewlet.errors import CrewletError, PublishUnknown, StepFailed, StorageFull, StoreUnavailable
from crewlet.events import Event, encode
from crewlet.events.bodies.tasks import tasks_of
from crewlet.events.ids import is_named
from crewlet.turns.contract.outcomes import Interrupted, Unusable, reason_of
from crewlet.turns.contract.turn import Nak, Outcome
from crewlet.turns.durable.cache import StepCache
from crewlet.turns.durable.errors import with_causes
from crewlet.turns.durable.rows import MAX_STEPS, StepRow, StoredStep, TaskSteps, read_steps
from crewlet.turns.pending import PendingTurn

MAX_STORE_TRIES: Final = 30
"""How often a read or a write of steps is tried while the store is unavailable."""
STORE_RETRY_S: Final = 1.0
"""The pause between two tries to store a value. If none succeeds, a retry repeats the step."""

_OUTAGES: Final = (StoreUnavailable, PublishUnknown, StorageFull, BrokerError)
_UNANSWERED: Final = (StoreUnavailable, PublishUnknown, Unavailable)


class StepDamaged(StepFailed):
    """A stored row of the task cannot be read. The task becomes a dead letter at once."""


class StepUnanswered(StoreUnavailable):
    """An outage has ended a step's function. That uses an attempt, because it may not pass."""


class StepStore(Struct, frozen=True):
    """Where a node keeps steps."""

    store: Store
    cache: StepCache


def event_key(steps: TaskSteps, event_id: str) -> str:
    return f"{steps.key_of(event_id)}.event"


class Journal:
    """One attempt's access to its tasks' rows. Methods raise the `failure` that they set.

    `delivery` is the broker's id of the turn's first message. A dead letter's retry has another.
    """

    def __init__(self, where: StepStore, clock: Clock, work: PendingTurn, turn_id: str) -> None:
        self.clock = clock
        self.handle = work.seat.handle
        self.delivery = work.messages[0].delivery.message_id
        self.message_id = work.messages[0].id
        self.tasks_by_event = {one.id: tasks_of(event_of(one)) for one in work.shown}
        self.failure: Fenced | StoreUnavailable | StepFailed | None = None
        self._step_store = where
        self._turn_id = turn_id
        self._root = root_of_message(self.handle, work.messages[0])
        self._lease = work.partition.lease
        self._fence = work.partition.fence
        self._tasks = {one.id: one for tasks in self.tasks_by_event.values() for one in tasks}
        self._steps_by_task: dict[str, TaskSteps | None] = {}  # read at a task's first step
        self._reading = asyncio.Lock()
        self._writing_event = asyncio.Lock()
        self._is_closed = False

    async def of(self, task: str) -> TaskSteps:
        """Return the rows of the task with this event id."""
        if (steps := self._steps_by_task.get(task)) is not None:
            return steps
        async with self._reading:
            ref = self._tasks[task]
            if task not in self._steps_by_task and not self._is_closed:
                self._steps_by_task[task] = self._step_store.cache.take(
                    self.handle, ref, self._fence
                )
            steps = self._steps_by_task.get(task) or await self.retried(
                lambda: read_steps(self._step_store.store, self.handle, ref, self._fence)
            )
            self._steps_by_task[task] = steps
            return steps

    def row(
        self, steps: TaskSteps, name: str, at: datetime | None = None, **fields: Any
    ) -> StepRow:
        at = at or self.clock.now()
        return StepRow(steps.task, at, name, self._turn_id, root=self._root, **fields)

    async def read(self, steps: TaskSteps, key: str, name: str) -> StoredStep:
        """Return a listed row of the step `name`."""
        return steps.known(key) or await self.retried(lambda: steps.read(key), name)

    async def add(self, steps: TaskSteps, key: str, row: StepRow, value: bytes = b"") -> StoredStep:
        """Store a row. This also works after the turn, as long as this node has the seat."""
        new = StoredStep(row, value)
        return await self.retried(lambda: steps.add(key, new, self._fence), row.name)

    async def keep_event(self, steps: TaskSteps, event: Event) -> None:
        """Store one of the turn's events, so that a later turn can call the handler with it."""
        key = event_key(steps, event.id)
        async with self._writing_event:
            if key not in steps.keys:
                await self.add(steps, key, self.row(steps, ""), encode(event))

    async def retried[T](self, call: Callable[[], Awaitable[T]], name: str = "") -> T:
        """Make a call for the step `name`, up to MAX_STORE_TRIES times."""

        async def once() -> T:
            try:
                return await call()
            except UnreadableRow as error:
                what = f"the step {name!r}" if name else "the task"
                raise StepDamaged(f"{what} cannot go on, and is not repeated: {error}") from None

        try:
            return await retry_until_answered(
                once, _OUTAGES, tries=MAX_STORE_TRIES, pause_s=STORE_RETRY_S
            )
        except (Fenced, StoreUnavailable, StepDamaged) as error:
            self.failure = self.failure or error
            raise
        except _OUTAGES as error:
            self.failure = self.failure or StoreUnavailable(str(error))
            raise self.failure from error

    def note_outage(self, name: str, error: BaseException) -> bool:
        """If an outage has ended a step's function, keep it as the failure and return True.

        The step may have had its effect, and the next attempt runs it again. So no fallback may
        begin.
        """
        causes = with_causes(error)
        # An error with an `id` is from the handler's own `Client`, and about some other node.
        of_clients = (one for one in causes if isinstance(one, CrewletError) and one.id)
        foreign = {id(cause) for one in of_clients for cause in with_causes(one)}
        own = (one for one in causes if id(one) not in foreign)
        outage = next((one for one in own if isinstance(one, _UNANSWERED)), None)
        if outage is not None:
            text = f"the step {name!r} was interrupted: {outage}"
            self.failure = self.failure or StepUnanswered(text)
        return outage is not None

    def check(self, name: str, count: int) -> None:
        """Raise if the step `name` may not begin, after `count` others of its task."""
        if count >= MAX_STEPS:
            self.failure = StepFailed(
                f"the step {name!r} is beyond the {MAX_STEPS:,} that a task may have: "
                "split the work into several tasks"
            )
        lease = self._lease
        if isinstance(lease, SeatLease) and not lease.may_settle(self.clock.monotonic()):
            self.failure = self.failure or StoreUnavailable("this node has lost the seat's lease")
        if self.failure is not None:
            raise self.failure

    async def fix_since(self) -> None:
        """Give a second copy of a task the same idempotency keys, although no step has finished.

        A task whose sender has chosen its id can arrive twice. Each task that has no row yet gets
        one here, so that a second copy takes its `since` from that row.
        """
        for task, steps in list(self._steps_by_task.items()):
            if steps and is_named(task) and not steps.keys and self.failure is None:
                with suppress(StoreUnavailable):  # too rare a need to fail the attempt for
                    await steps.mark_begun(self.clock.now(), self._fence)

    def outcome(self) -> Outcome | None:
        """Return the outcome that the `failure` requires, if there is one. Raises Fenced."""
        match self.failure:
            case None:
                return None
            case StepDamaged():
                return Nak(reason_of(str(self.failure)), retry=False)
            case StepFailed():
                return Unusable(reason_of(str(self.failure)))
            case StepUnanswered():
                return Nak(reason_of(str(self.failure)))
            case StoreUnavailable():
                return Interrupted(
                    reason_of(f"its steps are unavailable: {self.failure}"), STORE_RETRY_S
                )
            case Fenced():
                raise self.failure

    def close(self, *, waits: bool) -> None:
        """End the attempt's use of the rows. If its task `waits`, they stay in memory."""
        if not self._is_closed:
            self._is_closed = True
            for task, steps in self._steps_by_task.items():
                kept = steps if waits and self.failure is None else None
                self._step_store.cache.give_back(self.handle, task, self._fence, kept)
