"""Derives a node's metrics from the events that it publishes.

They are kept as plain numbers. The Prometheus and OTLP exporters read them when they are asked.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from crewlet import topics
from crewlet.company import Company
from crewlet.events import Event, types
from crewlet.events.phases import Round, ToolUse
from crewlet.features.monitoring.telemetry import instruments as names
from crewlet.features.monitoring.telemetry.instruments import Instrument
from crewlet.features.monitoring.telemetry.providers import provider_name

type Labels = tuple[str, ...]
type Values = Mapping[Instrument, Mapping[Labels, float]]

MAX_NAMES: Final = 50
"""The most names of models, of providers and of errors that become labels.

Handlers choose these names freely, and each makes a new series. Further ones count as OTHER.
"""

OTHER: Final = "_OTHER"

FAILED: Final = ("nak", "abandon", "unavailable", "misconfigured")
OUTCOMES: Final = ("ack", "defer", "suspend", "stopped", "over_budget", *FAILED)

_ANY_SEAT: Final = topics.INBOXES.replace("*", "{handle}")
_AGENT: Final = topics.AGENT.removesuffix(">")
_EVENTS: Final = topics.EVENTS.removesuffix(">")
_BOXES: Final = {box: f"{_AGENT}{{handle}}.{box}" for box in ("inbox", "control", "reflect")}
_ANY_EVENT: Final = _EVENTS + "{type}"


class Histogram:
    """`counts` has one entry for each bound, and a last one for larger values."""

    __slots__ = ("counts", "sum")

    def __init__(self, bounds: int) -> None:
        self.counts = [0] * (bounds + 1)
        self.sum = 0.0


class Counts:
    """The counters and histograms of one node. `on_publish` is a listener of its publisher.

    If `forward` is set, it gets each value of a histogram too. OpenTelemetry can poll a counter,
    but must be handed a histogram's values one by one.
    """

    def __init__(self) -> None:
        # Series that start at 0 let a rate show their first increment.
        self.counters: dict[Instrument, dict[Labels, float]] = {
            names.SENT: {(one,): 0 for one in (*_BOXES.values(), _ANY_EVENT, topics.INBOUND)},
            names.CONSUMED: {(_ANY_SEAT,): 0, (topics.INBOUND,): 0},
            names.TURNS: {(outcome,): 0 for outcome in OUTCOMES},
            names.TOOL_CALLS: {("ok",): 0, ("failed",): 0},
            names.COST: {},
        }
        self.histograms: dict[Instrument, dict[Labels, Histogram]] = {
            one: {} for one in names.ALL if one.kind == "histogram"
        }
        self.forward: Callable[[Instrument, Labels, float], None] | None = None
        self._models: set[str] = set()
        self._providers: set[str] = set()
        self._errors: set[str] = set()
        self._readers: Mapping[str, Callable[[Event], None]] = {
            types.AGENT_TURN_STARTED: self._turn_started,
            types.AGENT_TURN_COMPLETED: self._turn_completed,
            types.AGENT_PHASE_COMPLETED: self._spent,
            types.AUXILIARY_SPEND: self._spent,
            types.INBOUND_DELIVERY: self._routed,
        }

    async def follow(self, company: Company) -> None:
        """Start the series of the company's models at 0."""
        for provider, model in _models_of(company):
            labels = self._labels(provider, model[:200])
            self._add(names.COST, labels[:1], 0)
            self._histogram(names.MODEL_DURATION, (*labels, ""))
            for kind in ("input", "output"):
                self._histogram(names.TOKENS, (*labels, kind))

    def on_publish(self, topic: str, event: Event) -> None:
        self._add(names.SENT, (_template(topic),), 1)
        if (read := self._readers.get(event.type)) is not None:
            read(event)

    def _turn_started(self, event: Event) -> None:
        self._add(names.CONSUMED, (_ANY_SEAT,), len(event.value("triggers", list, [])))

    def _routed(self, event: Event) -> None:
        self._add(names.CONSUMED, (topics.INBOUND,), 1)

    def _turn_completed(self, event: Event) -> None:
        outcome = event.value("outcome", str, "")
        self._add(names.TURNS, (outcome,), 1)
        error = outcome if outcome in FAILED else ""
        self._observe(names.TURN_DURATION, (_ANY_SEAT, error), event.value("duration_s", float, 0))

    def _spent(self, event: Event) -> None:
        for one in event.value("rounds", tuple[Round, ...], ()):
            labels = self._labels(one.provider, one.model)
            error = _capped(one.error_kind, self._errors)
            self._observe(names.MODEL_DURATION, (*labels, error), one.ms / 1000)
            if one.tokens:
                self._observe(names.TOKENS, (*labels, "input"), one.input_tokens)
                self._observe(names.TOKENS, (*labels, "output"), one.output_tokens)
            if one.cost_usd is not None:
                self._add(names.COST, labels[:1], one.cost_usd)
        for use in event.value("tool_calls", tuple[ToolUse, ...], ()):
            self._add(names.TOOL_CALLS, ("failed" if use.failed else "ok",), 1)

    def _labels(self, provider: str, model: str) -> Labels:
        name = provider_name(provider, model)
        return _capped(model, self._models), _capped(name, self._providers)

    def _histogram(self, instrument: Instrument, labels: Labels) -> Histogram:
        series = self.histograms[instrument]
        if (histogram := series.get(labels)) is None:
            histogram = series[labels] = Histogram(len(instrument.bounds))
        return histogram

    def _add(self, counter: Instrument, labels: Labels, amount: float) -> None:
        series = self.counters[counter]
        series[labels] = series.get(labels, 0) + amount

    def _observe(self, instrument: Instrument, labels: Labels, value: float) -> None:
        value = max(0.0, value)  # the clock may be set back during a turn
        histogram = self._histogram(instrument, labels)
        histogram.counts[bisect_left(instrument.bounds, value)] += 1
        histogram.sum += value
        if self.forward is not None:
            self.forward(instrument, labels, value)


def _models_of(company: Company) -> Iterator[tuple[str, str]]:
    """Yield the provider and the name of each model that the company file names."""
    yield from ((one.provider, one.endpoint.model) for one in company.models.values())
    for spec in filter(None, (company.handler, *(seat.handler for seat in company.seats))):
        if spec.openai is not None:
            yield "openai", spec.openai.model
        if spec.program is not None and spec.program.model:
            yield "", spec.program.model


def _template(topic: str) -> str:
    """Return the topic without its seat or event type, so that there are few distinct labels."""
    if topic.startswith(_EVENTS):
        return _ANY_EVENT
    if topic.startswith(_AGENT):
        return _BOXES.get(topic.rpartition(".")[2], OTHER)
    return topic if topic == topics.INBOUND else OTHER


def _capped(name: str, known: set[str]) -> str:
    """Return `name` and add it to `known`, or return OTHER if `known` is full."""
    if name and name not in known:
        if len(known) >= MAX_NAMES:
            return OTHER
        known.add(name)
    return name
