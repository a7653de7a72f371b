"""The start and the end of a turn, and what interrupts one."""

from datetime import datetime
from typing import Literal

from msgspec import UNSET, Struct, UnsetType

from crewlet.events.envelope import Event
from crewlet.events.event_type import Body, event_type, text_of
from crewlet.events.phases import Spend

Guard = Literal["abandoned", "panic", "scheduled_timeout", "stall", "max_iter", "depth_cap"]

Basis = Literal["trigger", "asked_by", "resume", "sole_write"]
"""How a turn's work item was chosen. trigger: from the conversation of the turn's trigger.
asked_by: from the turn that asked the question. resume: from the turn that began the finished long
run. What a handler writes to other systems is never a basis, because the engine cannot see it."""


class WorkItem(Struct, frozen=True, kw_only=True):
    """An issue, pull request or similar item that a turn is charged to.

    `id` identifies it within its backend and is equal in all its deliveries. `key` is the name that
    people use (`POC-7`, `octo/rocket#12`), or empty if the delivery has only the id.
    """

    backend: str
    id: str
    key: str = ""
    project: str = ""

    def __str__(self) -> str:
        return f"{self.backend} {self.key or self.id}"


class _OfTurn(Body, frozen=True, kw_only=True):
    turn_id: str
    agent_id: str
    agent_role: str


def _started(event: Event, seat: str) -> str:
    verb = "resumed" if event.value("resumed", bool, False) else "started"
    by = text_of(event, "woken_by")
    attempt = event.value("attempt", int, 1)
    again = f", attempt {attempt}" if attempt > 1 else ""
    return f"{seat or event.actor} {verb} a turn{by and f' for {by}'}{again}"


@event_type("agent_turn_started", "system", _started)
class AgentTurnStarted(_OfTurn, frozen=True, kw_only=True):
    """A turn started. `triggers` are the ids of the events that it handles.

    - `woken_by` is the sender of the latest of those events: a handle, if the sender is a seat.
    - `woken_as` is the type that this event has at its source.
    - `resumed` is true if the turn was suspended under this id, and its long run has ended.
    - `work_item` is what the turn is charged to, if known. `work_item_basis` is how it was chosen.
    - `root` is set if the turn works on a colleague's question, and is that question's `root`.
    """

    triggers: tuple[str, ...]
    conversation_key: str = ""
    attempt: int = 1
    woken_by: str = ""
    woken_as: str = ""
    resumed: bool = False
    work_item: WorkItem | UnsetType = UNSET
    work_item_basis: Basis | UnsetType = UNSET
    root: str | UnsetType = UNSET


class InquiryState(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state of an inquiry: the questions that a seat has asked colleagues to answer a task.

    The task's callers get this in place of the result of a single turn.

    - `callers` are the event ids of the tasks that wait for the inquiry.
    - `outcome` is `suspend` while replies are missing, and then the outcome of the whole inquiry.
    - `due` has the ids of the missing replies, and `awaits` names the colleagues who owe them.
    - `answer` is absent if it is the same as the turn's own answer.
    """

    callers: tuple[str, ...]
    outcome: str
    due: tuple[str, ...] = ()
    awaits: tuple[str, ...] = ()
    answer: str | UnsetType = UNSET
    reason: str = ""
    work: str = ""
    verdict: str = ""


@event_type("agent_turn_completed", "system", "{summary}: {answer}")
class AgentTurnCompleted(_OfTurn, frozen=True, kw_only=True):
    """A turn ended. `outcome` is ack, nak, defer, suspend, unavailable, stopped or abandon.

    - `answer` is the answer of an acked turn.
    - `reason` says why the turn failed. An acked turn has one if its answer did not reach a waiting
      caller.
    - `suspended` is the id of the long run that continues the turn.
    - `spend` has the totals of the turn's phases, if it had any.
    - `traceback` has the end of the traceback, without variables, if the handler raised.
    - `work` is the node's own line about the checkout of a model or a program: what was pushed,
      what was not, or `no change`.
    - `work_failed` is set if that line tells of a failed check, or of work that may not be pushed.
    - `continues` has the triggers from before a suspension.
    - `inquiries` says what the callers get, if the seat has asked colleagues on their behalf.
    """

    triggers: tuple[str, ...]
    outcome: str
    conversation_key: str = ""
    answer: str | None = None
    reason: str = ""
    failed: bool = False
    stopped: bool = False
    suspended: str | None = None
    duration_s: float = 0.0
    work_item: WorkItem | UnsetType = UNSET
    work_item_basis: Basis | UnsetType = UNSET
    spend: Spend | UnsetType = UNSET
    traceback: str | UnsetType = UNSET
    work: str | UnsetType = UNSET
    work_failed: bool | UnsetType = UNSET
    verdict: str | UnsetType = UNSET
    continues: tuple[str, ...] | UnsetType = UNSET
    inquiries: tuple[InquiryState, ...] | UnsetType = UNSET
    summary: str = ""


def end_in_words(handle: str, outcome: str, reason: str) -> str:
    """Summarise a turn's end. Failed turns also complete, so the summary names the outcome."""
    return f"{handle}: turn {outcome}" + (f", {reason}" if reason else "")


@event_type("turn_completed", "learning", "{who} got a finished turn to reflect on", in_feed=False)
class TurnCompleted(Body, frozen=True, kw_only=True):
    """A finished turn, sent to the seat's reflect mailbox. `turn` is what its handler received.

    `outcome` is `ack`, `abandon`, or `nak` if a `guard` ended the turn for good. `tools` are the
    names of those that it was offered."""

    turn: Struct
    answer: str | None
    outcome: str = "ack"
    guard: str = ""
    tools: tuple[str, ...] = ()
    spend: Spend = Spend()


@event_type("agent_turn_steered", "system")
class AgentTurnSteered(_OfTurn, frozen=True, kw_only=True):
    """A note was `delivered` to a turn, or `expired` because the turn ended first.

    `phase` and `round` say where it was read; they are empty and 0 if the handler does not say.
    """

    outcome: str
    phase: str
    round: int
    note: str
    note_id: str
    steered_by: str
    sent_at: datetime
    summary: str


@event_type("agent_turn_stopped", "system", "{stopped_by} stopped a turn of {seat}")
class AgentTurnStopped(_OfTurn, frozen=True, kw_only=True):
    """An operator stopped a running turn. Its triggers are recorded as handled."""

    triggers: tuple[str, ...]
    stopped_by: str
    stopped_by_seat: str = ""
    reason: str = ""
    conversation_key: str = ""


@event_type(
    "llm_unavailable", "system", "{who} waits for its provider: {reason}", failed=True, holds=True
)
class LlmUnavailable(_OfTurn, frozen=True, kw_only=True):
    """A provider outage began for a seat. Published once per outage.

    The seat is held until the provider answers. The first retry is at `next_at`.
    """

    reason: str
    next_at: datetime


@event_type(
    "budget_exhausted", "system", "{who} has no budget left: {reason}", failed=True, holds=True
)
class BudgetWindowFull(_OfTurn, frozen=True, kw_only=True):
    """A budget's window had no room for a call of this turn.

    `scope` is `company`, `unit PATH` or `seat HANDLE`, and `window` a label such as `2026-W13`.
    `spend` and `ceiling` are in `unit`: `USD` or `tokens`.
    """

    scope: str
    period: str
    window: str
    resets_at: datetime
    unit: str
    spend: float
    ceiling: float
    reason: str


@event_type(
    "turn.guard_breach", "system", "{seat} breached the guard {guard}: {reason}", failed=True
)
class TurnGuardBreach(_OfTurn, frozen=True, kw_only=True):
    """A turn was abandoned, broke or timed out.

    `guard` says which:

    - `abandoned`: the handler gave the turn up for good.
    - `panic`: the engine's code around the handler failed, and the turn is given up too.
    - `scheduled_timeout`: a scheduled turn exceeded its time limit. Its messages are retried as
      usual.
    - `stall`: a model's call failed three times in the same way.
    - `max_iter`: a model used all its rounds, tokens or money.
    - `depth_cap`: a question to a colleague was refused at the delegation limit, and the turn went
      on.
    """

    triggers: tuple[str, ...]
    guard: Guard
    reason: str
    conversation_key: str = ""


@event_type("turn_trigger_skipped", "notification", "{who} skipped a message: {reason}")
class TurnTriggerSkipped(Body, frozen=True, kw_only=True):
    """A trigger was dropped because a turn has already handled it."""

    agent_role: str
    trigger_id: str
    reason: str
    worked_by: str = ""
    completed_at: datetime | None = None
