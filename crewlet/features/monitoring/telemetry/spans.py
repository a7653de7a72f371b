"""Describes the spans of events and turns by OpenTelemetry's conventions. No I/O.

Every span has the id that its event carries, so the exported trace has the shape of the recorded
one. Rounds, tool calls and deliveries have no event; their ids derive from their parent's.
"""

import hashlib
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

import msgspec
from msgspec import Struct
from opentelemetry.trace import SpanKind

from crewlet import topics
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import AgentPhaseCompleted, AuxiliarySpend
from crewlet.events.phases import Round, Spend, ToolUse
from crewlet.features.monitoring.telemetry.providers import provider_name
from crewlet.turns.contract.turn import Turn

type Attributes = dict[str, str | int | float | tuple[str, ...]]

MAX_CONTENT: Final = 16_000
"""The most characters of an input or answer in a span. Collectors refuse large requests whole."""

LONGEST_SEND: Final = timedelta(minutes=1)
"""The longest span for a publish. An older event is only being relayed, so its span starts now."""

_PART_OF_ANOTHER_SPAN: Final = frozenset(
    {
        types.AGENT_TURN_STARTED,
        types.AGENT_TURN_COMPLETED,
        types.AGENT_PHASE_STARTED,
        types.PROMPT_SIZE,
    }
)
"""Events that get no span, because the span of their turn or phase covers them."""


class Span(Struct, frozen=True, kw_only=True):
    """A span to export. `error` is its `error.type`. Empty texts in `attributes` are left out."""

    name: str
    trace: Trace
    start: datetime
    end: datetime
    attributes: Attributes
    kind: SpanKind = SpanKind.INTERNAL
    error: str = ""
    description: str = ""
    links: tuple[Trace, ...] = ()


class TurnEnd(Struct, frozen=True, kw_only=True):
    """How an attempt ended. `answer` and `reason` are empty unless content is captured."""

    at: datetime
    outcome: str
    failed: bool = False
    spend: Spend | None = None
    answer: str = ""
    reason: str = ""


def event_spans(topic: str, event: Event, now: datetime) -> Iterator[Span]:
    """Yield the spans of an event that was stored under `topic` at `now`.

    A completed phase has a span, with one below it for each model call and tool call. A message to
    a mailbox has a `send` span. Most other events have a span of no length.
    """
    if event.type == types.AGENT_PHASE_COMPLETED:
        phase = event.read(AgentPhaseCompleted)
        yield _phase(event, phase.phase, phase, phase.error_kind)
        yield from _calls(event, phase.rounds, phase.tool_calls)
    elif event.type == types.AUXILIARY_SPEND:
        spent = event.read(AuxiliarySpend)
        yield _phase(event, spent.purpose, spent, "")
        yield from _calls(event, spent.rounds, ())
    elif not topic.startswith(topics.EVENTS.removesuffix(">")):
        yield _send(topic, event, now)
    elif event.type not in _PART_OF_ANOTHER_SPAN:
        yield _instant(event)


def turn_spans(
    turn: Turn,
    agent_id: str,
    trace: Trace,
    triggers: Sequence[Event],
    start: datetime,
    end: TurnEnd,
    text: str = "",
) -> tuple[Span, Span]:
    """Return the spans of the delivery and of the attempt. `text` is the captured input.

    `triggers` are the messages that started the turn. Both spans are children of the first
    trigger's span. The attempt is not below the delivery, because the event `agent_turn_started`
    names the trigger as its parent (tests/contract.md 202).
    """
    handle = turn.seat.handle
    error = end.outcome if end.failed else ""
    inbox = topics.inbox_of(handle)
    delivery = _child_trace(trace, "process")
    process = Span(
        name=f"process {_template(inbox.topic)}",
        kind=SpanKind.CONSUMER,
        trace=msgspec.structs.replace(delivery, parent_span_id=trace.parent_span_id),
        start=start,
        end=end.at,
        error=error,
        links=tuple(event.trace for event in triggers[1:]),
        attributes={
            **_messaging("process", inbox.topic),
            "messaging.consumer.group.name": inbox.group,
            "messaging.batch.message_count": len(triggers),
            "messaging.message.id": triggers[0].id if len(triggers) == 1 else "",
        },
    )
    invoke = Span(
        name=f"invoke_agent {handle}",
        trace=trace,
        start=start,
        end=end.at,
        error=error,
        description=end.reason[:MAX_CONTENT],
        attributes={
            "gen_ai.operation.name": "invoke_agent",
            "gen_ai.provider.name": "crewlet",
            "gen_ai.agent.id": agent_id,
            "gen_ai.agent.name": handle,
            "gen_ai.conversation.id": turn.conversation.conversation_identity,
            "gen_ai.input.messages": _messages("user", text),
            "gen_ai.output.messages": _messages("assistant", end.answer, finish_reason="stop"),
            "crewlet.turn.id": turn.turn_id,
            "crewlet.attempt": turn.attempt,
            "crewlet.outcome": end.outcome,
            **({} if end.spend is None else _totals(end.spend)),
        },
    )
    return process, invoke


def _send(topic: str, event: Event, now: datetime) -> Span:
    is_fresh = timedelta() <= now - event.timestamp <= LONGEST_SEND
    return Span(
        name=f"send {_template(topic)}",
        kind=SpanKind.PRODUCER,
        trace=event.trace,
        start=event.timestamp if is_fresh else now,
        end=now,
        attributes={
            **_messaging("send", topic),
            "messaging.message.id": event.id,
            "crewlet.event.type": event.type,
        },
    )


def _instant(event: Event) -> Span:
    """Return a span of no length for a recorded event.

    It has only names and ids, because the event's summary may quote a message.
    """
    # The reason of a skip is a fixed phrase, so it is safe to export.
    is_skip = event.type == types.NOTIFICATION_SKIPPED
    return Span(
        name=event.type,
        trace=event.trace,
        start=event.timestamp,
        end=event.timestamp,
        attributes={
            "crewlet.event.id": event.id,
            "crewlet.event.type": event.type,
            "crewlet.seat": event.value("agent_role", str, ""),
            "crewlet.reason": event.value("reason", str, "") if is_skip else "",
        },
    )


def _phase(event: Event, name: str, body: AgentPhaseCompleted | AuxiliarySpend, error: str) -> Span:
    return Span(
        name=f"phase {name}",
        trace=event.trace,
        start=body.started_at,
        end=body.started_at + timedelta(seconds=body.duration_s),
        error=error,
        attributes={
            "crewlet.turn.id": body.turn_id,
            "crewlet.seat": body.agent_role,
            "crewlet.phase": name,
            **_totals(body.spend),
        },
    )


def _calls(event: Event, rounds: Sequence[Round], tools: Sequence[ToolUse]) -> Iterator[Span]:
    """Yield a span for each model call and each tool call of a phase."""
    for number, call in enumerate(rounds):
        start = call.started_at or event.timestamp
        yield Span(
            name=f"chat {call.model}".strip(),
            kind=SpanKind.CLIENT,
            trace=_child_trace(event.trace, f"round/{number}"),
            start=start,
            end=start + timedelta(milliseconds=call.ms),
            error=call.error_kind,
            attributes=_usage(call),
        )
    for number, use in enumerate(tools):
        start = use.started_at or event.timestamp
        yield Span(
            name=f"execute_tool {use.name}",
            trace=_child_trace(event.trace, f"tool/{number}"),
            start=start,
            end=start + timedelta(milliseconds=use.ms),
            error="tool_error" if use.failed else "",
            attributes={"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": use.name},
        )


def _usage(call: Round) -> Attributes:
    attributes: Attributes = {
        "gen_ai.operation.name": "chat",
        "gen_ai.provider.name": provider_name(call.provider, call.model),
        "gen_ai.request.model": call.model,
        "gen_ai.usage.input_tokens": call.input_tokens,
        "gen_ai.usage.output_tokens": call.output_tokens,
        "gen_ai.usage.cache_read.input_tokens": call.cached_tokens,
        "gen_ai.usage.cache_creation.input_tokens": call.cache_write_tokens,
        "gen_ai.usage.cache_write.input_tokens": call.cache_write_tokens,  # the newer name
        "crewlet.model": call.provider_key,
    }
    if call.stop_reason:
        attributes["gen_ai.response.finish_reasons"] = (call.stop_reason,)
    if call.cost_usd is not None:
        attributes["crewlet.cost_usd"] = call.cost_usd
    return attributes


def _totals(spend: Spend) -> Attributes:
    """Return the sums of a turn or phase as attributes.

    They are not named `gen_ai.usage.*`, because backends add those up over all spans, and would
    count twice.
    """
    return {"crewlet.total.tokens": spend.tokens, "crewlet.total.cost_usd": spend.cost_usd}


def _messaging(operation: str, topic: str) -> Attributes:
    return {
        "messaging.system": "nats",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
        "messaging.destination.template": _template(topic),
    }


def _template(topic: str) -> str:
    """Return the topic with `{handle}` for its seat, so that all seats share one span name."""
    if topics.handle_of(topic) is None:
        return topic
    root, namespace, _, box = topic.split(".")
    return ".".join((root, namespace, "{handle}", box))


def _messages(role: str, text: str, **more: str) -> str:
    """Return the text as the JSON of a `gen_ai.*.messages` attribute, or '' if it is empty."""
    parts = [{"type": "text", "content": text[:MAX_CONTENT].encode(errors="replace").decode()}]
    return msgspec.json.encode([{"role": role, "parts": parts, **more}]).decode() if text else ""


def _child_trace(parent: Trace, name: str) -> Trace:
    """Return the trace of a child span, with an id that derives from its parent's and `name`."""
    span_id = hashlib.sha256(f"{parent.span_id}/{name}".encode()).hexdigest()[:16]
    return Trace(parent.trace_id, span_id, parent.span_id, parent.sampled)
