"""Turns the events and rows about one task into the updates that its caller gets. No I/O.

One task may take several turns: a retry, a resumed run, or a turn on a colleague's reply.
`TaskTracker` follows those, and marks the update that ends the task as `final`.
"""

from datetime import datetime
from typing import Final

from msgspec import UNSET, Struct, UnsetType, structs

from crewlet.events import Event, types
from crewlet.events.bodies import RunStarted
from crewlet.events.bodies.turns import InquiryState
from crewlet.node.tasks.rows import TaskRow
from crewlet.turns.ledger.store import LedgerRow

WATCHED: Final = (
    types.RUN_STARTED,
    types.AGENT_TURN_COMPLETED,
    types.DEAD_LETTER_STORED,
    types.TURN_GUARD_BREACH,
    types.TASK_ENDED,
)
"""The types of the events that can tell of a task's progress."""

FINAL: Final = ("ack", "stopped", "abandon", "dead_letter", "timeout")


class Progress(Struct, frozen=True, kw_only=True):
    """One update for a task's caller. The last one is `final`.

    `outcome` is that of a turn, or `running`, `dead_letter` or `timeout`. For `running`, a program
    works in the run that `reason` names, until `deadline` at the latest. For `suspend` and
    `timeout`, `awaits` names the colleagues whose replies the seat has not heard.
    """

    outcome: str
    final: bool
    answer: str | None = None
    reason: str = ""
    turn_id: str = ""
    node: str = ""
    deadline: datetime | UnsetType = UNSET
    work: str | UnsetType = UNSET  # with a workspace, a line that describes the turn's changes
    verdict: str | UnsetType = UNSET  # the result of their check
    awaits: tuple[str, ...] | UnsetType = UNSET


class TaskTracker:
    """Turns the events about one task into progress rows, once each."""

    def __init__(self, event_id: str) -> None:
        self._event_id = event_id
        self.messages = {event_id}
        """The event ids of the task, and of the colleagues' replies that its answer waits for."""
        self.asking_seat = ""
        """The handle of the task's seat once it has asked a colleague, and '' before that."""
        self.awaits: tuple[str, ...] = ()
        # The ids of the colleagues' replies that are expected, and of those that have had a turn.
        self._expected_replies: set[str] = set()
        self._handled_replies: set[str] = set()
        self._seen: set[str] = set()  # event ids
        self._suspended: set[str] = set()  # turn ids

    def resumes_as(self, turn_id: str) -> None:
        """Follow this suspended turn. It resumes under the same id, but for another message."""
        self._suspended.add(turn_id)

    def progress(self, event: Event) -> Progress | None:
        """Return the event's update, or None if it is about another task or was seen before."""
        ids = ids_in(event)
        outcome = self._outcome(event, ids)
        if not outcome or event.id in self._seen:
            return None
        self._seen.add(event.id)
        turn_id = event.value("turn_id", str, "")
        if outcome == "running":
            started = event.read(RunStarted)
            return Progress(
                outcome=outcome, final=False, reason=started.run_id, deadline=started.deadline
            )
        self._handled_replies |= self.messages.intersection(ids)
        if outcome == "suspend":
            self.resumes_as(turn_id)
        row = Progress(
            outcome=outcome,
            final=outcome in FINAL,
            answer=event.value("answer", str, "") or None,
            reason=event.summary if outcome == "dead_letter" else event.value("reason", str, ""),
            turn_id=turn_id,
            node=event.node,
            work=event.value("work", str, "") or UNSET,
            verdict=event.value("verdict", str, "") or UNSET,
        )
        for inquiry in _inquiries_in(event):
            if self._event_id in inquiry.callers:
                self.asking_seat = event.value("agent_role", str, "")
                return self.in_inquiry(inquiry, row)
        return row

    def in_inquiry(self, inquiry: InquiryState, turn: Progress) -> Progress:
        """Return the update for a task whose seat has asked colleagues.

        The outcome and the answer come from the inquiry, which spans all turns up to the final
        answer, and not from the single `turn`.
        """
        self.messages.update(inquiry.due)
        self._expected_replies = set(inquiry.due)
        self.awaits = inquiry.awaits
        is_final = inquiry.outcome in FINAL
        answer = turn.answer if inquiry.answer is UNSET else inquiry.answer
        return structs.replace(
            turn,
            outcome=inquiry.outcome,
            final=is_final,
            answer=answer if is_final and answer else None,
            reason=inquiry.reason or self._awaiting_text(),
            work=inquiry.work or UNSET,
            verdict=inquiry.verdict or UNSET,
            awaits=inquiry.awaits or UNSET,
        )

    def timeout(self) -> Progress:
        """Return the last update for a caller whose time is up. It names late colleagues."""
        # A reply stays in `_expected_replies` while its turn waits or is retried, but its colleague
        # is not late.
        if self._expected_replies <= self._handled_replies:
            return Progress(outcome="timeout", final=True)
        awaits = self.awaits or UNSET
        return Progress(outcome="timeout", final=True, reason=self._awaiting_text(), awaits=awaits)

    def _awaiting_text(self) -> str:
        return f"it has asked {', '.join(self.awaits)}" if self.awaits else ""

    def _outcome(self, event: Event, ids: tuple[str, ...]) -> str:
        """Return the outcome that the event reports for this task, or '' if it reports none."""
        if self.messages.isdisjoint(ids) and self._suspended.isdisjoint(ids):
            return ""
        if event.type == types.DEAD_LETTER_STORED:
            return "dead_letter"
        if event.type == types.RUN_STARTED:
            return "running" if event.value("program", str, "") else ""
        if event.type == types.TURN_GUARD_BREACH:
            return "abandon" if event.value("guard", str, "") == "panic" else ""
        return event.value("outcome", str, "")


def ids_in(event: Event) -> tuple[str, ...]:
    """The ids of the tasks and of the turn that a watched event is about."""
    earlier = event.value("continues", tuple[str, ...], ())
    if event.type == types.DEAD_LETTER_STORED:
        return (event.value("event_id", str, ""), *earlier)
    callers = (id for one in _inquiries_in(event) for id in one.callers)
    triggers = event.value("triggers", tuple[str, ...], ())
    return (*triggers, *earlier, *callers, event.value("turn_id", str, ""))


def _inquiries_in(event: Event) -> tuple[InquiryState, ...]:
    return event.value("inquiries", tuple[InquiryState, ...], ())


def final_row(task: TaskRow, ledger_row: LedgerRow | None) -> Progress | None:
    """Return the last update of a task with an id, or None if the task has not ended.

    `ledger_row` is the task's row in the ledger of finished turns, if it has one.
    """
    if ledger_row is not None and (result := ledger_row.result) is not None:
        return Progress(
            outcome=result.outcome,
            final=True,
            answer=result.answer or None,
            reason=result.reason,
            turn_id=ledger_row.turn_id,
            node=ledger_row.node,
            work=result.work or UNSET,
            verdict=result.verdict or UNSET,
        )
    if task.dead_letter:
        return Progress(outcome="dead_letter", final=True, reason=task.dead_letter)
    return None
