"""Exports the events and turns of a node as OpenTelemetry spans.

Each event already carries a trace id, a span id and its parent's span id. The exported span must
have those ids, or the spans of different nodes would not form one tree. The SDK takes ids only from
an id generator, so `EventIds` replaces the generator of crewlet's tracer.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import structlog
from opentelemetry import context as otel_context
from opentelemetry import trace as otel

from actors.delivery import Ack, Nak
from actors.ports import Clock
from crewlet.broker.queue.decode import event_of
from crewlet.events import Event, Trace
from crewlet.features.monitoring.telemetry.spans import Span, TurnEnd, event_spans, turn_spans
from crewlet.turns.attempt import ABANDONED, MISCONFIGURED, UNAVAILABLE, Attempt, Settlement

SCOPE: Final = "crewlet"

MAX_REMEMBERED_SPANS: Final = 4096
"""How many span ids are kept to recognise an event that is published again."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_IDS: Final = re.compile(r"[0-9a-f]{32}-[0-9a-f]{16}-([0-9a-f]{16})?")
"""A valid trace id, span id and optional parent span id, joined by dashes."""
_wanted: Final[ContextVar[Trace | None]] = ContextVar("crewlet_span_ids", default=None)
"""The ids that `EventIds` returns. It is set only while `Tracing._write` starts a span."""

log = structlog.get_logger(__name__)


class EventIds:
    """An SDK `IdGenerator` that returns the ids of the span being written, else `fallback`'s."""

    def __init__(self, fallback: Any) -> None:
        self._fallback = fallback

    def generate_trace_id(self) -> int:
        wanted = _wanted.get()
        return int(wanted.trace_id, 16) if wanted else int(self._fallback.generate_trace_id())

    def generate_span_id(self) -> int:
        wanted = _wanted.get()
        return int(wanted.span_id, 16) if wanted else int(self._fallback.generate_span_id())

    def is_trace_id_random(self) -> bool:
        return False  # the id of a scheduled task's trace is derived


class Tracing:
    """Writes each span when it has ended.

    With `content`, the span of a turn includes the turn's input and answer.
    """

    def __init__(self, provider: otel.TracerProvider, clock: Clock, *, content: bool) -> None:
        self.tracer = provider.get_tracer(SCOPE)
        self._sampler = getattr(provider, "sampler", None)
        self._clock = clock
        self._content = content
        self._written: dict[str, None] = {}
        # Only this tracer is changed; the provider's other tracers keep their generator.
        generator = getattr(self.tracer, "id_generator", None)
        if generator is not None and not isinstance(generator, EventIds):
            setattr(self.tracer, "id_generator", EventIds(generator))  # noqa: B010 - not in the API
        elif generator is None and not isinstance(self.tracer, otel.NoOpTracer):
            log.warning(
                "span_ids_not_kept",
                reason="the tracer provider is not the OpenTelemetry SDK's and chooses its own "
                "span ids, so crewlet's spans will not be nested",
            )

    def samples(self, trace_id: str) -> bool:
        """Whether the provider's sampler keeps a trace that begins on this node."""
        if self._sampler is None:
            return True
        result = self._sampler.should_sample(otel_context.Context(), int(trace_id, 16), SCOPE)
        return bool(result.decision.is_sampled())

    def on_publish(self, topic: str, event: Event) -> None:
        """Write the spans of an event that this node publishes, once for each event."""
        span_id = event.trace.span_id
        if span_id in self._written:
            return
        # The span of a webhook request, or of the embedding program, is exported by its owner.
        current_span_id = otel.format_span_id(otel.get_current_span().get_span_context().span_id)
        for span in event_spans(topic, event, self._clock.now()):
            if span.trace.span_id != current_span_id:
                self._write(span)
            self._written[span_id] = None
        if len(self._written) > MAX_REMEMBERED_SPANS:
            del self._written[next(iter(self._written))]

    async def run_turn(
        self, attempt: Attempt, run: Callable[[Attempt], Awaitable[Settlement]]
    ) -> Settlement:
        """Run the attempt with its span as the current one, so that a handler's spans nest."""
        if not _is_valid(attempt.trace):
            return await run(attempt)
        token = otel_context.attach(otel.set_span_in_context(_reference(attempt.trace)))
        result: Settlement | BaseException | None = None
        try:
            result = await run(attempt)
            return result
        except (Exception, asyncio.CancelledError) as error:
            result = error
            raise
        finally:
            if result is not None:  # None: the coroutine was closed, in another context
                otel_context.detach(token)
                self._turn_ended(attempt, result)

    def _turn_ended(self, attempt: Attempt, result: Settlement | BaseException) -> None:
        try:
            triggers = [event_of(message) for message in attempt.work.messages]
            turn = attempt.turn
            end = self._end_of(attempt, result)
            text = turn.text if self._content else ""
            agent_id = attempt.work.seat.agent_id
            trace = attempt.trace
            for span in turn_spans(turn, agent_id, trace, triggers, attempt.started, end, text):
                self._write(span)
        except Exception:  # a span processor of the embedding program must not fail the turn
            log.exception("span_not_written", turn=attempt.turn.turn_id)

    def _end_of(self, attempt: Attempt, result: Settlement | BaseException) -> TurnEnd:
        """Describe how the attempt ended. A cancelled attempt counts as deferred, not as failed."""
        at = self._clock.now()
        spend = attempt.context.state.spend()
        if isinstance(result, asyncio.CancelledError):
            return TurnEnd(at=at, outcome="defer", spend=spend)
        if isinstance(result, BaseException):
            return TurnEnd(at=at, outcome=type(result).__name__, failed=True, spend=spend)
        settled = result.settled
        answer, reason = (settled.answer, "") if isinstance(settled, Ack) else ("", settled.reason)
        failures = (ABANDONED, UNAVAILABLE, MISCONFIGURED)
        return TurnEnd(
            at=at,
            outcome=result.outcome_name,
            failed=isinstance(settled, Nak) or result.outcome_name in failures,
            spend=spend,
            answer=(answer or "") if self._content else "",
            reason=reason if self._content else "",
        )

    def _write(self, span: Span) -> None:
        """Start and end the span at once, with its own ids and times.

        A span with invalid ids is dropped, and so is a root span that is not sampled.
        """
        trace = span.trace
        if not _is_valid(trace) or not (trace.sampled or trace.parent_span_id):
            return
        context = otel_context.Context()
        if trace.parent_span_id:
            parent = Trace(trace.trace_id, trace.parent_span_id, sampled=trace.sampled)
            context = otel.set_span_in_context(_reference(parent), context)
        attributes = {**span.attributes, "error.type": span.error}
        token = _wanted.set(trace)
        try:
            started = self.tracer.start_span(
                span.name,
                context,
                span.kind,
                {key: value for key, value in attributes.items() if value != ""},
                [otel.Link(_reference(t).get_span_context()) for t in span.links if _is_valid(t)],
                _nanoseconds(span.start),
            )
        finally:
            _wanted.reset(token)
        if span.error:
            started.set_status(otel.StatusCode.ERROR, span.description or None)
        started.end(_nanoseconds(max(span.start, span.end)))


def _is_valid(trace: Trace) -> bool:
    """Whether the ids have OpenTelemetry's form. Other publishers may send any text as ids."""
    return _IDS.fullmatch(f"{trace.trace_id}-{trace.span_id}-{trace.parent_span_id}") is not None


def _reference(trace: Trace) -> otel.Span:
    """Return a span that records nothing and only carries the ids, for a parent or a link."""
    flags = otel.TraceFlags(int(trace.sampled))
    ids = int(trace.trace_id, 16), int(trace.span_id, 16)
    return otel.NonRecordingSpan(otel.SpanContext(*ids, is_remote=False, trace_flags=flags))


def _nanoseconds(moment: datetime) -> int:
    """Return the Unix time in nanoseconds, clamped to the range that OTLP allows.

    A handler may report any time, and one time out of range would fail the whole batch.
    """
    return min(max(0, (moment - _EPOCH) // timedelta(microseconds=1) * 1000), 2**63 - 1)
