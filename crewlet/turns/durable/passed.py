"""Stores the step errors that a handler has gone past, so that each attempt takes the same branch.

Say the step "card" raises, and the handler catches that and finishes the step "invoice". If "card"
ran again after a wait, it might succeed, and the customer would be billed twice. So the error is
stored before "invoice" begins, and each later attempt gets it.

A step that its caller has cancelled, as `asyncio.timeout` does, is stored in the same way. In later
attempts it does not run, and waits until it is cancelled again.

An error moves through three states:

1. `received`: the handler's code has got it. It is only in memory, so a retry runs the step again.
2. `go_past`: the handler begins another step instead of failing. The error is stored, and
   `raise_stored` raises it in later attempts.
3. `left_with`: the handler fails with that error after all. It is marked as forgotten, so that a
   retry runs the step again.

Steps may run concurrently in subtasks, the asyncio tasks of a `gather` or a `TaskGroup`. A step
that begins in a sibling does not always show that the error was caught; `_goes_past` decides.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct

from actors.fleet.lease import Fenced
from actors.ports import BrokerError
from crewlet.errors import CrewletError, StepFailed
from crewlet.turns.contract.outcomes import errors_in, raised, reason_of
from crewlet.turns.contract.step import HANDLER_TASK
from crewlet.turns.contract.turn import Nak
from crewlet.turns.durable.errors import StoredError, rebuilt, stored_error, with_causes
from crewlet.turns.durable.journal import Journal, StepDamaged
from crewlet.turns.durable.rows import TaskSteps
from crewlet.turns.durable.subtasks import YIELDS_TO_FIRST_STEP, Subtask, ancestors, is_cancelling

YIELDS_TO_CANCEL: Final = 6
"""After so many `sleep(0)`, a cancelled step has ended, unless its function cleans up."""


class _Raised(Struct, frozen=True, omit_defaults=True):
    """The value of a row `raised-N`. Without an `error`, the step was cancelled.

    `cancelled` names the steps that were cancelled at the same time, as by a `TaskGroup`.
    """

    error: StoredError | None = None
    cancelled: tuple[str, ...] = ()


@dataclass(eq=False)
class _Received:
    """An error that the `subtask` has got in this attempt, from the step `name`.

    - `stored` is set once the error has its row.
    - `ended_at` is set for a racer, whose row must have the time of the error itself.
    - `later` has the keys of the steps and waits that the handler has begun since.
    - `siblings` has the other asyncio tasks of that moment, except those that awaited the subtask.
    """

    steps: TaskSteps
    name: str
    error: BaseException
    subtask: Subtask | None
    stored: _Raised | None = None
    ended_at: datetime | None = None
    later: set[str] = field(default_factory=set)
    siblings: set[Subtask] = field(init=False)

    def __post_init__(self) -> None:
        above = ancestors(self.subtask) if self.subtask else set()
        is_subtask = HANDLER_TASK.get() in above
        self.siblings = asyncio.all_tasks() - above - {self.subtask} if is_subtask else set()

    @property
    def is_cancellation(self) -> bool:
        return isinstance(self.error, asyncio.CancelledError)


class PassedErrors:
    """The errors of one attempt. Methods raise the failures of the `journal`."""

    def __init__(self, journal: Journal) -> None:
        self.replayed: list[str] = []
        """The names of the steps whose stored errors this attempt has got."""
        self._journal = journal
        self._received: list[_Received] = []
        self._finished: set[str] = set()
        self._storing = asyncio.Lock()
        self._reading_rows = 0
        self._none_reads_rows = asyncio.Event()
        self._subtasks: dict[Subtask, set[Subtask]] = {}  # the running ones, with their ancestors
        self._cancelled_by_other_error: set[Subtask] = set()
        """Subtasks that a group has cancelled for an error that was not `received` from a step.

        Such an error is not stored, so a later attempt may not get it, and may not cancel them.
        """

    def enter(self) -> None:
        """Count a step or a wait whose rows are being read."""
        self._reading_rows += 1
        self._none_reads_rows.clear()

    def leave(self) -> None:
        self._reading_rows -= 1
        if not self._reading_rows:
            self._none_reads_rows.set()

    @contextmanager
    def not_reading(self) -> Iterator[None]:
        """Leave out a counted step or wait while it waits for the others."""
        self.leave()
        try:
            yield
        finally:
            self.enter()

    def received(
        self, steps: TaskSteps, name: str, error: BaseException, ended_at: datetime | None = None
    ) -> None:
        """Note that the calling subtask gets this error from the step `name`."""
        is_of_users_code = all(
            isinstance(one, Exception) and not isinstance(one, CrewletError | BrokerError | Fenced)
            for one in errors_in(error)
        )
        is_new = all(one.error is not error or one.name != name for one in self._received)
        subtask = asyncio.current_task()
        is_cancellation = isinstance(error, asyncio.CancelledError)
        with_ancestors = {subtask, *self._subtasks.get(subtask, ())} if subtask else set()
        if is_cancellation and self._cancelled_by_other_error & with_ancestors:
            return  # once stored, the step would wait for a cancellation that never comes
        if is_new and (is_of_users_code or is_cancellation):
            self._received.append(_Received(steps, name, error, subtask, ended_at=ended_at))

    def _watch(self, subtask: Subtask | None) -> None:
        """Have `_on_subtask_ended` called for this subtask and its ancestors below the handler."""
        if subtask is None or subtask is HANDLER_TASK.get() or subtask in self._subtasks:
            return
        above = ancestors(subtask)
        if HANDLER_TASK.get() not in above:
            return
        for one in {subtask, *above} - self._subtasks.keys():
            if HANDLER_TASK.get() in (own := ancestors(one)):
                self._subtasks[one] = own
                one.add_done_callback(self._on_subtask_ended)

    def _on_subtask_ended(self, subtask: Subtask) -> None:
        """This runs just after the subtask's group has cancelled the others, if it does."""
        above = self._subtasks.pop(subtask)
        if subtask.cancelled() or (error := getattr(subtask, "_exception", None)) is None:
            return
        if _causes(error).isdisjoint(id(one.error) for one in self._received):
            self._cancelled_by_other_error |= {
                one for one in self._subtasks if is_cancelling(one)
            } - above

    def finished(self, key: str) -> None:
        """Note that the step or wait with this key has its value."""
        if self._received:
            self._finished.add(key)

    async def go_past(self, key: str) -> None:
        """Store the errors that the calling subtask goes past when it begins the step `key`."""
        subtask = asyncio.current_task()
        self._watch(subtask)
        await self._let_cancellations_arrive(subtask)
        passed = [one for one in self._received if self._goes_past(subtask, one)]
        for one in passed:
            one.later.add(key)
        if any(one.stored is None for one in passed):
            async with self._storing:
                await self._store([one for one in passed if one.stored is None])

    async def _let_cancellations_arrive(self, subtask: Subtask | None) -> None:
        """After `loser.cancel()`, the winner's step may begin before the loser has noticed."""
        for _ in range(YIELDS_TO_CANCEL):
            if not any(is_cancelling(one) for one in self._subtasks if one is not subtask):
                return
            await asyncio.sleep(0)

    def _goes_past(self, subtask: Subtask | None, one: _Received) -> bool:
        """Whether a step that begins in `subtask` shows that the handler has caught this error.

        That is usually so, with three exceptions. After an error, the siblings in a `gather` go on
        while the error is still on its way to their parent. After a cancellation, a `finally` block
        may begin a step while its group or the whole turn is being cancelled. And a task in the
        background may have failed before the handler awaits it.
        """
        if _is_unretrieved(one):
            return False
        root = HANDLER_TASK.get()
        is_sibling = subtask is not None and not one.siblings.isdisjoint(
            {subtask, *ancestors(subtask)}
        )
        if one.is_cancellation:
            # A group may have cancelled the step for an error that is then never stored.
            unwinding = (subtask, root, one.subtask if is_sibling else None)
            return not any(task and is_cancelling(task) for task in unwinding)
        return not (
            is_sibling and one.subtask is not None and _has_ended_with(one.subtask, one.error)
        )

    async def _store(self, passed: list[_Received]) -> None:
        cancelled = tuple(one.name for one in passed if one.is_cancellation)
        for one in passed:
            value = _Raised(None if one.is_cancellation else stored_error(one.error), cancelled)
            key = one.steps.key_of(one.name)
            key = f"{key}.raised-{one.steps.tries(key, 'forgotten')}"
            row = self._journal.row(one.steps, one.name, one.ended_at, kind="error")
            await self._journal.add(one.steps, key, row, msgspec.json.encode(value))
            one.stored = value

    async def raise_stored(self, steps: TaskSteps, name: str, key: str) -> None:
        """Raise the error that an earlier attempt has gone past at this step, if there is one."""
        if f"{key}.raised-0" not in steps.keys or not (
            row := await self._current(steps, name, key)
        ):
            return
        value = (await self._journal.read(steps, row, name)).value
        stored = msgspec.json.decode(value, type=_Raised)
        self.leave()  # this step waits below, and `let_others_replay` must not wait for it
        try:
            if stored.error is None:
                await asyncio.get_running_loop().create_future()  # until it is cancelled again
            else:
                await self.let_others_replay()
                self.replayed.append(name)
                raise self._rebuilt(name, stored.error)
        except StepFailed:
            raise
        except BaseException as error:
            self._received.append(_Received(steps, name, error, asyncio.current_task(), stored))
            raise
        finally:
            self.enter()

    async def let_others_replay(self) -> None:
        """Wait until the other subtasks have their stored values, which the error may cancel."""
        while True:
            await self._none_reads_rows.wait()
            for _ in range(YIELDS_TO_FIRST_STEP):
                await asyncio.sleep(0)
            if not self._reading_rows:
                return

    def _rebuilt(self, name: str, stored: StoredError) -> BaseException:
        try:
            return rebuilt(stored)
        except LookupError as missing:
            self._journal.failure = StepDamaged(
                f"the step {name!r} has raised an error that the handler went past, but {missing}: "
                "restore that class, and retry the task"
            )
            return self._journal.failure

    async def _current(self, steps: TaskSteps, name: str, key: str) -> str:
        """Return the key of the step's error that still counts, or ''."""
        count = steps.tries(key, "forgotten")
        if f"{key}.raised-{count}" in steps.keys:
            return f"{key}.raised-{count}"
        # The error is forgotten. If only a person may retry, `left_with` has stored the delivery's
        # id with that. The same delivery comes again if the node died before it made the dead
        # letter, and must then fail in the same way.
        last = await self._journal.read(steps, f"{key}.forgotten-{count - 1}", name)
        is_same_delivery = last.value == msgspec.json.encode(self._journal.delivery)
        return f"{key}.raised-{count - 1}" if is_same_delivery else ""

    async def left_with(self, error: BaseException) -> Nak | None:
        """Forget the stored errors that have left the handler as `error`, or as its cause.

        If a later step has finished, a retry by the node could take the other branch as well. So
        return a failure that only a person retries.
        """
        causes = _causes(error)
        left = [one for one in self._received if one.stored and id(one.error) in causes]
        final = next((one for one in left if one.later & self._finished), None)
        delivery = msgspec.json.encode(self._journal.delivery) if final else b""
        for one in left:
            assert one.stored is not None
            for name in dict.fromkeys(
                (*one.stored.cancelled, *self._cancelled_after(one), one.name)
            ):
                key = one.steps.key_of(name)
                count = one.steps.tries(key, "forgotten")
                if f"{key}.raised-{count}" in one.steps.keys:
                    row = self._journal.row(one.steps, name)
                    await self._journal.add(one.steps, f"{key}.forgotten-{count}", row, delivery)
        if final is None:
            return None
        reason = (
            f"the step {final.name!r} raised, and a later step had finished when that error left "
            f"the handler; a retry of the task runs {final.name!r} again (to need none, retry "
            f"inside the step's function): {raised(error).reason}"
        )
        return Nak(reason_of(reason), retry=False)

    def _cancelled_after(self, error: _Received) -> list[str]:
        """Return the steps whose subtasks were cancelled after this error, as by its group."""
        later = self._received[self._received.index(error) + 1 :]
        cancelled = (one for one in later if one.is_cancellation and one.steps is error.steps)
        return [one.name for one in cancelled if one.subtask and one.subtask.cancelled()]


def _is_unretrieved(one: _Received) -> bool:
    """Whether the error has ended an asyncio task whose result no code has read yet."""
    if one.subtask is None or not _has_ended_with(one.subtask, one.error):
        return False
    return bool(getattr(one.subtask, "_log_traceback", False))  # reading the result clears it


def _has_ended_with(subtask: Subtask, error: BaseException) -> bool:
    # `exception()` would mark the error as retrieved, and asyncio would never log it.
    return subtask.done() and getattr(subtask, "_exception", None) is error


def _causes(error: BaseException) -> set[int]:
    return {id(one) for one in with_causes(error)}
