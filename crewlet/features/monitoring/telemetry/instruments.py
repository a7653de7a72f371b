"""The table of metrics. Prometheus, OTLP and the tests of the docs and of grafana/ read it.

Names follow OpenTelemetry's messaging and gen_ai conventions. No label names a seat or a
conversation, so the number of series does not grow with the company.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

_SUFFIXES: Final = {"s": "_seconds", "By": "_bytes"}
"""What Prometheus appends to a metric's name for its unit."""

_MODEL_S: Final = tuple(0.01 * 2**n for n in range(16))
"""The histograms' bounds: for a model request's seconds, a turn's seconds, and tokens."""
_TURN_S: Final = (0.01, 0.05, 0.25, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0, 3600.0)
_TOKENS: Final = tuple(float(4**n) for n in range(12))


@dataclass(frozen=True, eq=False)
class Instrument:
    """One metric. `fixed` are labels with one value, and `bounds` a histogram's upper bounds."""

    name: str
    kind: Literal["counter", "gauge", "histogram"]
    unit: str
    about: str
    labels: tuple[str, ...] = ()
    fixed: Mapping[str, str] = field(default_factory=dict)
    bounds: tuple[float, ...] = ()

    @property
    def prometheus_name(self) -> str:
        """The name that Prometheus also gives this metric when it arrives by OTLP."""
        total = "_total" if self.kind == "counter" else ""
        return self.name.replace(".", "_") + _SUFFIXES.get(self.unit, "") + total

    def attributes(self, values: tuple[str, ...]) -> dict[str, str]:
        """Return the labels of one series. An empty value means that the label is absent."""
        named = zip(self.labels, values, strict=True)
        return {**self.fixed, **{name: value for name, value in named if value}}


def _messaging(operation: str) -> dict[str, str]:
    return {"messaging.system": "nats", "messaging.operation.name": operation}


_TEMPLATE: Final = "messaging.destination.template"
_MODEL: Final = "gen_ai.request.model"
_PROVIDER: Final = "gen_ai.provider.name"
_CHAT: Final = {"gen_ai.operation.name": "chat"}

SENT: Final = Instrument(
    "messaging.client.sent.messages",
    "counter",
    "{message}",
    "Messages and events that the broker took from this node.",
    (_TEMPLATE,),
    _messaging("send"),
)
CONSUMED: Final = Instrument(
    "messaging.client.consumed.messages",
    "counter",
    "{message}",
    "Messages that were given to a turn, and webhooks that were routed.",
    (_TEMPLATE,),
    _messaging("process"),
)
TURN_DURATION: Final = Instrument(
    "messaging.process.duration",
    "histogram",
    "s",
    "Duration of turns.",
    (_TEMPLATE, "error.type"),
    _messaging("process"),
    _TURN_S,
)
TOKENS: Final = Instrument(
    "gen_ai.client.token.usage",
    "histogram",
    "{token}",
    "Tokens of each model request.",
    (_MODEL, _PROVIDER, "gen_ai.token.type"),
    _CHAT,
    _TOKENS,
)
MODEL_DURATION: Final = Instrument(
    "gen_ai.client.operation.duration",
    "histogram",
    "s",
    "Duration of model requests.",
    (_MODEL, _PROVIDER, "error.type"),
    _CHAT,
    _MODEL_S,
)
COST: Final = Instrument(
    "crewlet.cost.usd", "counter", "{USD}", "Cost of model requests with a known price.", (_MODEL,)
)
TOOL_CALLS: Final = Instrument(
    "crewlet.tool.calls", "counter", "{call}", "Tool calls.", ("outcome",)
)
TURNS: Final = Instrument("crewlet.turns", "counter", "{turn}", "Turns that ended.", ("outcome",))
RUNNING: Final = Instrument("crewlet.running.turns", "gauge", "{turn}", "Turns that run now.")
SEATS: Final = Instrument("crewlet.seats", "gauge", "{seat}", "Agent seats.", ("state",))
WAITING: Final = Instrument(
    "crewlet.mail.waiting", "gauge", "{message}", "Messages that were never delivered."
)
IN_FLIGHT: Final = Instrument(
    "crewlet.mail.in_flight", "gauge", "{message}", "Messages in a turn or waiting for a retry."
)
OLDEST: Final = Instrument(
    "crewlet.mail.oldest", "gauge", "s", "Age of the oldest message that is not settled."
)
DEAD_LETTERS: Final = Instrument(
    "crewlet.dead_letters", "gauge", "{message}", "Stored dead letters, up to 1,000."
)
REFUSED: Final = Instrument(
    "crewlet.webhooks.refused", "counter", "{request}", "Refused webhooks.", ("source", "code")
)
WRITTEN: Final = Instrument(
    "crewlet.record.written", "counter", "{event}", "Events that the event store wrote."
)
DROPPED: Final = Instrument(
    "crewlet.record.dropped", "counter", "{event}", "Events that the event store dropped."
)
RECORD_SIZE: Final = Instrument(
    "crewlet.record.size", "gauge", "By", "Size of the event store's files."
)
READS: Final = Instrument("crewlet.history.reads", "counter", "{read}", "History reads.")
PARTIAL: Final = Instrument(
    "crewlet.history.partial", "counter", "{read}", "History reads from which a node was missing."
)
_DOMAIN: Final = ("domain",)
LOG_SERVING: Final = Instrument(
    "crewlet.log.serving", "gauge", "{copy}", "1 if the copy answers a default read.", _DOMAIN
)
LOG_SEQUENCE: Final = Instrument(
    "crewlet.log.sequence", "gauge", "{record}", "Sequence of the last applied record.", _DOMAIN
)
LOG_LAG: Final = Instrument(
    "crewlet.log.lag", "gauge", "{record}", "Records not yet applied; absent if unknown.", _DOMAIN
)
LOG_RETAINED: Final = Instrument(
    "crewlet.log.retained", "gauge", "{record}", "Records that this node cannot apply.", _DOMAIN
)
LOG_SIZE: Final = Instrument("crewlet.log.size", "gauge", "By", "Size of the state log.", _DOMAIN)
LOG_CEILING: Final = Instrument(
    "crewlet.log.ceiling", "gauge", "By", "Size at which the state log is full.", _DOMAIN
)
LOG_READS: Final = Instrument(
    "crewlet.log.reads", "counter", "{read}", "State log reads.", (*_DOMAIN, "level", "outcome")
)
LOG_WRITES: Final = Instrument(
    "crewlet.log.writes", "counter", "{write}", "State log writes.", (*_DOMAIN, "outcome")
)
ALARM: Final = Instrument(
    "crewlet.alarm", "gauge", "{alarm}", "Alarms that are raised now.", ("code",)
)
INFO: Final = Instrument(
    "crewlet.node.info", "gauge", "{node}", "Always 1.", ("node", "company", "version")
)

ALL: Final = tuple(value for value in list(globals().values()) if isinstance(value, Instrument))
