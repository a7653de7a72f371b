"""W3C trace context (32 and 16 hex digits). Only the event envelope carries it."""

from collections.abc import Callable
from contextvars import Context, copy_context

from msgspec import Struct
from opentelemetry import context as otel_context
from opentelemetry import trace as otel
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from crewlet.events.ids import new_span, new_token

_propagator = TraceContextTextMapPropagator()

root_samplers: list[Callable[[str], bool]] = []
"""The samplers of this process's running nodes that export spans. The last one decides."""


def is_sampled(trace_id: str) -> bool:
    """Whether a trace that begins here is exported. Its events carry the decision to all nodes."""
    return all(samples(trace_id) for samples in root_samplers[-1:])


class Trace(Struct, frozen=True, gc=False):
    """An event's position in its trace: its own span and the parent span.

    `sampled` is the sampling decision of the trace's origin. Children keep it.
    """

    trace_id: str
    span_id: str
    parent_span_id: str = ""
    sampled: bool = True

    @staticmethod
    def root() -> Trace:
        """Start a new trace, so that an event without an open span can still be traced."""
        trace_id = new_token()
        return Trace(trace_id, new_span(), "", is_sampled(trace_id))

    @staticmethod
    def current() -> Trace:
        """Return the currently open span, else a new root."""
        context = otel.get_current_span().get_span_context()
        return Trace.of(context) if context.is_valid else Trace.root()

    @staticmethod
    def below_current() -> Trace:
        """Return a child of the currently open span, else a new root."""
        context = otel.get_current_span().get_span_context()
        return Trace.of(context).child() if context.is_valid else Trace.root()

    @staticmethod
    def of(context: otel.SpanContext, parent_span_id: str = "") -> Trace:
        """Return the position of an OpenTelemetry span."""
        return Trace(
            trace_id=otel.format_trace_id(context.trace_id),
            span_id=otel.format_span_id(context.span_id),
            parent_span_id=parent_span_id,
            sampled=context.trace_flags.sampled,
        )

    @staticmethod
    def joined(traceparent: str | None) -> Trace:
        """Return a child of a request's W3C `traceparent`, or a root if it has no valid one."""
        if not traceparent:
            return Trace.root()
        extracted = _propagator.extract({"traceparent": traceparent.strip()})
        context = otel.get_current_span(extracted).get_span_context()
        return Trace.of(context).child() if context.is_valid else Trace.root()

    def child(self) -> Trace:
        """Return a new child span."""
        if not self.trace_id:
            return Trace.root()
        return Trace(self.trace_id, new_span(), self.span_id, self.sampled)

    @property
    def traceparent(self) -> str:
        return f"00-{self.trace_id}-{self.span_id}-{'01' if self.sampled else '00'}"


def current_headers() -> dict[str, str]:
    """The `traceparent` by which another process continues the open span. Empty if none is open."""
    context = otel.get_current_span().get_span_context()
    return {"traceparent": Trace.of(context).traceparent} if context.is_valid else {}


def context_without_span() -> Context:
    """A copy of the caller's context variables, for work that outlives the caller's span."""
    context = copy_context()
    context.run(otel_context.attach, otel.set_span_in_context(otel.INVALID_SPAN))
    return context
