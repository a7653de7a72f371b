"""The lists of event types. Those that the engine publishes derive from the classes in `bodies`."""

from typing import Final, get_args

from crewlet.events import bodies
from crewlet.events.event_type import Body, EventType
from crewlet.events.event_type import Category as Category

CATEGORIES: Final[tuple[Category, ...]] = get_args(Category)

DECLARED: Final[dict[str, EventType]] = {
    one.name: one
    for body in vars(bodies).values()
    if isinstance(body, type) and issubclass(body, Body)
    for one in body.TYPES
}

# A new type needs no constant here: use the `TYPE` of its body.
TASK_ASSIGNED: Final = bodies.TaskAssigned.TYPE
TASK_ENDED: Final = bodies.TaskEnded.TYPE
SCHEDULED_TASK_FIRED: Final = bodies.ScheduledTaskFired.TYPE
RUN_STARTED: Final = bodies.RunStarted.TYPE
RUN_CLARIFICATION_REQUESTED: Final = bodies.RunAsked.TYPE
RUN_COMPLETED: Final = bodies.RUN_COMPLETED
RUN_FAILED: Final = bodies.RUN_FAILED
RUN_ANSWERED: Final = bodies.RunAnswered.TYPE
A2A_CHANNEL_OPENED: Final = bodies.A2AChannelOpened.TYPE
A2A_MESSAGE_SENT: Final = bodies.A2AMessageSent.TYPE
A2A_CHANNEL_CLOSED: Final = bodies.A2AChannelClosed.TYPE
A2A_REQUEST: Final = bodies.A2ARequest.TYPE
A2A_MESSAGE: Final = bodies.A2AMessage.TYPE
EXTERNAL_NOTIFICATION: Final = bodies.ExternalNotification.TYPE
NOTIFICATION_SKIPPED: Final = bodies.NotificationSkipped.TYPE
NOTIFICATIONS_COALESCED: Final = bodies.NotificationsCoalesced.TYPE
TURN_TRIGGER_SKIPPED: Final = bodies.TurnTriggerSkipped.TYPE
AGENT_TURN_STARTED: Final = bodies.AgentTurnStarted.TYPE
AGENT_TURN_COMPLETED: Final = bodies.AgentTurnCompleted.TYPE
AGENT_TURN_STEERED: Final = bodies.AgentTurnSteered.TYPE
AGENT_TURN_STOPPED: Final = bodies.AgentTurnStopped.TYPE
AGENT_PHASE_STARTED: Final = bodies.AgentPhaseStarted.TYPE
AGENT_PHASE_COMPLETED: Final = bodies.AgentPhaseCompleted.TYPE
ANSWER_POSTED: Final = bodies.ANSWER_POSTED
ANSWER_NOT_POSTED: Final = bodies.ANSWER_NOT_POSTED
PROMPT_SIZE: Final = bodies.PromptSize.TYPE
AUXILIARY_SPEND: Final = bodies.AuxiliarySpend.TYPE
PROVIDER_FALLBACK: Final = bodies.ProviderFallback.TYPE
LLM_UNAVAILABLE: Final = bodies.LlmUnavailable.TYPE
BUDGET_EXHAUSTED: Final = bodies.BudgetWindowFull.TYPE
TURN_GUARD_BREACH: Final = bodies.TurnGuardBreach.TYPE
INBOUND_DELIVERY: Final = bodies.InboundDelivery.TYPE
RAW_WEBHOOK: Final = bodies.RawWebhook.TYPE
ORG_STARTED: Final = bodies.OrgStarted.TYPE
ORG_STOPPED: Final = bodies.OrgStopped.TYPE
CONFIG_REVISION_ACTIVATED: Final = bodies.ConfigRevisionActivated.TYPE
CONFIG_REVISION_APPLIED: Final = bodies.ConfigRevisionApplied.TYPE
OPERATOR_ACTED: Final = bodies.OperatorActed.TYPE
SEAT_PAUSED: Final = bodies.SeatPaused.TYPE
SEAT_RESUMED: Final = bodies.SeatResumed.TYPE
DEAD_LETTER_STORED: Final = bodies.DeadLetterStored.TYPE
SEAT_RETIREMENT_SCHEDULED: Final = bodies.SeatRetirementScheduled.TYPE
SEAT_RETIRED: Final = bodies.SeatRetired.TYPE
TURN_COMPLETED: Final = bodies.TurnCompleted.TYPE

_RESERVED: Final[dict[str, Category]] = {
    "decision_requested": "decision",
    "decision_resolved": "decision",
    "contribution_requested": "decision",
    "contribution_received": "decision",
}
"""Reserved for extensions. The engine publishes none of them, and stores them if an extension does.
Its own seats discuss decisions in chat and request them through work items."""

_LEARNING_PREFIXES: Final = ("skill_", "compaction_")

NOT_STORED: Final[dict[str, str]] = {
    **{name: one.not_stored for name, one in DECLARED.items() if one.category is None},
    "sandbox_answer_given": "`sandbox_run_answered` records an answer that a run has taken",
    "agent_spawned": "it would repeat for each seat at every start and move",
    "agent_terminated": "it would repeat for each seat at every stop and move",
}
"""The types that are left out of the event store on purpose, each with its reason."""

LIVE_ONLY: Final = (bodies.AgentTurnProgress.TYPE, bodies.BudgetMeters.TYPE)
"""Sent to `crewlet.live.TYPE`, and kept by neither the broker nor the event store."""

NOT_IN_FEED: Final = tuple(name for name, one in DECLARED.items() if not one.in_feed)
"""Stored types that the live feed never has. A filter with `feed_only` leaves them out."""


def of(name: str) -> EventType:
    """Return what is known of any type. One that is not published or reserved has no category."""
    if declared := DECLARED.get(name):
        return declared
    learning = name.startswith(_LEARNING_PREFIXES)
    return EventType(name, _RESERVED.get(name, "learning" if learning else None))


def category(event_type: str) -> Category | None:
    """Return the category of a published or reserved type, or None for any other."""
    return of(event_type).category


def reserved_types() -> tuple[str, ...]:
    """Return the reserved types. `*` stands for any ending."""
    return (*_RESERVED, *(f"{prefix}*" for prefix in _LEARNING_PREFIXES))


def published_types() -> tuple[str, ...]:
    return tuple(name for name, one in DECLARED.items() if one.category)
