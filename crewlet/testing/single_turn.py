"""Makes a turn for a handler's unit test."""

import uuid
from collections.abc import Callable, Mapping, MutableMapping
from datetime import UTC, datetime
from typing import Any

from msgspec.structs import replace

from crewlet.common.json_values import as_json, from_json
from crewlet.events import types
from crewlet.turns.contract.step import NONE, BegunStep, Steps, Undo
from crewlet.turns.contract.turn import Conversation, SeatView, Turn, TurnEvent
from crewlet.turns.contract.waits import WaitRequest

type Answers = Mapping[str, str | Callable[[str], str | None] | None]


class WouldWait(BaseException):
    """The handler waits for what the test has not given. No `except Exception` hides that."""


class _GivenSteps(Steps):
    """Keeps the values of steps in `values`, and ends each wait at once."""

    def __init__(
        self,
        handle: str,
        tasks_by_event: dict[str, list[str]],
        values: MutableMapping[str, Any] | None,
        signals: Mapping[str, object],
        answers: Answers,
    ) -> None:
        super().__init__(handle, {**tasks_by_event})
        self._values = values
        self._signals = signals
        self._answers = answers

    async def begin(self, name: str, event: str, undo: Undo | None = None) -> BegunStep:
        step = await super().begin(name, event, undo)
        return replace(step, stored=self._stored(name))

    async def finish(self, step: BegunStep, value: bytes) -> bytes:
        return self._keep(step.name, value)

    async def wait(self, wanted: WaitRequest) -> Mapping[str, bytes]:
        self._claim_wait(wanted)
        value = self._stored(wanted.name) or self._keep(wanted.name, self._value_of_wait(wanted))
        if wanted.kind == "consult":
            return {handle: as_json(answer) for handle, answer in from_json(value).items()}
        return {"": value}

    def _value_of_wait(self, wanted: WaitRequest) -> bytes:
        if wanted.kind == "consult":
            return as_json({it: self._answer(it, text) for it, text in wanted.questions.items()})
        if wanted.kind == "signal" and (value := self._signals.get(wanted.name)) is not None:
            return as_json(value)
        if wanted.seconds is None:
            raise WouldWait(f"it would wait for ever: pass signals={{{wanted.name!r}: ...}}")
        return NONE

    def _answer(self, handle: str, question: str) -> str | None:
        if handle not in self._answers:
            raise WouldWait(f"the handler consults {handle}: pass answers={{{handle!r}: ...}}")
        answer = self._answers[handle]
        return answer(question) if callable(answer) else answer

    def _stored(self, name: str) -> bytes | None:
        values = self._values
        return as_json(values[name]) if values is not None and name in values else None

    def _keep(self, name: str, value: bytes) -> bytes:
        if self._values is not None:
            self._values[name] = from_json(value)
        return value


def turn(
    *texts: str,
    seat: str | SeatView = "agent",
    sender: str = "",
    conversation: str = "",
    signals: Mapping[str, object] | None = None,
    answers: Answers | None = None,
    steps: MutableMapping[str, Any] | None = None,
    run_id: str = "",
    **fields: Any,
) -> Turn:
    """Return a turn with one task for each text: `await handler(turn("hi"))`.

    No node runs it, so it has no tools, and each wait ends at once: `wait` with the value in
    `signals` or else by its time-out, and `consult` with each colleague's text, None or function in
    `answers`. `steps` gets the value of each finished step and wait. A turn that is given the same
    dict continues that task, and with `run_id` its text is the result of that run of `Suspend`.
    `fields` are other fields of the Turn, such as `attempt=2`.
    """
    if not texts and "events" not in fields:
        raise ValueError('a turn needs at least one text: turn("hi")')
    events = tuple(
        TurnEvent(
            id=str(uuid.uuid4()),
            type=types.RUN_COMPLETED if run_id else types.TASK_ASSIGNED,
            timestamp=datetime.now(UTC),
            sender=sender,
            body=text,
            metadata={"run_id": run_id} if run_id else {},
        )
        for text in texts
    )
    result = Turn(
        seat=SeatView(handle=seat, name=seat.title()) if isinstance(seat, str) else seat,
        conversation=Conversation(partition_key=conversation, conversation_identity=conversation),
        **{"turn_id": str(uuid.uuid4()), "company": "Test", "events": events, **fields},
    )
    if steps is not None and len(result.events) > 1:
        raise ValueError("`steps` are those of one task: give the turn one text")
    # A step's key follows from its task, so the turns that share `steps` need the same task.
    tasks = {one.id: [one.id if steps is None else f"task {id(steps)}"] for one in result.events}
    given_steps = _GivenSteps(result.seat.handle, tasks, steps, signals or {}, answers or {})
    vars(result)["_steps_outside_node"] = given_steps
    return result
