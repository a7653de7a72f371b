"""Runs the `turn.step` calls of one attempt at a turn, and stores their results.

A step that an earlier attempt has finished returns its stored value, and is not run again. If a
value cannot be stored, no further step begins, and the attempt ends with that failure even if the
handler has caught it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Protocol

from actors.fleet.lease import Fenced, SeatLease
from actors.ports import Clock
from actors.retry import retry_until_answered
from crewlet.broker.coordination.store import Store
from crewlet.broker.queue.decode import event_of
from crewlet.errors import StepFailed, StoreUnavailable
from crewlet.events.bodies.tasks import tasks_of
from crewlet.events.ids import is_named
from crewlet.turns.contract.outcomes import Interrupted, Unusable, reason_of
from crewlet.turns.contract.step import Begun, Steps, step_key
from crewlet.turns.contract.turn import Outcome
from crewlet.turns.durable.rows import MAX_STEPS, StepRow, TaskSteps, read_steps
from crewlet.turns.pending import PendingTurn

TRIES: Final = 30
"""How often a read or a write of steps is tried while the store is unavailable."""
AGAIN_S: Final = 1.0
"""The pause between two tries to store a value. If none succeeds, a retry repeats the step."""


class StepContext(Protocol):
    """The part of `NodeTurnContext` that steps use."""

    over: bool
    """The turn has ended."""

    async def catch_up(self) -> None:
        """Apply what people have decided about the turn, such as to stop it."""

    def checkpoint(self) -> None:
        """Raise TurnStopped if the turn was asked to stop."""

    def report(self, key: str, text: str) -> None:
        """Show people what the turn is doing. An empty `text` removes the report `key`."""


class AttemptSteps(Steps):
    """The steps of one call of a handler, kept in the store."""

    def __init__(
        self, store: Store, clock: Clock, work: PendingTurn, turn_id: str, context: StepContext
    ) -> None:
        by_event = {message.id: tasks_of(event_of(message)) for message in work.messages}
        task_ids_by_event = {id: [task.id for task in tasks] for id, tasks in by_event.items()}
        super().__init__(work.seat.handle, {**task_ids_by_event})
        self._store = store
        self._clock = clock
        self._turn_id = turn_id
        self._context = context
        self._right = work.partition.right
        self._fence = work.partition.fence
        self._tasks = {task.id: task for tasks in by_event.values() for task in tasks}
        self._stored: dict[str, TaskSteps] = {}  # by task id, read at the task's first step
        self._reading = asyncio.Lock()
        self._running: dict[str, float] = {}
        """The monotonic start of each running step, by its key."""
        self._one_ended = asyncio.Event()
        self._failure: Fenced | StoreUnavailable | StepFailed | None = None
        self._has_ended = False

    async def begin(self, name: str, event: str) -> Begun:
        """Return the step's stored value if it has one, or else register the step as running.

        Raises if no step may begin any more, such as after a failure to store another.
        """
        task = self._claim(name, event)  # the task's id; a second use of the name raises
        stored = self._stored.get(task) or await self._read(task)
        key = step_key(self._handle, task, stored.since, name)
        if stored.has(name):
            return Begun(task, name, key, await self._retried(lambda: stored.value_of(name)))
        if stored.count + len(self._running) >= MAX_STEPS:
            self._failure = StepFailed(
                f"the step {name!r} is beyond the {MAX_STEPS:,} that a task may have: "
                "split the work into several tasks"
            )
        await self._context.catch_up()
        self._check_may_begin(name)
        self._running[key] = self._clock.monotonic()
        self._context.report(key, f"runs the step {name}")
        return Begun(task, name, key)

    async def finish(self, step: Begun, value: bytes) -> bytes:
        """Store the step's value, and return the value that is stored.

        This also works after the turn has ended, as long as this node has the seat.
        """
        row = StepRow(
            task=step.task,
            at=self._clock.now(),
            name=step.name,
            turn_id=self._turn_id,
            duration_s=round(self._clock.monotonic() - self._running[step.key], 6),
        )
        try:
            return await self._retried(lambda: self._stored[step.task].add(row, value, self._fence))
        finally:
            self._leave(step)

    async def abort(self, step: Begun, failure: StepFailed | None = None) -> None:
        self._failure = failure or self._failure
        self._leave(step)

    async def end(self, within_s: float) -> Outcome | None:
        """End the attempt. Return an outcome that replaces the handler's, or None to keep that.

        It is replaced if a step could not be read or stored. The handler may have caught that
        error, and answered as if the step's effect had not happened. Raises Fenced.

        It first waits up to `within_s` for running steps. If one step of a `gather` raises, the
        others go on, and the next attempt must not start them a second time.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                while self._running:
                    self._one_ended.clear()
                    await self._one_ended.wait()
        self._has_ended = True
        for task, stored in self._stored.items():
            # A task whose sender has chosen its id can arrive twice. The row `begun` gives the
            # second copy the same idempotency keys, although no step has finished (rows.py).
            if is_named(task) and not stored.has_rows and self._failure is None:
                with suppress(StoreUnavailable):  # too rare a need to fail the attempt for
                    await stored.mark_begun(self._clock.now(), self._fence)
        match self._failure:
            case None:
                return None
            case StepFailed():
                return Unusable(reason_of(str(self._failure)))
            case StoreUnavailable():
                return Interrupted(
                    reason_of(f"its steps are unavailable: {self._failure}"), AGAIN_S
                )
            case Fenced():
                raise self._failure

    def _check_may_begin(self, name: str) -> None:
        if self._has_ended or self._context.over:
            raise RuntimeError(f"the step {name!r} comes too late: its turn has ended")
        right = self._right  # what entitles this node to run the seat
        if isinstance(right, SeatLease) and not right.may_settle(self._clock.monotonic()):
            self._failure = self._failure or StoreUnavailable("this node has lost the seat's lease")
        if self._failure is not None:
            raise self._failure
        self._context.checkpoint()

    def _leave(self, step: Begun) -> None:
        del self._running[step.key]
        self._one_ended.set()
        # After the turn's end, the report could reach a resumed turn, which has the same id.
        if not self._context.over:
            self._context.report(step.key, "")

    async def _read(self, task: str) -> TaskSteps:
        async with self._reading:
            if task not in self._stored:
                self._stored[task] = await self._retried(
                    lambda: read_steps(self._store, self._handle, self._tasks[task], self._fence)
                )
        return self._stored[task]

    async def _retried[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Call the store up to TRIES times. A failure is raised, and also kept for `end`."""
        try:
            return await retry_until_answered(call, StoreUnavailable, tries=TRIES, pause_s=AGAIN_S)
        except (Fenced, StoreUnavailable) as error:
            self._failure = self._failure or error
            raise
