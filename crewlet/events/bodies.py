"""The bodies of the engine's event types. On the wire, their fields sit beside the envelope's."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final, Literal, TypeAlias

from msgspec import UNSET, Struct, UnsetType, field

from crewlet.events.phases import Spend

FiredOutcome: TypeAlias = Literal["fired", "skipped_catchup", "no_mailbox"]
FIRED: Final = "fired"
SKIPPED_CATCHUP: Final = "skipped_catchup"
NO_MAILBOX: Final = "no_mailbox"
Guard: TypeAlias = Literal["abandoned", "panic", "scheduled_timeout"]

Basis: TypeAlias = Literal["trigger", "asked_by", "resume"]
"""How a turn's work item was chosen. trigger: from the conversation of the turn's trigger.
asked_by: from the turn that asked the question. resume: from the turn that began the finished long
run. What a handler writes to other systems is never a basis, because the engine cannot see it."""


class LlmUnavailable(Struct, frozen=True, kw_only=True):
    """A provider outage began for a seat. Published once per outage.

    The seat is held until the provider answers. The first retry is at `next_at`.
    """

    turn_id: str
    agent_id: str
    agent_role: str
    reason: str
    next_at: datetime


class AgentTurnSteered(Struct, frozen=True, kw_only=True):
    """A note was `delivered` to a turn, or `expired` because the turn ended first.

    `phase` and `round` say where it was read; they are empty and 0 if the handler does not say.
    """

    turn_id: str
    agent_id: str
    agent_role: str
    outcome: str
    phase: str
    round: int
    note: str
    note_id: str
    steered_by: str
    sent_at: datetime
    summary: str


class BudgetWindowFull(Struct, frozen=True, kw_only=True):
    """The body of `budget_exhausted`: a window had no room for a call of this turn.

    `scope` is `company`, `unit PATH` or `seat HANDLE`, and `window` a label such as `2026-W13`.
    `spend` and `ceiling` are in `unit`: `USD` or `tokens`.
    """

    turn_id: str
    agent_id: str
    agent_role: str
    scope: str
    period: str
    window: str
    resets_at: datetime
    unit: str
    spend: float
    ceiling: float
    reason: str


class AgentTurnStopped(Struct, frozen=True, kw_only=True):
    """An operator stopped a running turn. Its triggers are recorded as handled."""

    turn_id: str
    agent_id: str
    agent_role: str
    triggers: tuple[str, ...]
    stopped_by: str


class ConfigRevisionActivated(Struct, frozen=True, kw_only=True):
    """A revision became the active one for the fleet. Lists the seats that it changes."""

    actor: str
    revision: int
    digest: str
    summary: str
    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()


class ConfigRevisionApplied(Struct, frozen=True, kw_only=True):
    """The result of applying a revision on the envelope's node.

    If `applied` is false, `reason` says why and the node keeps its previous revision. `tries`
    counts the failures on that node.
    """

    revision: int
    digest: str
    applied: bool
    summary: str
    reason: str = ""
    tries: int = 0


class DeadLetterStored(Struct, frozen=True, kw_only=True):
    """A message failed for good. `letter_id` is its id in `crewlet dlq`.

    `agent_role` is empty for a shared mailbox, and the event fields for a body that is no event.
    `notified` is the seat that got a task about it, if any.
    """

    letter_id: str
    agent_role: str
    topic: str
    group: str
    reason: str
    deliveries: int
    event_id: str
    event_type: str
    notified: str
    summary: str


class SeatRetirementScheduled(Struct, frozen=True, kw_only=True):
    """The mailboxes of a removed seat, with `mail` messages, will be deleted at `delete_at`."""

    agent_role: str
    delete_at: datetime
    mail: int
    summary: str


class SeatRetired(Struct, frozen=True, kw_only=True):
    """The mailboxes of a removed seat were deleted, with `mail` messages in them.

    Published once per removal. `absent_since` is when the seat was first found missing.
    """

    agent_role: str
    absent_since: datetime
    mail: int
    summary: str


class ScheduledTask(Struct, frozen=True, kw_only=True):
    """The body of a `task_assigned` from a schedule.

    `label` is the due time in the schedule's time zone. `timeout_s` limits the turn.
    """

    handle: str
    text: str
    sender: str
    subject: str
    schedule: str
    scope: str
    label: str
    timeout_s: float


class ScheduledTaskFired(Struct, frozen=True, kw_only=True):
    """The result of one fire of a schedule, or of several that were missed together.

    `fired`: task `task_id` reached the inbox of `agent_role`, `late_s` after its due time.
    `no_mailbox`: that inbox does not exist. `skipped_catchup`: the scheduler missed `missed` fires
    from `first` to `label` and created no task; `more` means that it stopped counting.
    """

    schedule: str
    scope_type: str
    scope: str
    label: str
    outcome: FiredOutcome
    summary: str
    agent_role: str = ""
    task_id: str = ""
    late_s: float = 0.0
    missed: int = 0
    first: str = ""
    more: bool = False


class NotificationsCoalesced(Struct, frozen=True, kw_only=True):
    """The events of one partition were merged into one trigger.

    Only this type names a partition. In other types, `conversation_key` is the conversation.
    """

    agent_id: str
    agent_role: str
    partition_key: str
    triggers: tuple[str, ...]
    count: int


class TurnGuardBreach(Struct, frozen=True, kw_only=True):
    """A turn was abandoned, broke or timed out.

    `abandoned`: the handler gave it up for good. `panic`: the engine's code around the handler
    failed, and the turn is given up too. `scheduled_timeout`: a scheduled turn exceeded its time
    limit; its messages are retried as usual.
    """

    turn_id: str
    agent_id: str
    agent_role: str
    triggers: tuple[str, ...]
    guard: Guard
    reason: str
    conversation_key: str = ""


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


class A2ARequest(Struct, frozen=True, kw_only=True):
    """A question in the inbox of the asked seat. The final text of its turn is the answer.

    `work_item` is the work item of the asking turn.
    """

    channel_id: str
    sender: str
    recipient: str
    text: str
    work_item: WorkItem | UnsetType = UNSET


class A2AMessage(Struct, frozen=True, kw_only=True):
    """The answer in the inbox of the asking seat or, if `failed`, the reason why none will come.

    A failure has no sender. `question` and `asked_in` (the asking turn's conversation) give
    context, because the seat may have run other turns since.
    """

    channel_id: str
    recipient: str
    target: str
    text: str
    sender: str = ""
    question: str = ""
    asked_in: str = ""
    failed: bool = False
    work_item: WorkItem | UnsetType = UNSET


class A2AChannelOpened(Struct, frozen=True, kw_only=True):
    """A seat asked another. `turn_id` and `work_key` belong to the asking turn."""

    channel_id: str
    agent_role: str
    requester: str
    target: str
    turn_id: str
    work_key: str
    summary: str


class A2AMessageSent(Struct, frozen=True, kw_only=True):
    """The question or the answer of a channel, with its text."""

    channel_id: str
    agent_role: str
    sender: str
    recipient: str
    text: str
    turn_id: str
    work_key: str
    summary: str


class A2AChannelClosed(Struct, frozen=True, kw_only=True):
    """A channel was closed. Published once per channel.

    If an answer closed it, the event names that seat and turn. If the system did, it has a `reason`
    instead. `duration_s` is the time from `opened_at` to `closed_at`.
    """

    channel_id: str
    participants: tuple[str, str]
    messages: int
    opened_at: datetime
    closed_at: datetime
    duration_s: float
    summary: str
    agent_role: str = ""
    closed_by: str = ""
    turn_id: str = ""
    work_key: str = ""
    reason: str = ""


class RunSaid(Struct, frozen=True, kw_only=True):
    """A report about a long run, sent to the seat's control mailbox.

    Depending on the event type, `text` is the result, the failure reason or a question.
    """

    run_id: str
    text: str = ""


class RunStarted(Struct, frozen=True, kw_only=True):
    """A turn was suspended. Its work continues as this long run, which holds the seat."""

    agent_id: str
    agent_role: str
    run_id: str
    turn_id: str
    conversation_key: str = ""
    triggers: tuple[str, ...] = ()


class RunAsked(Struct, frozen=True, kw_only=True):
    """A long run waits for the answer to a question and no longer holds the seat."""

    agent_id: str
    agent_role: str
    run_id: str
    turn_id: str
    question: str
    conversation_key: str = ""


class RunAnswered(Struct, frozen=True, kw_only=True):
    """The message `reply_id` answered a waiting long run. The seat is held again."""

    agent_id: str
    agent_role: str
    run_id: str
    turn_id: str
    reply_id: str
    conversation_key: str = ""


class RunEnded(Struct, frozen=True, kw_only=True):
    """A long run ended. `text` is its result or the failure reason.

    The seat resumes under `turn_id`, the id of the suspended turn. `triggers` are that turn's
    triggers so far, and `work_item` is what it is charged to.
    """

    agent_id: str
    agent_role: str
    run_id: str
    turn_id: str
    text: str
    conversation_key: str = ""
    triggers: tuple[str, ...] = ()
    work_item: WorkItem | UnsetType = UNSET


class TaskAssigned(Struct, frozen=True, kw_only=True):
    """A task sent directly to a seat's inbox."""

    handle: str
    text: str
    sender: str = ""
    subject: str = ""


class ExternalNotification(Struct, frozen=True, kw_only=True):
    """A parsed webhook event in a seat's inbox. `why` is the reason this seat was chosen.

    Only a change in the tracker or the pages has a `trigger_position`: its record's position.
    """

    notification: Mapping[str, Any]
    delivery: str = ""
    recipient_handle: str = ""
    why: str = ""
    trigger_position: str | UnsetType = UNSET


class NotificationSkipped(Struct, frozen=True, kw_only=True):
    """A delivery or one of its recipients was skipped, with a fixed `reason` and a `detail`."""

    reason: str
    detail: str = ""
    source_type: str = ""
    source_event_type: str = ""
    delivery: str = ""
    recipients: tuple[str, ...] = ()


class TurnTriggerSkipped(Struct, frozen=True, kw_only=True):
    """A trigger was dropped because a turn has already handled it."""

    agent_role: str
    trigger_id: str
    reason: str
    worked_by: str = ""
    completed_at: datetime | None = None


class AgentTurnStarted(Struct, frozen=True, kw_only=True):
    """A turn started. `triggers` are the ids of the events that it handles.

    `woken_by` is the latest event's sender (a handle, if it is a seat) and `woken_as` its type at
    the source. `resumed`: the turn was suspended under this id and its long run has ended.
    `work_item` is what the turn is charged to, if known, and `work_item_basis` how it was chosen.
    """

    turn_id: str
    agent_id: str
    agent_role: str
    triggers: tuple[str, ...]
    conversation_key: str = ""
    attempt: int = 1
    woken_by: str = ""
    woken_as: str = ""
    resumed: bool = False
    work_item: WorkItem | UnsetType = UNSET
    work_item_basis: Basis | UnsetType = UNSET


class AgentTurnCompleted(Struct, frozen=True, kw_only=True):
    """A turn ended. `outcome` is ack, nak, defer, suspend, unavailable, stopped or abandon.

    A failed turn has a `reason`. An acked turn has its `answer`, and a `reason` if the answer did
    not reach a waiting caller. `suspended` is the id of the long run that continues the turn.
    `spend` has the totals of its phases, if it had any.
    """

    turn_id: str
    agent_id: str
    agent_role: str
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
    spend: Spend | UnsetType = UNSET
    summary: str = ""


def end_in_words(handle: str, outcome: str, reason: str) -> str:
    """Summarise a turn's end. Failed turns also complete, so the summary names the outcome."""
    return f"{handle}: turn {outcome}" + (f", {reason}" if reason else "")


class RawWebhook(Struct, frozen=True, kw_only=True):
    """A webhook as received: the relevant headers and the exact bytes.

    The body is in `text` if it is UTF-8, else in `base64`.
    """

    vendor: str
    delivery: str
    headers: Mapping[str, str]
    text: str = ""
    base64: str = ""

    @staticmethod
    def of(vendor: str, delivery: str, headers: Mapping[str, str], body: bytes) -> RawWebhook:
        try:
            text, coded = body.decode(), ""
        except UnicodeDecodeError:
            text, coded = "", b64encode(body).decode()
        return RawWebhook(
            vendor=vendor, delivery=delivery, headers=headers, text=text, base64=coded
        )

    @property
    def body(self) -> bytes:
        return b64decode(self.base64) if self.base64 else self.text.encode()


class InboundDelivery(Struct, frozen=True, kw_only=True):
    """A routed delivery, its verdicts and the seats it woke. Recorded once for the fleet."""

    vendor: str
    delivery: str
    event: str
    size: int
    verdicts: tuple[str, ...] = ()
    woken: tuple[str, ...] = ()


class OperatorActed(Struct, frozen=True, kw_only=True):
    """An operator ran a command on a node. Records who, the verb and the target, never arguments.

    `via` is the node whose socket received the command, if that was another node.
    """

    actor: str
    uid: int
    verb: str
    target: str
    outcome: str
    summary: str
    via: str = ""


class SeatPaused(Struct, frozen=True, kw_only=True):
    """An operator paused the seat `agent_role`. Published once per change.

    Amending a pause to stop the running turn is a change too.
    """

    actor: str
    agent_role: str
    summary: str
    stop_running: bool = False


class SeatResumed(Struct, frozen=True, kw_only=True):
    """An operator resumed a paused seat."""

    actor: str
    agent_role: str
    summary: str


class OrgStarted(Struct, frozen=True, kw_only=True):
    """This node started to serve the company."""

    company: str
    seats: tuple[str, ...] = field(default=())


class OrgStopped(Struct, frozen=True, kw_only=True):
    """The node has drained. `interrupted` lists conversations whose turns it did not wait for."""

    company: str
    interrupted: tuple[str, ...] = ()
