"""Pairs each task of a chat with its answer or state, for `history`. No I/O.

An exchange is one such pair. Each recorded event about a task, such as the start of a turn or a
dead letter, becomes a `Mark`. The first mark that ends the task decides, or else the latest one.
"""

from __future__ import annotations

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
"""After any other outcome, the task waits in the inbox for its next attempt."""


class Mark(Struct, frozen=True, kw_only=True):
    """What one event says of a task. A `final` one ends it for good, as a dead letter does not."""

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
        """`tasks` are the newest first. Of the copies that a repeated send has left, one stays."""
        self._by_id: dict[str, list[Event]] = {}
        self.tasks: list[Event] = []
        for task in tasks:
            later = self._by_id.setdefault(task.id, [])
            if not later or later[-1].timestamp - task.timestamp >= SAME_TASK:
                later.append(task)
                self.tasks.append(task)
        self._marks: dict[tuple[str, datetime], Mark] = {}

    def add(self, event: Event) -> None:
        for id, mark in _marks_in(event):
            # An id can be used again, a week after its task has ended.
            begun = (one for one in self._by_id.get(id, ()) if one.timestamp < mark.at + SAME_TASK)
            if (task := next(begun, None)) is not None:
                self.mark(task, mark)

    def mark(self, task: Event, mark: Mark) -> None:
        """The first final mark stands. Until then, the latest one does."""
        known = self.mark_of(task)
        if known is None:
            wins = True
        elif known.final:
            wins = mark.final and mark.at < known.at
        else:
            wins = mark.final or _order(mark) > _order(known)
        if wins:
            self._marks[task.id, task.timestamp] = mark

    def mark_of(self, task: Event) -> Mark | None:
        return self._marks.get((task.id, task.timestamp))

    def has_ended(self, task: Event) -> bool:
        return (mark := self.mark_of(task)) is not None and mark.final

    def exchange_of(self, task: Event) -> Exchange:
        asked = Exchange(
            id=task_id_of(task),
            event_id=task.id,
            at=task.timestamp,
            sender=task.value("sender", str, ""),
            text=task.value("text", str, ""),
            state="waiting",
        )
        if (mark := self.mark_of(task)) is None:
            return asked
        state = _STATES.get(mark.outcome, "waiting")
        if state not in ("done", "failed"):
            return structs.replace(asked, state=state, turn_id=mark.turn_id)
        return structs.replace(
            asked,
            state=state,
            answer=mark.answer,
            outcome=mark.outcome,
            reason=mark.reason if state == "failed" else "",
            work=mark.work,
            verdict=mark.verdict,
            turn_id=mark.turn_id,
        )


def _order(mark: Mark) -> tuple[datetime, bool, bool]:
    """Within one tick of a clock, a start comes before its end, and that before the dead letter."""
    return mark.at, mark.outcome != _STARTED, mark.outcome == DEAD


def _marks_in(event: Event) -> Iterator[tuple[str, Mark]]:
    """Yield each task that the event is about."""
    ids = (*event.value("triggers", tuple[str, ...], ()), *event.value("continues", list[str], []))
    turn = Mark(at=event.timestamp, outcome=_STARTED, turn_id=event.value("turn_id", str, ""))
    match event.type:
        case types.AGENT_TURN_STARTED:
            yield from ((id, turn) for id in ids)
        case types.DEAD_LETTER_STORED:
            dead = structs.replace(turn, outcome=DEAD, reason=event.summary)
            yield from ((id, dead) for id in (event.value("event_id", str, ""), *ids))
        case types.AGENT_TURN_COMPLETED | types.TASK_ENDED:
            yield from _ends_in(event, ids, turn).items()


def _ends_in(event: Event, ids: Sequence[str], turn: Mark) -> dict[str, Mark]:
    """A caller of a seat that has asked colleagues gets the inquiry's result, not the turn's."""
    answer = event.value("answer", str, "")
    own = InquiryState(
        callers=tuple(ids),
        outcome=event.value("outcome", str, ""),
        reason=event.value("reason", str, ""),
        work=event.value("work", str, ""),
        verdict=event.value("verdict", str, ""),
    )
    results = (own, *event.value("inquiries", tuple[InquiryState, ...], ()))
    return {id: _end(one, answer, turn) for one in results for id in one.callers}


def _end(result: InquiryState, turns_answer: str, turn: Mark) -> Mark:
    end = structs.replace(turn, outcome=result.outcome, reason=result.reason)
    if result.outcome != FINISHED:
        return structs.replace(end, final=_STATES.get(result.outcome) == "failed")
    answer = turns_answer if result.answer is UNSET else result.answer or ""
    if result.verdict == "failed":
        end = structs.replace(end, outcome=CHECK_FAILED, reason=result.work)
    return structs.replace(end, answer=answer, work=result.work, verdict=result.verdict, final=True)
