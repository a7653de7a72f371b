"""Implements `turn.step`, which stores a function's result so that no retry repeats the call.

This is the part that needs no node: it checks the step's name, derives its idempotency key, and
encodes its value. `Steps` stores nothing; on a node, `turns.durable` extends it with storage.
"""

import asyncio
import inspect
import reprlib
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextvars import Context, ContextVar
from functools import partial
from typing import Any, Final, cast

from msgspec import Struct

from crewlet.common.json_values import NotJson, as_json, check_shape, from_json
from crewlet.errors import NodeRefused, StepFailed
from crewlet.events.ids import derived_id
from crewlet.turns.contract.detachable import Detachable
from crewlet.turns.contract.waits import WaitRequest

MAX_NAME: Final = 200
"""Maximum characters of a step's name."""

MAX_VALUE_BYTES: Final = 1024 * 1024
"""Maximum bytes of a step's value, as JSON."""

NONE: Final = b"null"
"""The value of a sleep, and of a wait to which nothing came."""

type Function = Callable[[str], Any]
type Blocking = Callable[[Callable[[], Coroutine[Any, Any, Any]]], Any]
"""Runs a call of `Steps` to its end, for a handler in a thread."""


class BegunStep(Struct, frozen=True):
    """A step of the task with the id `task`. `key` is the idempotency key for the step's function.

    `stored` is the step's value as JSON if an earlier attempt has finished it, and otherwise None.
    `is_undo` means that it undoes the step `name`.
    """

    task: str
    name: str
    key: str
    stored: bytes | None = None
    is_undo: bool = False


class Undo(Struct, frozen=True):
    """The `undo=` of a step, with the step's own function. `shape` is its `type=`.

    With `blocks`, both functions need a thread.
    """

    function: Callable[[str, Any], Any]
    step_function: Function
    shape: Any = None
    blocks: bool = False


class CallWaits(Exception):
    """A step's function has returned `value`, but one of its calls still waits for a person.

    The step is not stored. Otherwise the resumed turn would skip it, and never make the call.
    """

    def __init__(self, value: object, run_id: str) -> None:
        super().__init__(f"a call waits for a person: answer {run_id}, and then retry the task")
        self.value = value
        self.run_id = run_id


_RUNNING: Final = ContextVar[BegunStep | None]("step", default=None)

HANDLER_TASK: Final = ContextVar[asyncio.Task[Any] | None]("handler_task", default=None)
"""The asyncio task in which an `async def` handler was called."""


def current_step() -> BegunStep | None:
    """Return the step whose function the caller runs in, or None."""
    return _RUNNING.get()


def step_scope() -> str:
    """Return the key of the `current_step`, or ''. A call is matched only within its scope."""
    return step.key if (step := _RUNNING.get()) else ""


class Steps:
    """The steps of one call of a handler. This class stores nothing, as outside a node.

    `tasks_by_event` maps the id of each of the turn's events to the tasks that the event begins or
    continues. After a `begin` without a stored value, the caller must call `finish` or `abort`."""

    def __init__(self, handle: str, tasks_by_event: dict[str, Sequence[str]]) -> None:
        self._handle = handle
        self._tasks_by_event = tasks_by_event
        self._used: set[tuple[str, str]] = set()
        self._requests: dict[tuple[str, str], str] = {}  # run ids, by `step_scope` and call

    async def begin(self, name: str, event: str, undo: Undo | None = None) -> BegunStep:
        """Begin the step `name`. Raises ValueError for a wrong call.

        `event` says which task the step belongs to. It is the id of one of the turn's events or
        tasks, or '' if the turn has only one task.
        """
        task = self._claim(name, event)
        return BegunStep(task, name, step_key(self._handle, task, 0, name))

    async def finish(self, step: BegunStep, value: bytes) -> bytes:
        """Store the step's value, and return the one that each later attempt gets."""
        return value

    async def abort(self, step: BegunStep, error: BaseException) -> None:
        """End a step whose function has raised `error`."""

    async def fail(self, step: BegunStep, failure: StepFailed) -> None:
        """End a step whose value cannot be stored, and with it the task."""

    def raised(self, step: BegunStep, error: BaseException) -> None:
        """Note that the step's caller gets `error`, which may be its own cancellation."""

    async def wait(self, wanted: WaitRequest) -> Mapping[str, bytes]:
        """Return a wait's values as JSON: each answer by its colleague, and any other under ''.

        Raises Waiting if they are not there yet, and ValueError for a wrong call.
        """
        self._claim_wait(wanted)
        raise NodeRefused(f"cannot wait for {wanted.name!r}: no node runs this turn")

    def check_may_act(self) -> None:
        """Raise Waiting if a wait has begun to end the attempt. Any thread may call it."""

    def note_request(self, call: str, run_id: str) -> None:
        """Note the request to a person for which this call waits, or with '' that it has none."""
        if run_id:
            self._requests[step_scope(), call] = run_id
        else:
            self._requests.pop((step_scope(), call), None)

    def request_in(self, step: BegunStep) -> str:
        """Return the id of a request for which a call of this step waits, or ''."""
        requests = self._requests.copy()  # a handler's thread may add one
        return next((id for (scope, _), id in requests.items() if scope == step.key), "")

    def _claim_wait(self, request: WaitRequest) -> str:
        """Like `_claim`, for a wait."""
        check_name(request.name)
        if (step := current_step()) is not None:
            raise ValueError(
                f"the wait {request.name!r} is inside the step {step.name!r}: move it out of the "
                "step's function"
            )
        tasks = {task for tasks in self._tasks_by_event.values() for task in tasks}
        if len(self._tasks_by_event) > 1 or len(tasks) > 1:
            raise ValueError(
                f"the wait {request.name!r} needs a turn of its own, but this one is for several "
                "tasks or notifications: send a task for each, and wait in that"
            )
        return self._claim(request.name, "")

    def _claim(self, name: str, event: str) -> str:
        """Return the step's task, and note that it has used this name."""
        check_name(name)
        task = self._task_of(name, event)
        if (task, name) in self._used:
            raise ValueError(
                f"the step {name!r} was already used in this attempt: put the loop's index into "
                "the name; to try one effect again, do so inside the step's function"
            )
        self._used.add((task, name))
        return task

    def _task_of(self, name: str, event: str) -> str:
        all_tasks = {task for tasks in self._tasks_by_event.values() for task in tasks}
        if event in all_tasks:
            return event
        if event and event not in self._tasks_by_event:
            raise ValueError(f"`event=` of the step {name!r} is not one of `turn.events`")
        tasks = sorted(self._tasks_by_event[event] if event else all_tasks)
        if len(tasks) == 1:
            return tasks[0]
        if event:
            raise ValueError(
                f"`event=` of the step {name!r} continues {len(tasks)} earlier events: pass the id "
                f"of one, such as {tasks[0]!r}"
            )
        raise ValueError(
            f"the step {name!r} needs `event=`, because this turn is for {len(tasks)} tasks or "
            "notifications: write `for event in turn.events:` and pass `event=event`"
        )


def check_name(name: object) -> None:
    if not (isinstance(name, str) and 0 < len(name) <= MAX_NAME and name.isprintable()):
        rule = f"a step's name has 1 to {MAX_NAME} printable characters"
        raise ValueError(f"{rule}, not {reprlib.repr(name)}")


def step_key(handle: str, task: str, since: int, name: str) -> str:
    """Return the step's idempotency key, a UUID that reveals none of the arguments.

    `since` is when the task was sent, or 0. It tells apart two tasks that have used the same id.
    """
    return derived_id("step", handle, task, since, name)


async def run_step(
    steps: Steps, name: str, function: Function, shape: Any, event: str, undo: Undo | None = None
) -> Any:
    """See `Turn.step`."""
    _check_call(name, function, shape, undo)
    step = await steps.begin(name, event, undo)
    if step.stored is not None:
        return decoded(name, step.stored, shape)
    try:
        return decoded(name, await StepCall(steps, step, function, shape).result(), shape)
    except CallWaits as waits:
        steps.note_request(step.key, waits.run_id)  # a step around this one waits too
        return waits.value


class StepCall:
    """Calls a step's function in the caller's asyncio task, and stores its value.

    If one step of a `TaskGroup` raises, the group cancels the others. That stops neither a thread
    nor an effect that has happened, so such a step goes on, and its value is stored.
    """

    def __init__(self, steps: Steps, step: BegunStep, function: Function, shape: Any) -> None:
        self._steps = steps
        self._step = step
        self._function = function
        self._shape = shape

    async def result(self) -> bytes:
        """Return the stored value, or raise the function's error."""
        call = Detachable(self._call(), _RUNNING, self._step)
        result = await _caught(call)
        if call.is_detached:
            # The caller was cancelled while the function waited for a thread. A new asyncio task
            # finishes the call. It gets the caller's own context, because in a copy the function
            # could not reset a context variable that it has set.
            caller = asyncio.current_task()
            assert caller is not None
            call.hand_over(caller, _start(self._finish(call), caller.get_context()))
        elif not (ending := _start(self._end(result))).done():
            # The function has ended, so a cancellation must not stop its result from being stored.
            result = await _caught(asyncio.shield(ending))
        else:
            result = ending.result()
        if isinstance(result, _Failure):
            if not isinstance(result.error, CallWaits):
                self._steps.raised(self._step, result.error)
            raise result.error
        return cast(bytes, result)

    async def _call(self) -> object:
        result = self._function(self._step.key)
        return await result if inspect.isawaitable(result) else result

    async def _finish(self, call: Awaitable[object]) -> object:
        return await self._end(await _caught(call))

    async def _end(self, result: object) -> object:
        """Record how the function has ended. Return the stored value, or a `_Failure`."""
        if isinstance(result, _Failure):
            return await _caught(self._steps.abort(self._step, result.error)) or result
        return await _caught(_store(self._steps, self._step, result, self._shape))


class _Failure(Struct, frozen=True):
    error: BaseException


async def _caught(awaitable: Awaitable[object]) -> object:
    """Return an error as a `_Failure`. A SystemExit that leaves a task would stop the node."""
    try:
        return await awaitable
    except GeneratorExit:
        raise
    except BaseException as error:
        return _Failure(error)


def _start(
    coroutine: Coroutine[Any, Any, object], context: Context | None = None
) -> asyncio.Task[object]:
    """Start a task that outlives its caller. With the caller's own `context`, it starts later."""
    loop = asyncio.get_running_loop()
    return asyncio.Task(coroutine, loop=loop, context=context, eager_start=context is None)


def run_step_blocking(
    steps: Steps,
    blocking: Blocking,
    name: str,
    function: Function,
    shape: Any,
    event: str,
    undo: Undo | None = None,
) -> Any:
    """See `Turn.step_blocking`. The function runs in the caller's thread."""
    _check_call(name, function, shape, undo)
    step: BegunStep = blocking(lambda: steps.begin(name, event, undo))
    if step.stored is not None:
        return decoded(name, step.stored, shape)
    token = _RUNNING.set(step)
    try:
        result = function(step.key)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError(f"the step {name!r} is async: use `await turn.step` in an `async def`")
    except BaseException as error:
        blocking(partial(_give_up, steps, step, error))
        raise
    finally:
        _RUNNING.reset(token)
    try:
        return decoded(name, blocking(lambda: _store(steps, step, result, shape)), shape)
    except CallWaits as waits:
        steps.note_request(step.key, waits.run_id)  # a step around this one waits too
        return waits.value


async def _give_up(steps: Steps, step: BegunStep, error: BaseException) -> None:
    await steps.abort(step, error)
    steps.raised(step, error)


async def run_wait(steps: Steps, request: WaitRequest, shape: Any = None) -> Any:
    """See `Turn.wait`, `Turn.sleep` and `Turn.consult`."""
    check_shape(shape)
    values = await steps.wait(request)
    if request.kind == "consult":
        return {handle: from_json(values.get(handle, NONE)) for handle in request.questions}
    return None if values[""] == NONE else decoded(request.name, values[""], shape, "signal")


def without_loop[T](call: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """The `Blocking` outside a node, where no call of `Steps` ever suspends."""
    try:
        call().send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("only the steps of a node wait for anything")


def _check_call(name: str, function: object, shape: Any, undo: Undo | None) -> None:
    if not callable(function):
        if inspect.iscoroutine(function):
            function.close()
        raise TypeError(
            f"the step {reprlib.repr(name)} needs a function of its key, such as "
            f"`lambda key: pay(key)`, not {type(function).__name__}"
        )
    check_shape(shape)
    if undo is None:
        return
    if not callable(cast(object, undo.function)):
        raise TypeError(
            f"`undo=` of the step {reprlib.repr(name)} needs a function of a key and the step's "
            f"value, not {type(undo.function).__name__}"
        )
    if (outer := current_step()) is not None:  # a retry skips a finished step's function
        raise ValueError(
            f"the step {reprlib.repr(name)} has `undo=` and is inside the step {outer.name!r}: "
            "give the outer step the `undo=`"
        )


async def _store(steps: Steps, step: BegunStep, result: object, shape: Any) -> bytes:
    if run_id := steps.request_in(step):
        waits = CallWaits(result, run_id)
        await steps.abort(step, waits)
        raise waits
    try:
        value = _encoded(step.name, result, shape)
    except StepFailed as failure:
        await steps.fail(step, failure)
        raise
    return await steps.finish(step, value)


def _encoded(name: str, result: object, shape: Any) -> bytes:
    """Return the value as JSON, or raise StepFailed without quoting it: it may hold a secret."""
    final = "it has had its effect, so the task is not tried again"
    try:
        value = as_json(result, shape)
    except NotJson as error:
        raise StepFailed(f"the step {name!r} returned {error}; {final}") from None
    if len(value) > MAX_VALUE_BYTES:
        what = f"{len(value)} bytes of JSON, and the limit is {MAX_VALUE_BYTES}"
        raise StepFailed(f"the step {name!r} returned {what}; {final}")
    return value


def decoded(name: str, value: bytes, shape: Any, kind: str = "step") -> Any:
    try:
        return from_json(value, shape)
    except TypeError as error:
        problem = f"the stored value of the {kind} {name!r} {error}"
    raise TypeError(problem)
