"""What a turn did with models and tools."""

from datetime import datetime

from msgspec import UNSET, Struct, UnsetType

from crewlet.events.event_type import Body, event_type
from crewlet.events.phases import Refusal, Round, Spend, ToolUse


class _OfPhase(Body, frozen=True, kw_only=True):
    turn_id: str
    agent_role: str
    phase: str
    iteration: int
    conversation_key: str = ""


@event_type("agent_phase_started", "system")
class AgentPhaseStarted(_OfPhase, frozen=True, kw_only=True):
    """A phase of a turn began. `iteration` numbers the phases of one attempt, from 1."""

    summary: str


@event_type(
    "agent_turn_progress", None, not_stored="`agent_phase_completed` has the rounds and tool calls"
)
class AgentTurnProgress(_OfPhase, frozen=True, kw_only=True):
    """A model answered for the `round`-th time in a phase. `spend` is that round's."""

    round: int
    model: str
    spend: Spend
    summary: str


class BudgetMeter(Struct, frozen=True, kw_only=True):
    """One limit in its current window. Amounts are in `unit`."""

    scope: str
    window: str
    unit: str
    limit: float
    spent: float
    reserved: float
    resets_at: datetime


@event_type(
    "budget_meters", None, not_stored="it is a current reading, which `crewlet budget ls` gives"
)
class BudgetMeters(Body, frozen=True, kw_only=True):
    """The budgets as one node has read them. The next report replaces this one."""

    meters: tuple[BudgetMeter, ...]
    summary: str


@event_type("agent_phase_completed", "system", spends=True)
class AgentPhaseCompleted(_OfPhase, frozen=True, kw_only=True):
    """A phase ended. It has the span of its `agent_phase_started`.

    A failed phase has an `error_kind`; if that is `refusal`, it also has a `refusal`.
    """

    started_at: datetime
    duration_s: float
    rounds: tuple[Round, ...]
    tool_calls: tuple[ToolUse, ...]
    spend: Spend
    failed: bool = False
    error_kind: str = ""
    reason: str = ""
    refusal: Refusal | UnsetType = UNSET
    summary: str = ""


@event_type("auxiliary_spend", "system", spends=True, in_feed=False)
class AuxiliarySpend(Body, frozen=True, kw_only=True):
    """Model requests that served a turn without being its work, such as a compaction."""

    turn_id: str
    agent_role: str
    conversation_key: str = ""
    purpose: str
    started_at: datetime
    duration_s: float
    rounds: tuple[Round, ...]
    spend: Spend
    summary: str


@event_type("prompt.size", "system")
class PromptSize(_OfPhase, frozen=True, kw_only=True):
    """The size of a phase's first request. `message_bytes` counts answers and tool results."""

    system_bytes: int
    user_bytes: int
    message_bytes: int
    tool_bytes: int
    tool_count: int
    approx_tokens: int
    summary: str


@event_type("provider_fallback", "system")
class ProviderFallback(_OfPhase, frozen=True, kw_only=True):
    """A request passed over a model of the chain. `to_provider_key` is empty for the last one.

    `benched`: the model was not asked, because it failed a short time ago.
    """

    from_provider_key: str
    to_provider_key: str
    error_kind: str
    reason: str
    benched: bool
    summary: str
