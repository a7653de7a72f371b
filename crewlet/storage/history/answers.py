"""The answers of the history verbs. Each has the `coverage` of the nodes that contributed."""

from datetime import datetime
from typing import Literal

from msgspec import Raw, Struct

from crewlet.common.task_status import StepStatus
from crewlet.events.phases import Round, Spend, ToolUse
from crewlet.storage.event_store.rows import EventRow

type Reason = Literal[
    "", "no_answer", "version", "unreadable", "read_failed", "no_event_store", "gone", "gaps", "cut"
]


class NodeCoverage(Struct, frozen=True, kw_only=True):
    """One node's part in an answer. If something is missing, `error` says what and `code` why.

    A node whose record has gaps has `answered` and an `error`."""

    id: str
    answered: bool
    error: str = ""
    code: Reason = ""


class Coverage(Struct, frozen=True, kw_only=True):
    """`complete`: no node that may hold events of this answer has an error."""

    nodes: tuple[NodeCoverage, ...]
    complete: bool


class EventDetail(Struct, frozen=True, kw_only=True):
    """A row and its `event` as published: one flat JSON object, or null if it was left out."""

    row: EventRow
    event: Raw


class EventPage(Struct, frozen=True, kw_only=True):
    """Rows, newest first. `cursor` continues with older rows; it is empty if there are none.

    A page with a cursor can be short or empty, if a node ran out of time or space."""

    rows: tuple[EventRow, ...]
    cursor: str
    coverage: Coverage


class EventDetailPage(Struct, frozen=True, kw_only=True):
    """An `EventPage` with the events themselves."""

    rows: tuple[EventDetail, ...]
    cursor: str
    coverage: Coverage


class EventAnswer(Struct, frozen=True, kw_only=True):
    """One event. `row` and `event` are null if only a node that did not answer can have it."""

    row: EventRow | None
    event: Raw
    coverage: Coverage


class TraceAnswer(Struct, frozen=True, kw_only=True):
    """The events of a trace, oldest first. `omitted` events were cut from the middle."""

    trace_id: str
    rows: tuple[EventDetail, ...]
    omitted: int
    coverage: Coverage


class Bar(Struct, frozen=True, kw_only=True):
    """The events from `at` until the next bar, and how many of them are failures."""

    at: datetime
    count: int
    failed: int


class Series(Struct, frozen=True, kw_only=True):
    """Bars of `step_s` seconds, oldest first, including empty ones. The last ends at `until`."""

    step_s: int
    until: datetime
    bars: tuple[Bar, ...]
    coverage: Coverage


class TurnRow(Struct, frozen=True, kw_only=True):
    """A turn with all its attempts, on all nodes.

    `outcome` is that of the last attempt. If its end is not recorded, `ended_at` is null, and it is
    `running`, or `interrupted` if its node was killed and runs again. `duration_s` is the time from
    the first start to the end, and `worked_s` leaves out the waits between its attempts.
    `spend` and `tokens` are the totals of all its phases."""

    id: str
    seat: str
    conversation: str
    trace_id: str
    nodes: tuple[str, ...]
    started_at: datetime
    ended_at: datetime | None
    duration_s: float | None
    worked_s: float
    attempts: int
    outcome: str
    failed: bool
    reason: str
    woken_by: str
    woken_as: str
    work_item: str
    tokens: int
    spend: Spend


class TurnPage(Struct, frozen=True, kw_only=True):
    """Turns, the latest start first. `cursor` is as in `EventPage`."""

    rows: tuple[TurnRow, ...]
    cursor: str
    coverage: Coverage


class Phase(Struct, frozen=True, kw_only=True):
    """A phase of a turn, or `auxiliary` work. `duration_s` is null if its end is not recorded.

    `attempt` counts the turn's recorded starts up to this phase."""

    name: str
    attempt: int
    span_id: str
    started_at: datetime
    duration_s: float | None
    auxiliary: bool
    failed: bool
    error_kind: str
    reason: str
    rounds: tuple[Round, ...]
    tool_calls: tuple[ToolUse, ...]
    spend: Spend


class TurnInput(Struct, frozen=True, kw_only=True):
    """An event that the turn handled, with its text. `task_id` is the sender's id of a task."""

    row: EventRow
    text: str
    task_id: str = ""


class TurnAnswer(Struct, frozen=True, kw_only=True):
    """One turn. `summary` is null if only a node that did not answer can have it.

    `events` are oldest first; `omitted` events were cut from the middle. `traceback` is set if the
    handler of the last attempt raised. `work` is the node's own line about the checkout.
    `asked` names the colleagues whom the turn has asked, if `answer` has only the receipts.
    `steps` are the finished steps of its tasks, also of their other turns, without the values."""

    summary: TurnRow | None
    input: tuple[TurnInput, ...]
    answer: str | None
    traceback: str = ""
    work: str = ""
    work_failed: bool = False
    asked: str = ""
    steps: tuple[StepStatus, ...] = ()
    phases: tuple[Phase, ...]
    events: tuple[EventRow, ...]
    omitted: int
    coverage: Coverage


class ConversationRow(Struct, frozen=True, kw_only=True):
    """The turns of one conversation. `first_at` and `last_at` are the starts of turns.

    A chat's `title` is the start of its latest message, unless that is `erased`."""

    key: str
    seats: tuple[str, ...]
    turns: int
    failed: int
    first_at: datetime
    last_at: datetime
    last_turn: str
    work_item: str
    tokens: int
    spend: Spend
    title: str = ""
    erased: bool = False


class ConversationPage(Struct, frozen=True, kw_only=True):
    """Conversations, the one with the latest turn first. `cursor` is as in `EventPage`."""

    rows: tuple[ConversationRow, ...]
    cursor: str
    coverage: Coverage


class SpendGroup(Struct, frozen=True, kw_only=True):
    """The totals of one day, unit, seat, model or work item. `key` is empty for "none".

    `cost_usd` leaves out the `unpriced_rounds`. The price of the `guessed_rounds` is a guess."""

    key: str
    rounds: int = 0
    tokens: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cached_tokens: int = 0
    cost_usd: float = 0.0
    unpriced_rounds: int = 0
    guessed_rounds: int = 0


class SpendAnswer(Struct, frozen=True, kw_only=True):
    """What model requests cost. Days (UTC) are in order, the other groups largest first.

    Each list adds up to `total`; beyond 500 groups, the smallest are summed as `(other)`."""

    since: datetime
    until: datetime
    total: SpendGroup
    by_day: tuple[SpendGroup, ...]
    by_unit: tuple[SpendGroup, ...]
    by_seat: tuple[SpendGroup, ...]
    by_model: tuple[SpendGroup, ...]
    by_work_item: tuple[SpendGroup, ...]
    coverage: Coverage


class Dropped(Struct, frozen=True):
    reason: str
    count: int


class IntegrationRow(Struct, frozen=True, kw_only=True):
    """`woke` counts the `deliveries` that woke a seat, and `merged` the messages that joined
    another's turn. `dropped` counts each skipped delivery or recipient, also repeats."""

    integration: str
    configured: bool
    deliveries: int
    woke: int
    merged: int
    dropped: int
    reasons: tuple[Dropped, ...]
    last_delivery: datetime | None


class Integrations(Struct, frozen=True, kw_only=True):
    """The integrations of the company, and removed ones that had a delivery in the period."""

    since: datetime
    until: datetime
    rows: tuple[IntegrationRow, ...]
    coverage: Coverage


class Found(Struct, frozen=True, kw_only=True):
    """What `id` names, the most specific kind first. `kinds` is empty if it names nothing.

    `turns` and `events` have some of the ids that start with `id`, if it has 6 characters."""

    id: str
    kinds: tuple[Literal["turn", "event", "trace", "conversation", "seat"], ...]
    turns: tuple[str, ...] = ()
    events: tuple[str, ...] = ()
    coverage: Coverage
