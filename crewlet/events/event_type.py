"""How a body class states its event type, and how events of that type are stored and shown."""

from collections.abc import Callable
from typing import Any, ClassVar, Literal

from msgspec import Struct

from crewlet.events.envelope import Event

Category = Literal[
    "lifecycle", "task", "a2a", "decision", "notification", "learning", "system", "webhook"
]


class Body(Struct, frozen=True):
    """The fields of an event type. `TYPE` is the name of its type, or of the first of several."""

    TYPE: ClassVar[str]
    TYPES: ClassVar[tuple[EventType, ...]] = ()


class EventType(Struct, frozen=True):
    """What the event store and the live stream know of a type.

    `summary` is a function of the event and its seat, or a template with text fields of the body,
    `{seat}`, `{node}` and `{who}`: the seat, or else the actor. A template's empty parts between
    `: ` are left out. A body's own `summary` wins, unless the template has `{summary}`.
    """

    name: str
    category: Category | None
    summary: str | Callable[[Event, str], str] = ""
    failed: bool | Callable[[Event], bool] = False
    """Whether an event is a failure, or a test for that. If False, the body's `failed` decides."""
    not_stored: str = ""
    """For a type without a category: why the event store leaves it out."""
    stored_with: str = ""
    """A field without which an event is not stored."""
    in_feed: bool = True
    """Whether the live feed shows it. False for bookkeeping, and for mailboxes' own messages."""
    holds: bool = False
    """Whether such an event may add or lift a hold of its seat."""
    spends: bool = False
    """Whether its `spend` counts in the totals."""

    def is_failure(self, event: Event) -> bool:
        if callable(self.failed):
            return self.failed(event)
        return self.failed or event.value("failed", bool, False)

    def describe(self, event: Event, seat: str) -> str:
        """Return the event's summary line, by the rules in the docstring of this class."""
        summary = self.summary
        extends = isinstance(summary, str) and "{summary}" in summary
        if not summary or ("summary" in event.body and not extends):
            return event.summary
        if callable(summary):
            return summary(event, seat)
        fields = _Fields(event, seat)
        return joined(*[part.format_map(fields) for part in summary.split(": ")])


class _Fields(Struct):
    """The values for a summary's template, which `str.format_map` looks up by name."""

    event: Event
    seat: str

    def __getitem__(self, name: str) -> object:
        if name in ("seat", "who"):
            return self.seat or (self.event.actor if name == "who" else "")
        return (
            getattr(self.event, name) if name in ("node", "summary") else text_of(self.event, name)
        )


def event_type[B: type[Body]](*args: Any, **facts: Any) -> Callable[[B], B]:
    """Decorate a body class with its type. The arguments are those of `EventType`."""
    stated = EventType(*args, **facts)

    def decorate(body: B) -> B:
        # A class may have several of these decorators. `vars` leaves out a base class's types.
        body.TYPE, body.TYPES = stated.name, (stated, *vars(body).get("TYPES", ()))
        return body

    return decorate


def outcome_in(*outcomes: str) -> Callable[[Event], bool]:
    """Return a test for `EventType.failed`: whether an event has one of these outcomes."""
    return lambda event: text_of(event, "outcome") in outcomes


def text_of(event: Event, name: str) -> str:
    """Return a text of the body, or ''. An event from another version may lack any field."""
    return event.value(name, str, "")


def joined(*parts: str) -> str:
    return ": ".join(filter(None, parts))
