"""Undoes the steps of a cancelled task, in its last turn.

Only the handler has the `undo=` functions. So it is called again, and gets its stored steps as in
any attempt, until it has passed each of those functions. No new step begins.

A step with `undo=` that was interrupted, by a crash, a timeout or its `TaskGroup`, may have had its
effect. It runs again with the same key, which gives its value, and is then undone too. That call
comes after the handler's, whose own timeout or group would interrupt it again. If it raises,
the first call's effect is still unknown, so the turn fails as it does for an undo that raises.

A step with `undo=` stores up to three rows that matter here: `KEY.begun-0` before its first call,
`KEY` with its value, and `KEY.undone` after its undo.
"""

import asyncio
import inspect
from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from crewlet.errors import TurnStopped
from crewlet.turns.contract.outcomes import blocked_by, nak, raised
from crewlet.turns.contract.step import BegunStep, StepCall, Undo, decoded
from crewlet.turns.contract.turn import Outcome
from crewlet.turns.contract.waits import OpenWait, WaitRequest
from crewlet.turns.durable.attempt import AttemptSteps, StepContext, is_interrupted
from crewlet.turns.durable.journal import Journal, StepUnanswered
from crewlet.turns.durable.rows import StepRow, TaskSteps
from crewlet.turns.durable.waits import values_of
from crewlet.turns.pending import PendingTurn


def to_undo(steps: TaskSteps) -> list[str]:
    """Return the keys of the steps with `undo=` that may have had an effect and are not undone."""
    begun = (key.removesuffix(".begun-0") for key in steps.keys if key.endswith(".begun-0"))
    effective = (key for key in begun if key in steps.keys or is_interrupted(steps, key))
    return sorted(key for key in effective if f"{key}.undone" not in steps.keys)


async def events_to_replay(steps: TaskSteps) -> list[str]:
    """Return the ids of the events whose turns have steps to undo. Raises StoreUnavailable."""
    calls = [await steps.read(f"{key}.begun-0") for key in to_undo(steps)]
    calls.sort(key=lambda call: call.row.at)
    return list(dict.fromkeys(msgspec.json.decode(call.value, type=str) for call in calls))


class Replay(AttemptSteps):
    """The steps of a call that only collects the `undo=` functions into `found`, by step key."""

    def __init__(
        self, journal: Journal, work: PendingTurn, context: StepContext, found: dict[str, Undo]
    ) -> None:
        super().__init__(journal, work, context)
        self._found = found
        self._not_found: set[str] | None = None  # the keys of the steps whose undo is lacking

    @property
    def lacks_undos(self) -> bool:
        """Whether the handler has not come to each `undo=` that is needed."""
        return self._not_found is None or bool(self._not_found)

    async def begin(self, name: str, event: str, undo: Undo | None = None) -> BegunStep:
        with self._pausing.busy():
            steps = await self.journal.of(self._task_of(name, event))
        key = steps.key_of(name)
        if undo is not None:
            self._found[key] = undo
        self._end_if_all_found(steps)
        if key not in steps.keys:
            with self._counted_as_active(steps.task, name):
                await self._load_and_replay_errors(steps.task, name)  # raises the step's error
            await self._pausing.wait()
        return await super().begin(name, event, undo)

    def _end_if_all_found(self, steps: TaskSteps) -> None:
        """End the attempt early, because the rest of the handler may call a tool outside a step."""
        if self._not_found is None:
            self._not_found = set(to_undo(steps))
        self._not_found -= self._found.keys()
        if not self._not_found:
            self._pausing.begin()

    async def _values(
        self, steps: TaskSteps, request: WaitRequest
    ) -> Mapping[str, bytes] | OpenWait:
        return await values_of(self.journal, steps, request, None)

    async def _outcome(self, error: BaseException | None) -> Outcome | None:
        return None


async def undo_all(
    attempt: AttemptSteps, task: str, found: Mapping[str, Undo], within_s: float, *, is_last: bool
) -> Outcome | None:
    """Call the undo of each step, the latest first. Return None, or why the turn must be retried.

    Interrupted steps run again first, in the order in which they began. If one fails, nothing is
    undone, unless the attempt `is_last`: then the other steps are still undone.
    Raises TurnStopped, and the failures of the attempt's journal.
    """
    journal = attempt.journal
    steps = await journal.of(task)
    begun = {key: (await journal.read(steps, f"{key}.begun-0", "")).row for key in to_undo(steps)}
    names = {key: row.name for key, row in begun.items()}
    if lost := [name for key, name in names.items() if key not in found]:
        return nak(f"cannot undo the step {lost[0]!r}: the handler did not come to its `undo=`")
    deadline = asyncio.get_running_loop().time() + within_s
    # A repeat that hangs in the last attempt must leave time to undo the other steps.
    repeats_end = deadline - within_s / 2 if is_last else deadline
    first_failure = None
    for key in _in_order({key: row for key, row in begun.items() if key not in steps.keys}):
        failure = await _run_again(attempt, steps, names[key], found[key], repeats_end)
        if failure and not is_last:
            return failure
        first_failure = first_failure or failure
        if isinstance(journal.failure, StepUnanswered):  # it would stop the other steps' undos
            journal.failure = None
    finished = {
        key: await journal.read(steps, key, names[key]) for key in names.keys() & steps.keys
    }
    for key in reversed(_in_order({key: one.row for key, one in finished.items()})):
        name = names[key]
        step = await attempt.begin_undo(steps, name)
        call = partial(_call_undo, found[key], name, finished[key].value)
        try:
            async with asyncio.timeout_at(deadline):
                await StepCall(attempt, step, call, None).result()
        except TurnStopped:
            raise
        except (Exception, SystemExit) as error:
            failure = nak(f"the undo of the step {name!r} failed: {raised(error).reason}")
            return blocked_by(error) or failure
    return first_failure


def _in_order(rows: Mapping[str, StepRow]) -> list[str]:
    """Return the keys, the earliest row first. Times only break ties, because clocks may differ."""
    return sorted(rows, key=lambda key: (rows[key].number, rows[key].at, key))


async def _run_again(
    attempt: AttemptSteps, steps: TaskSteps, name: str, undo: Undo, deadline: float
) -> Outcome | None:
    """Run an interrupted step to its end. Return the failure if it still has no value."""
    step = await attempt.begin_again(steps, name)
    call = partial(_call, undo.step_function, blocks=undo.blocks)
    try:
        async with asyncio.timeout_at(deadline):
            await StepCall(attempt, step, call, undo.shape).result()
    except TurnStopped:
        raise
    except (Exception, SystemExit) as error:
        return nak(
            f"cannot undo the step {name!r}, which was interrupted and may have had its effect: "
            f"its repeat failed: {raised(error).reason}"
        )
    return None


async def _call_undo(undo: Undo, name: str, value: bytes, key: str) -> None:
    """What an undo returns is not stored, so it need not be JSON."""
    await _call(undo.function, key, decoded(name, value, undo.shape), blocks=undo.blocks)


async def _call(function: Callable[..., object], *args: object, blocks: bool) -> object:
    result = await asyncio.to_thread(function, *args) if blocks else function(*args)
    return await result if inspect.isawaitable(result) else result
