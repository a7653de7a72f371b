"""The event types that the engine publishes, and the category of each."""

from __future__ import annotations

from typing import Final, Literal, get_args

Category = Literal[
    "lifecycle", "task", "a2a", "decision", "notification", "learning", "system", "webhook"
]

CATEGORIES: Final[tuple[Category, ...]] = get_args(Category)

TASK_ASSIGNED: Final = "task_assigned"
SCHEDULED_TASK_FIRED: Final = "scheduled_task_fired"
RUN_STARTED: Final = "sandbox_run_started"
RUN_CLARIFICATION_REQUESTED: Final = "sandbox_clarification_requested"
RUN_COMPLETED: Final = "sandbox_run_completed"
RUN_FAILED: Final = "sandbox_run_failed"
RUN_ANSWERED: Final = "sandbox_run_answered"
A2A_CHANNEL_OPENED: Final = "a2a_channel_opened"
A2A_MESSAGE_SENT: Final = "a2a_message_sent"
A2A_CHANNEL_CLOSED: Final = "a2a_channel_closed"
A2A_REQUEST: Final = "a2a_request"
"""A question for a seat. Sent to its inbox, not recorded under this type."""
A2A_MESSAGE: Final = "a2a_message"
"""An answer for a seat. Sent to its inbox, not recorded under this type."""
EXTERNAL_NOTIFICATION: Final = "external_notification"
NOTIFICATION_SKIPPED: Final = "notification_skipped"
NOTIFICATIONS_COALESCED: Final = "notifications_coalesced"
TURN_TRIGGER_SKIPPED: Final = "turn_trigger_skipped"
AGENT_TURN_STARTED: Final = "agent_turn_started"
AGENT_TURN_COMPLETED: Final = "agent_turn_completed"
AGENT_TURN_STEERED: Final = "agent_turn_steered"
AGENT_TURN_STOPPED: Final = "agent_turn_stopped"
AGENT_PHASE_STARTED: Final = "agent_phase_started"
AGENT_PHASE_COMPLETED: Final = "agent_phase_completed"
ANSWER_POSTED: Final = "answer_posted"
ANSWER_NOT_POSTED: Final = "answer_not_posted"
PROMPT_SIZE: Final = "prompt.size"
AUXILIARY_SPEND: Final = "auxiliary_spend"
PROVIDER_FALLBACK: Final = "provider_fallback"
LLM_UNAVAILABLE: Final = "llm_unavailable"
BUDGET_EXHAUSTED: Final = "budget_exhausted"
TURN_GUARD_BREACH: Final = "turn.guard_breach"
INBOUND_DELIVERY: Final = "inbound_delivery"
RAW_WEBHOOK: Final = "raw_webhook"
"""A webhook for the router. Sent to its mailbox, not recorded under this type."""

ORG_STARTED: Final = "org_started"
ORG_STOPPED: Final = "org_stopped"
CONFIG_REVISION_ACTIVATED: Final = "config_revision_activated"
CONFIG_REVISION_APPLIED: Final = "config_revision_applied"
OPERATOR_ACTED: Final = "operator_acted"
SEAT_PAUSED: Final = "seat_paused"
SEAT_RESUMED: Final = "seat_resumed"
DEAD_LETTER_STORED: Final = "dead_letter_stored"
SEAT_RETIREMENT_SCHEDULED: Final = "seat_retirement_scheduled"
SEAT_RETIRED: Final = "seat_retired"
TURN_COMPLETED: Final = "turn_completed"
"""A finished turn, sent to the seat's reflect mailbox."""

_CATEGORY_OF: Final[dict[str, Category]] = {
    ORG_STARTED: "lifecycle",
    ORG_STOPPED: "lifecycle",
    OPERATOR_ACTED: "lifecycle",
    SEAT_PAUSED: "lifecycle",
    SEAT_RESUMED: "lifecycle",
    SEAT_RETIREMENT_SCHEDULED: "lifecycle",
    SEAT_RETIRED: "lifecycle",
    CONFIG_REVISION_ACTIVATED: "lifecycle",
    CONFIG_REVISION_APPLIED: "lifecycle",
    TASK_ASSIGNED: "task",
    SCHEDULED_TASK_FIRED: "task",
    RUN_STARTED: "task",
    RUN_CLARIFICATION_REQUESTED: "task",
    RUN_COMPLETED: "task",
    RUN_FAILED: "task",
    RUN_ANSWERED: "task",
    A2A_CHANNEL_OPENED: "a2a",
    A2A_MESSAGE_SENT: "a2a",
    A2A_CHANNEL_CLOSED: "a2a",
    EXTERNAL_NOTIFICATION: "notification",
    NOTIFICATION_SKIPPED: "notification",
    NOTIFICATIONS_COALESCED: "notification",
    TURN_TRIGGER_SKIPPED: "notification",
    ANSWER_POSTED: "notification",
    ANSWER_NOT_POSTED: "notification",
    TURN_COMPLETED: "learning",
    AGENT_TURN_STARTED: "system",
    AGENT_TURN_COMPLETED: "system",
    AGENT_TURN_STEERED: "system",
    AGENT_TURN_STOPPED: "system",
    AGENT_PHASE_STARTED: "system",
    AGENT_PHASE_COMPLETED: "system",
    PROMPT_SIZE: "system",
    AUXILIARY_SPEND: "system",
    PROVIDER_FALLBACK: "system",
    LLM_UNAVAILABLE: "system",
    BUDGET_EXHAUSTED: "system",
    TURN_GUARD_BREACH: "system",
    DEAD_LETTER_STORED: "system",
    INBOUND_DELIVERY: "webhook",
}

_RESERVED: Final[dict[str, Category]] = {
    "decision_requested": "decision",
    "decision_resolved": "decision",
    "contribution_requested": "decision",
    "contribution_received": "decision",
    "backup_requested": "lifecycle",
    "episode_written": "learning",
    "persist_decider_completed": "learning",
    "counterparty_profile_updated": "learning",
    "reflection_completed": "learning",
    "prefetch_summary": "learning",
    "knowledge_read": "learning",
    "subagent_batched": "system",
    "phase.tool_skill_blocked": "system",
    "skill_telemetry_write_failed": "system",
}
"""Reserved for extensions. The engine publishes none of them, and stores them if an extension does.
Its own seats discuss decisions in chat and request them through work items."""

_LEARNING_PREFIXES: Final = ("skill_", "compaction_")

NOT_STORED: Final[dict[str, str]] = {
    RAW_WEBHOOK: "`inbound_delivery` has the same bytes and the result of their routing",
    A2A_REQUEST: "`a2a_message_sent` has the question",
    A2A_MESSAGE: "`a2a_message_sent` has the answer, and `a2a_channel_closed` a failure",
    "sandbox_answer_given": "`sandbox_run_answered` records an answer that a run has taken",
    "agent_spawned": "it would repeat for each seat at every start and move",
    "agent_terminated": "it would repeat for each seat at every stop and move",
    "agent_turn_progress": "`agent_phase_completed` has the rounds and tool calls",
    "budget_meters": "it is a current reading, which `crewlet budget ls` gives",
}
"""The types that are left out of the event store on purpose, each with its reason."""

NOT_IN_FEED: Final = (AUXILIARY_SPEND, TASK_ASSIGNED, EXTERNAL_NOTIFICATION, TURN_COMPLETED)
"""Stored types that the live feed never has: the first is not activity, and the others go only to
mailboxes. A filter with `feed_only` leaves them out."""


def category(event_type: str) -> Category | None:
    """Return the category of a published or reserved type, or None for any other."""
    found = _CATEGORY_OF.get(event_type) or _RESERVED.get(event_type)
    return found or ("learning" if event_type.startswith(_LEARNING_PREFIXES) else None)


def reserved_types() -> tuple[str, ...]:
    """Return the reserved types. `*` stands for any ending."""
    return (*_RESERVED, *(f"{prefix}*" for prefix in _LEARNING_PREFIXES))


def published_types() -> tuple[str, ...]:
    return tuple(_CATEGORY_OF)
