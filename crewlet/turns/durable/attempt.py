"""Runs the steps and waits of one call of a handler, and stores their results.

A step that an earlier attempt has finished returns its stored value, and is not run again. If a
value cannot be stored, no further step begins, and the attempt ends with that failure even if the
handler has caught it.

A wait whose value is missing ends the attempt by raising `Waiting`, once no other step can go on.
`end` then suspends the task, and the handler is called again when the value has come.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext, suppress
from datetime import datetime
from functools import partial
from typing import Protocol

import msgspec

from actors.fleet.lease import Fenced
from crewlet.broker.queue.decode import event_of
from crewlet.errors import CrewletError, StepFailed, StoreUnavailable, TurnStopped
from crewlet.events import Event
from crewlet.events.ids import derived_id
from crewlet.turns.contract.outcomes import Unanswered, Unusable, errors_in, reason_of
from crewlet.turns.contract.step import HANDLER_TASK, BegunStep, Steps, Undo, current_step, step_key
from crewlet.turns.contract.turn import Defer, Misconfigured, Nak, Outcome, Suspend, Unavailable
from crewlet.turns.contract.waits import ConsultRefused, OpenWait, Waiting, WaitRequest, wait_run_id
from crewlet.turns.durable.journal import Journal, event_key
from crewlet.turns.durable.passed import PassedErrors
from crewlet.turns.durable.pausing import PauseTracker
from crewlet.turns.durable.races import NOT_ENDED, Races, is_racer
from crewlet.turns.durable.rows import TaskSteps
from crewlet.turns.durable.waits import Colleagues, Waits, ended_at, values_of
from crewlet.turns.pending import PendingTurn


class StepContext(Colleagues, Protocol):
    """The part of `NodeTurnContext` that steps use."""

    over: bool
    """The turn has ended."""

    async def catch_up(self) -> None:
        """Apply what people have decided about the turn, such as to stop it."""

    def checkpoint(self) -> None:
        """Raise TurnStopped if the turn was asked to stop."""

    def report(self, key: str, text: str) -> None:
        """Show people what the turn is doing. An empty `text` removes the report `key`."""


def is_interrupted(steps: TaskSteps, key: str) -> bool:
    """Whether a step with `undo=` has no value, and a call that neither returned nor raised."""
    return key not in steps.keys and steps.tries(key, "begun") > steps.tries(key, "failed")


class AttemptSteps(Steps):
    """The steps and waits of one call of a handler, kept in the store."""

    def __init__(self, journal: Journal, work: PendingTurn, context: StepContext) -> None:
        by_event = journal.tasks_by_event
        ids = {id: [task.id for task in tasks] for id, tasks in by_event.items()}
        super().__init__(journal.handle, {**ids})
        self.journal = journal
        self._events = [event_of(message) for message in work.shown]
        self._context = context
        self._errors = PassedErrors(journal)  # replays the errors that the handler has caught
        self._pausing = PauseTracker()  # decides when a wait ends the attempt
        self._races = Races(journal, self._errors, self._pausing)
        self._running: dict[str, float] = {}
        """The monotonic start of each running step, by its idempotency key."""
        self._rows: dict[str, TaskSteps] = {}  # the stored rows, by task id
        self._noted: set[str] = set()  # the idempotency keys of the calls with a row `begun-N`
        self._racers: dict[str, datetime | None] = {}
        """The steps that have begun in a race, by idempotency key, and when each has raised."""
        self._outer: dict[str, str] = {}
        """The step around each inner one whose outcome is not known yet, by idempotency keys."""
        self._open: dict[str, OpenWait] = {}  # the waits that lack their value, by name
        self._one_ended = asyncio.Event()
        self._has_run_a_step = False
        self._has_ended = False

    async def begin(self, name: str, event: str, undo: Undo | None = None) -> BegunStep:
        """Return the step's stored value if it has one, or else register the step as running.

        Raises the step's stored error, and raises if no step may begin any more.
        """
        task = self._claim(name, event)  # the task's id; a second use of the name raises
        with self._counted_as_active(task, name):
            steps, row_key = await self._load_and_replay_errors(task, name)
            key = step_key(self._handle, task, steps.since, name)
            if row_key in steps.keys:
                self._errors.finished(row_key)
                stored = await self.journal.read(steps, row_key, name)
                if is_racer():
                    await self._races.take_turn(row_key, stored.row.at)
                return BegunStep(task, name, key, stored.value)
            if is_racer():
                self._racers[key] = None
                if steps.keys:  # its repeat must not overtake a stored winner
                    await self._races.take_turn(row_key, NOT_ENDED)
            await self._races.go_ahead(steps, name)
            await self._check_may_begin(steps, name)
            # The error of a repeat does not show that the interrupted call had no effect.
            if undo is not None and not is_interrupted(steps, row_key):
                await self._note_call(steps, name, row_key)
                self._noted.add(key)
            if outer := current_step():
                self._outer[key] = outer.key
            return self._run(BegunStep(task, name, key), f"runs the step {name}")

    @contextmanager
    def _counted_as_active(self, task: str, name: str) -> Iterator[None]:
        """Count a step or a wait as active while its rows are read and written.

        Otherwise another wait could end the attempt, although this one can still go on.
        """
        self._pausing.enter()
        self._errors.enter()
        try:
            yield
        except asyncio.CancelledError as cancellation:
            if task in self._rows:
                self._errors.received(self._rows[task], name, cancellation)
            raise
        finally:
            self._errors.leave()
            self._pausing.leave()

    async def _load_and_replay_errors(self, task: str, name: str) -> tuple[TaskSteps, str]:
        """Return the task's stored rows, and the key of the row for the step or wait `name`.

        It first stores the errors that the handler has caught on its way here. It raises this
        step's own error, if an earlier attempt has stored one.
        """
        self.check_may_act()
        steps = self._rows[task] = await self.journal.of(task)
        row_key = steps.key_of(name)
        self._races.reach(row_key)
        await self._errors.go_past(row_key)
        error_key = f"{row_key}.raised-{steps.tries(row_key, 'forgotten')}"
        if error_key in steps.keys and is_racer():
            stored = await self.journal.read(steps, error_key, name)
            await self._races.take_turn(row_key, stored.row.at)
        await self._errors.raise_stored(steps, name, row_key)
        return steps, row_key

    async def _note_call(self, steps: TaskSteps, name: str, row_key: str) -> None:
        """Store that a step with `undo=` is called, so that a crash cannot hide its effect."""
        event = self._event_of(steps.task)
        await self.journal.keep_event(steps, event)
        key = f"{row_key}.begun-{steps.tries(row_key, 'begun')}"
        value = msgspec.json.encode(event.id)
        row = self.journal.row(steps, name, number=len(steps.keys))
        await self.journal.add(steps, key, row, value)
        try:
            self._context.checkpoint()  # a cancel may have been confirmed during these writes
        except TurnStopped:
            await self._note_failure(steps, name)
            raise

    async def _note_failure(self, steps: TaskSteps, name: str) -> None:
        """Store that the noted call has ended without a value, so that no undo repeats it."""
        row_key = steps.key_of(name)
        key = f"{row_key}.failed-{steps.tries(row_key, 'failed')}"
        with suppress(CrewletError, Fenced):  # the journal keeps the failure
            await self.journal.add(steps, key, self.journal.row(steps, name))

    def _event_of(self, task: str) -> Event:
        return next(one for one in self._events if task in self._tasks_by_event[one.id])

    def _run(self, step: BegunStep, report: str) -> BegunStep:
        self._has_run_a_step = True
        self._running[step.key] = self.journal.clock.monotonic()
        self._pausing.enter()
        self._context.report(step.key, report)
        return step

    async def begin_again(self, steps: TaskSteps, name: str) -> BegunStep:
        """Register an interrupted step as running, even if the handler has gone past it."""
        self._rows[steps.task] = steps
        await self._check_may_begin(None, name)
        key = step_key(self._handle, steps.task, steps.since, name)
        return self._run(BegunStep(steps.task, name, key), f"runs the step {name}")

    async def begin_undo(self, steps: TaskSteps, name: str) -> BegunStep:
        """Register the undo of the step `name` as running."""
        self._rows[steps.task] = steps
        await self._check_may_begin(None, name)
        key = derived_id(step_key(self._handle, steps.task, steps.since, name), "undo")
        return self._run(BegunStep(steps.task, name, key, is_undo=True), f"undoes the step {name}")

    async def finish(self, step: BegunStep, value: bytes) -> bytes:
        steps = self._rows[step.task]
        key = steps.key_of(step.name) + (".undone" if step.is_undo else "")
        try:
            if outage := self._outage_inside(step):
                raise outage
            async with self._ending(step) as at:
                row = self.journal.row(
                    steps,
                    step.name,
                    at,
                    duration_s=round(self.journal.clock.monotonic() - self._running[step.key], 6),
                    kind="undo" if step.is_undo else "step",
                    number=steps.count,
                )
                stored = await self.journal.add(steps, key, row, value)
                self._errors.finished(key)
                self._outer.pop(step.key, None)
            return stored.value
        finally:
            self._leave(step)

    async def abort(self, step: BegunStep, error: BaseException) -> None:
        try:
            # A call that was cancelled, or met an outage, may have had its effect. So it counts as
            # interrupted.
            if isinstance(error, Exception) and not (
                self.journal.note_outage(step.name, error) or self._outage_inside(step)
            ):
                self._outer.pop(step.key, None)
                async with self._ending(step) as at:
                    if at is not None:
                        self._racers[step.key] = at
                    if step.key in self._noted:
                        await self._note_failure(self._rows[step.task], step.name)
        finally:
            self._leave(step)

    def _outage_inside(self, step: BegunStep) -> StoreUnavailable | None:
        """Return the outage that has interrupted a step inside this one, and so this one too.

        Its function may have caught that. If its result were stored, no retry would reach the
        inner step, whose effect may have happened.
        """
        failure = self.journal.failure
        if isinstance(failure, StoreUnavailable) and step.key in self._outer.values():
            return failure
        return None

    def _ending(self, step: BegunStep) -> AbstractAsyncContextManager[datetime | None]:
        if step.key not in self._racers:
            return nullcontext()
        return self._races.ending(self._rows[step.task].key_of(step.name))

    async def fail(self, step: BegunStep, failure: StepFailed) -> None:
        self.journal.failure = failure
        self._leave(step)

    def raised(self, step: BegunStep, error: BaseException) -> None:
        if isinstance(error, Unanswered) and isinstance(error.outcome, Suspend):
            # The step's agent waits for a person. That is no failure, so no fallback may begin.
            self.note_request(step.key, error.outcome.run_id)
            self._pausing.begin()
        elif not step.is_undo and self.journal.failure is None:
            ended_at = self._racers.get(step.key)
            self._errors.received(self._rows[step.task], step.name, error, ended_at)

    async def wait(self, wanted: WaitRequest) -> Mapping[str, bytes]:
        task = self._claim_wait(wanted)
        with self._races.waiting(wanted.name):
            return await self._wait(task, wanted)

    async def _wait(self, task: str, wanted: WaitRequest) -> Mapping[str, bytes]:
        with self._counted_as_active(task, wanted.name):
            steps, row_key = await self._load_and_replay_errors(task, wanted.name)
            found = await self._values(steps, wanted)
            if not isinstance(found, OpenWait) and asyncio.current_task() is not HANDLER_TASK.get():
                await self._end_in_order(steps, wanted, len(found))
        if not isinstance(found, OpenWait):
            self._errors.finished(row_key)
            return found
        self._open[wanted.name] = found
        try:
            await self._pausing.wait()
        except asyncio.CancelledError as cancellation:
            if not self._pausing.is_suspending:  # it has lost a race, say to another wait
                del self._open[wanted.name]
                self._errors.received(steps, wanted.name, cancellation)
            raise

    async def _end_in_order(self, steps: TaskSteps, request: WaitRequest, count: int) -> None:
        await self._races.stay_behind(steps, request.name)
        if is_racer():
            at = await self.journal.retried(partial(ended_at, steps, request, count), request.name)
            if at is not None:
                await self._races.take_turn(steps.key_of(request.name), at)

    async def _values(
        self, steps: TaskSteps, request: WaitRequest
    ) -> Mapping[str, bytes] | OpenWait:
        asks = request.kind == "consult" and f"{steps.key_of(request.name)}.waits" not in steps.keys
        if asks or asyncio.current_task() is HANDLER_TASK.get():  # not for each racer's own start
            await self._races.go_ahead(steps, request.name)
        if asks:
            await self._check_may_begin(steps, request.name)
        return await values_of(self.journal, steps, request, self._context)

    def check_may_act(self) -> None:
        if self._pausing.is_suspending and current_step() is None:
            raise Waiting

    async def end(self, within_s: float, error: BaseException | None = None) -> Outcome | None:
        """End the attempt. Return an outcome that replaces the handler's, or None to keep that.

        It is replaced if the task waits, or if a step could not be read or stored. `error` is the
        one that has left the handler. Raises Fenced.

        It first waits up to `within_s` for running steps. If one step of a `gather` raises, the
        others go on, and the next attempt must not start them a second time.
        """
        self._pausing.close()
        if self._running:
            with suppress(TimeoutError):
                async with asyncio.timeout(within_s):
                    while self._running:
                        self._one_ended.clear()
                        await self._one_ended.wait()
        self._has_ended = True
        outcome = None
        with suppress(CrewletError, Fenced):  # the journal keeps the failure
            outcome = await self._outcome(error)
        await self.journal.fix_since()
        self.journal.close(waits=isinstance(outcome, Waits))
        return self.journal.outcome() or outcome

    async def _outcome(self, error: BaseException | None) -> Outcome | None:
        if self.journal.failure is not None:
            return None
        if self._pausing.is_suspending and self._requests:
            # The answer resumes the task in any case. A run for its waits would resume it again.
            return Suspend(next(iter(self._requests.values())))
        if self._pausing.is_suspending and self._open:
            (event,) = self._events
            (steps,) = self._rows.values()
            await self.journal.keep_event(steps, event)
            waits, key = tuple(self._open.values()), event_key(steps, event.id)
            return Waits(wait_run_id(event.id), holds_seat=False, waits=waits, event_key=key)
        if error is None:
            return None
        if refusal := next((one for one in errors_in(error) if type(one) is ConsultRefused), None):
            return Unusable(reason_of(str(refusal)))
        return await self._errors.left_with(error)

    def explained(self, outcome: Outcome) -> Outcome:
        """Name the step in a failure that may only follow from its stored error.

        A handler that returns `Unavailable` for that error would hold its seat for ever, and the
        reason would blame a service that no attempt has called.
        """
        if self._has_run_a_step or not self._errors.replayed:
            return outcome
        if not isinstance(outcome, Nak | Defer | Unavailable | Misconfigured):
            return outcome
        reason = (
            f"the step {self._errors.replayed[-1]!r} does not run again, because the handler went "
            f"on after its error (retry inside the step's function): {outcome.reason}"
        )
        return msgspec.structs.replace(outcome, reason=reason_of(reason))

    def close(self) -> None:
        """Free what the attempt holds. It may be called in place of `end`, or after it."""
        self._has_ended = True
        self._pausing.close()
        self.journal.close(waits=False)

    async def _check_may_begin(self, steps: TaskSteps | None, name: str) -> None:
        await self._context.catch_up()
        if self._has_ended or self._context.over:
            raise RuntimeError(f"the step {name!r} comes too late: its turn has ended")
        self.journal.check(name, 0 if steps is None else steps.count + len(self._running))
        self._context.checkpoint()

    def _leave(self, step: BegunStep) -> None:
        del self._running[step.key]
        self._pausing.leave()
        self._one_ended.set()
        # After the turn's end, the report could reach a resumed turn, which has the same id.
        if not self._context.over:
            self._context.report(step.key, "")
