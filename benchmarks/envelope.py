"""Events and publishers for other benchmarks, and the steps of an event that `machine` times."""

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Final

from actors.system import SystemClock
from benchmarks.pull import events
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.port import CompanyBroker
from crewlet.events import Event, decode, encode
from crewlet.queue import Publisher

LISTENERS: Final = 10


def maker(body: bytes) -> Callable[[], Event]:
    """A factory of events that are as long as `body`, each with a new id."""
    like = decode(body)
    fields = {"text": like.value("text", str, "")}
    at = datetime(2026, 1, 1, tzinfo=UTC)
    return lambda: Event.new(like.type, at=at, trace=like.trace, payload=like.payload, body=fields)


def publisher(broker: CompanyBroker, listeners: int) -> Publisher:
    made = Publisher(broker, node_id="node", clock=SystemClock())
    for _ in range(listeners):
        made.add_listener(_heard)
    return made


def _heard(topic: str, event: Event) -> None:
    """A listener that filters for another event type."""
    _ = event.type == "something else"


def steps() -> Mapping[str, Callable[[], object]]:
    """The steps that an event of 500 bytes passes through, without a broker."""
    body = events(1, 1)[0]
    event, told = decode(body), publisher(MemoryBroker().client("node"), LISTENERS)
    return {
        "an event made": maker(body),
        "an event stamped and encoded": lambda: encode(event.stamped("node")),
        "an event decoded": lambda: decode(body),
        f"an event told to {LISTENERS} listeners": lambda: told._notify_listeners("topic", event),
    }
