"""Pairs each task of a chat with its answer or state, for `crewlet history`. No I/O.

Each recorded event about a task, such as the start of a turn or a dead letter, becomes an
`Observation`. The first observation that ends the task for good gives its state. If there is none,
the latest observation does.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

from msgspec import UNSET, Struct, structs

from crewlet.common.task_status import CHECK_FAILED, Exchange, TaskState
from crewlet.events import Event, types
from crewlet.events.bodies.tasks import task_id_of
from crewlet.events.bodies.turns import InquiryState
from crewlet.turns.attempt import ABANDONED, FINISHED, STOPPED, SUSPENDED
from crewlet.turns.messages.cancelled import SAME_TASK

DEAD: Final = "dead_letter"

_STARTED: Final = "started"

_STATES: Final[dict[str, TaskState]] = {
    FINISHED: "done",
    STOPPED: "failed",
    ABANDONED: "failed",
    DEAD: "failed",
    CHECK_FAILED: "failed",
    SUSPENDED: "running",
    _STARTED: "running",
}
"""A task's state after each outcome. After any other, it waits for its next attempt."""


class Observation(Struct, frozen=True, kw_only=True):
    """What one event says about a task.

    A `final` observation ends the task for good. A dead letter is not final, because it can be
    replayed. With a workspace, `work` describes the turn's changes, and `verdict` is their check's
    result.
    """

    at: datetime
    outcome: str
    turn_id: str = ""
    answer: str | None = None
    reason: str = ""
    work: str = ""
    verdict: str = ""
    final: bool = False


class Exchanges:
    """The tasks of one page. Events may be added in any order, and more than once."""

    def __init__(self, tasks: Sequence[Event]) -> None:
        """`tasks` are the events that sent the tasks, the newest first.

        Events with one id that are less than SAME_TASK apart come from a repeated send, and only
        the newest is kept. Further apart, they are different tasks that have reused the id.
        """
        self._by_id: dict[str, list[Event]] = {}
        self.tasks: list[Event] = []
        for task in tasks:
            later = self._by_id.setdefault(task.id, [])
            if not later or later[-1].timestamp - task.timestamp >= SAME_TASK:
                later.append(task)
                self.tasks.append(task)
        # By the task's event id and time.
        self._observations: dict[tuple[str, datetime], Observation] = {}

    def add(self, event: Event) -> None:
        """Apply a recorded event to each task of the page that it is about."""
        for id, observation in _observations_in(event):
            # An id can be reused a week after its task has ended. The event belongs to the newest
            # task with this id that was not sent long after the event.
            candidates = (
                one for one in self._by_id.get(id, ()) if one.timestamp < observation.at + SAME_TASK
            )
            if (task := next(candidates, None)) is not None:
                self.observe(task, observation)

    def observe(self, task: Event, observation: Observation) -> None:
        """Note an observation. The earliest final one wins; without one, the latest does."""
        current = self.observation_of(task)
        if current is None:
            wins = True
        elif current.final:
            wins = observation.final and observation.at < current.at
        else:
            wins = observation.final or _order(observation) > _order(current)
        if wins:
            self._observations[task.id, task.timestamp] = observation

    def observation_of(self, task: Event) -> Observation | None:
        return self._observations.get((task.id, task.timestamp))

    def has_ended(self, task: Event) -> bool:
        return (observation := self.observation_of(task)) is not None and observation.final

    def exchange_of(self, task: Event) -> Exchange:
        exchange = Exchange(
            id=task_id_of(task),
            event_id=task.id,
            at=task.timestamp,
            sender=task.value("sender", str, ""),
            text=task.value("text", str, ""),
            state="waiting",
        )
        if (observation := self.observation_of(task)) is None:
            return exchange
        state = _STATES.get(observation.outcome, "waiting")
        if state not in ("done", "failed"):
            return structs.replace(exchange, state=state, turn_id=observation.turn_id)
        return structs.replace(
            exchange,
            state=state,
            answer=observation.answer,
            outcome=observation.outcome,
            reason=observation.reason if state == "failed" else "",
            work=observation.work,
            verdict=observation.verdict,
            turn_id=observation.turn_id,
        )


def _order(observation: Observation) -> tuple[datetime, bool, bool]:
    """Sort by time. At equal times, a turn's start comes first and a dead letter last."""
    return observation.at, observation.outcome != _STARTED, observation.outcome == DEAD


def _observations_in(event: Event) -> Iterator[tuple[str, Observation]]:
    """Yield the event id of each task that the event is about, with an observation for it."""
    ids = (*event.value("triggers", tuple[str, ...], ()), *event.value("continues", list[str], []))
    turn = Observation(
        at=event.timestamp, outcome=_STARTED, turn_id=event.value("turn_id", str, "")
    )
    match event.type:
        case types.AGENT_TURN_STARTED:
            yield from ((id, turn) for id in ids)
        case types.DEAD_LETTER_STORED:
            dead = structs.replace(turn, outcome=DEAD, reason=event.summary)
            yield from ((id, dead) for id in (event.value("event_id", str, ""), *ids))
        case types.AGENT_TURN_COMPLETED | types.TASK_ENDED:
            yield from _ends_in(event, ids, turn).items()


def _ends_in(event: Event, ids: Sequence[str], turn: Observation) -> dict[str, Observation]:
    """Return the observation for each task that the end of a turn affects, by the task's event id.

    If the seat has asked colleagues about a task, the event also has the state of those questions.
    That state replaces the turn's own result, which may be only "I have asked".
    """
    answer = event.value("answer", str, "")
    turn_result = InquiryState(
        callers=tuple(ids),
        outcome=event.value("outcome", str, ""),
        reason=event.value("reason", str, ""),
        work=event.value("work", str, ""),
        verdict=event.value("verdict", str, ""),
    )
    results = (turn_result, *event.value("inquiries", tuple[InquiryState, ...], ()))
    return {id: _end(one, answer, turn) for one in results for id in one.callers}


def _end(result: InquiryState, turns_answer: str, turn: Observation) -> Observation:
    """Return `turn` with this result. A result without an answer of its own gets the turn's."""
    end = structs.replace(turn, outcome=result.outcome, reason=result.reason)
    if result.outcome != FINISHED:
        return structs.replace(end, final=_STATES.get(result.outcome) == "failed")
    answer = turns_answer if result.answer is UNSET else result.answer or ""
    if result.verdict == "failed":
        end = structs.replace(end, outcome=CHECK_FAILED, reason=result.work)
    return structs.replace(end, answer=answer, work=result.work, verdict=result.verdict, final=True)
