"""The event envelope: one flat JSON object with twelve typed keys and any others kept verbatim.

Changes to the format only add keys. A node never decodes keys that it does not know, so it relays
them byte for byte, including numbers of any size.
"""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

import msgspec
from msgspec import Raw, Struct, field

from crewlet.errors import CorruptEvent
from crewlet.events.ids import new_id
from crewlet.events.trace import Trace

type Kind[T] = type[T]
"""`type[T]`, aliased because the field `Event.type` shadows the builtin."""

MAX_EVENT_BYTES: Final = 8 * 1024 * 1024
"""Maximum size of a published event (tests/contract.md 49)."""

_encoder: Final = msgspec.json.Encoder()
_fields: Final = msgspec.json.Decoder(dict[str, Raw])


class Event(Struct, frozen=True, kw_only=True, gc=False):
    """A record of something that happened.

    `payload` is a free-form map of extras. `body` has the fields of the event type; on the wire
    they sit beside the envelope's. `node` is the origin: the queue sets it once, and neither the
    publisher nor a relay changes it.
    """

    id: str
    type: str
    timestamp: datetime
    source: str = ""
    payload: Mapping[str, Raw] = field(default_factory=dict)
    trace: Trace
    delegation_depth: int = 0
    parent_turn_id: str = ""
    delegation_chain: tuple[str, ...] = ()
    node: str = ""
    body: Mapping[str, Raw] = field(default_factory=dict)

    @staticmethod
    def new(
        event_type: str,
        *,
        at: datetime,
        trace: Trace,
        id: str = "",
        source: str = "",
        payload: Mapping[str, object] | None = None,
        body: Struct | Mapping[str, object] | None = None,
        delegation_depth: int = 0,
        delegation_chain: tuple[str, ...] = (),
        parent_turn_id: str = "",
    ) -> Event:
        """Create an event at `at` (UTC). Body keys that collide with envelope keys are dropped."""
        return Event(
            id=id or new_id(),
            type=event_type,
            timestamp=at,
            source=source,
            payload=_raw(payload or {}),
            trace=trace,
            delegation_depth=delegation_depth,
            delegation_chain=delegation_chain,
            parent_turn_id=parent_turn_id,
            body={} if body is None else _body_fields(body),
        )

    def extra[T](self, key: str, kind: Kind[T], default: T) -> T:
        """Return a value of `payload`, or `default` if it is missing or has another type."""
        return _read(self.payload, key, kind, default)

    def value[T](self, key: str, kind: Kind[T], default: T) -> T:
        """Return a value of `body`, or `default` if it is missing or has another type."""
        return _read(self.body, key, kind, default)

    def read[T](self, kind: Kind[T]) -> T:
        """Decode the body as `kind`. Raises CorruptEvent if it does not fit."""
        try:
            return msgspec.json.decode(msgspec.json.encode(self.body), type=kind)
        except (msgspec.MsgspecError, RecursionError) as error:
            raise CorruptEvent(f"the body of {self.type} {self.id}: {error}") from None

    def stamped(self, node: str) -> Event:
        """Return a copy with `node` as its origin, or this event if it already has one."""
        return self if self.node or not node else msgspec.structs.replace(self, node=node)

    @property
    def summary(self) -> str:
        """One readable line: the body's `summary`, else the actor and the event type."""
        return self.value("summary", str, "") or f"{self.actor}: {self.type.replace('_', ' ')}"

    @property
    def actor(self) -> str:
        """The first non-empty of `actor`, `agent_role`, `source`, `agent_id` and `system`."""
        for key in ("actor", "agent_role"):
            if named := self.value(key, str, ""):
                return named
        return self.source or self.value("agent_id", str, "") or "system"


class EnvelopeFields(Struct, kw_only=True):
    """The envelope's keys in their wire format."""

    id: str
    type: str
    timestamp: datetime
    source: str | None = None
    payload: dict[str, Raw] | None = None
    trace_id: str = ""
    span_id: str = ""
    parent_span_id: str = ""
    delegation_depth: int = 0
    parent_turn_id: str = ""
    delegation_chain: tuple[str, ...] = ()
    node: str = ""


ENVELOPE_KEYS: Final = frozenset(EnvelopeFields.__struct_fields__)

SAMPLED: Final = "trace_sampled"
"""Written only for a trace that is not sampled."""

_NOT_SAMPLED: Final = Raw(b"false")
_wire: Final = msgspec.json.Decoder(EnvelopeFields)


def encode(event: Event) -> bytes:
    """Encode an event: the envelope's keys first, then the body's."""
    wire: dict[str, object] = {
        "id": event.id,
        "type": event.type,
        "timestamp": event.timestamp,
        "source": event.source,
        "payload": event.payload,
        "trace_id": event.trace.trace_id,
        "span_id": event.trace.span_id,
        "parent_span_id": event.trace.parent_span_id,
        "delegation_depth": event.delegation_depth,
        "parent_turn_id": event.parent_turn_id,
        "delegation_chain": event.delegation_chain,
        "node": event.node,
    }
    if not event.trace.sampled:
        wire[SAMPLED] = False
    if wire.keys().isdisjoint(event.body):
        wire.update(event.body)
    else:
        wire |= {key: value for key, value in event.body.items() if key not in wire}
    return _encoder.encode(wire)


def decode(data: bytes) -> Event:
    """Decode an event. Raises CorruptEvent on invalid bytes.

    A timestamp without an offset is UTC, so that ordering never depends on a node's time zone.
    """
    return opened(read_wire(data), data)


def read_wire(data: bytes) -> EnvelopeFields:
    """Decode only the envelope's keys. Raises CorruptEvent on invalid bytes.

    All bytes are validated here, so that `opened` finds no new error later.
    """
    try:
        data.decode()  # check UTF-8 now: raw values are never validated later
        wire = _wire.decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, ValueError) as error:
        raise CorruptEvent(f"not an event: {error}") from None
    if not wire.id or not wire.type:
        raise CorruptEvent("not an event: it has no id or no type")
    return wire


def at(wire: EnvelopeFields) -> datetime:
    """Return the event's time, assuming UTC if it has no offset."""
    stated = wire.timestamp
    return stated if stated.tzinfo else stated.replace(tzinfo=UTC)


def opened(wire: EnvelopeFields, data: bytes) -> Event:
    """Build the full event from `data` and its already decoded envelope."""
    try:
        fields = _fields.decode(data)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise CorruptEvent(f"not an event: {error}") from None
    sampled = fields.get(SAMPLED) != _NOT_SAMPLED
    if not sampled:
        del fields[SAMPLED]
    return Event(
        id=wire.id,
        type=wire.type,
        timestamp=at(wire),
        source=wire.source or "",
        payload=wire.payload or {},
        trace=Trace(wire.trace_id, wire.span_id, wire.parent_span_id, sampled),
        delegation_depth=wire.delegation_depth,
        parent_turn_id=wire.parent_turn_id,
        delegation_chain=wire.delegation_chain,
        node=wire.node,
        body={key: value for key, value in fields.items() if key not in ENVELOPE_KEYS},
    )


def _body_fields(body: Struct | Mapping[str, object]) -> dict[str, Raw]:
    """Return the body's fields as raw JSON, without any that have an envelope's key.

    A struct is encoded whole and then split, which is faster than encoding each field.
    """
    if isinstance(body, Struct):
        fields = _fields.decode(_encoder.encode(body))
    else:
        fields = _raw(msgspec.to_builtins(body))
    if ENVELOPE_KEYS.isdisjoint(fields):
        return fields
    return {key: value for key, value in fields.items() if key not in ENVELOPE_KEYS}


def _raw(values: Mapping[str, object]) -> dict[str, Raw]:
    return {
        key: value if isinstance(value, Raw) else Raw(_encoder.encode(value))
        for key, value in values.items()
    }


def _read[T](values: Mapping[str, Raw], key: str, kind: Kind[T], default: T) -> T:
    value = values.get(key)
    if value is None:
        return default
    try:
        return msgspec.json.decode(value, type=kind)
    except msgspec.MsgspecError, RecursionError:
        return default
