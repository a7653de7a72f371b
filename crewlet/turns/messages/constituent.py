"""Reads any event in a seat's inbox into one form: sender, text, time and type.

Tasks, chat messages and webhooks all differ, and `coalesce` needs one shape to merge them. A single
event is read leniently. An event that is merged with others must match its type.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

import msgspec
from msgspec import Struct, field

from crewlet.errors import CorruptEvent
from crewlet.events import Event, types
from crewlet.sources.native import NODE, is_native
from crewlet.storage.statelog.envelope import SYSTEM

RECON: Final = "recon"
"""Extra field set by a producer: the event is for information and needs no answer."""

_ADDRESSED: Final = "addressed"

_SHOWN: Final = ("sender", "subject", "body", "text", "salient_body", "metadata")

_ROUTING: Final = ("involved", "sender_follows", "aliases", "previous_identity")
"""Fields of a notification that only the router reads."""


class Constituent(Struct, frozen=True, kw_only=True):
    """One of the events that start a turn, in the form that all kinds of event share.

    - `salient_body` is the new part of `body`, or None if all of it is new.
    - `lead` is shown in place of the body once a newer event supersedes this one.
    - `message` identifies the message at its source, and is the same in every delivery of it. It is
      empty if the source gives no identity.
    - `recon` is true if the event is for information and needs no answer.
    - `addressed` is false for a notification that reached the seat without being addressed to it.
    """

    id: str
    type: str
    timestamp: datetime
    source: str = ""
    event_type: str = ""
    sender: str = ""
    subject: str = ""
    body: str = ""
    salient_body: str | None = None
    lead: str = ""
    message: str = ""
    metadata: Mapping[str, Any] = field(default_factory=dict)
    recon: bool = False
    addressed: bool = True
    description: str = ""

    @property
    def salient(self) -> str:
        """The new part of the body. An empty string means that nothing is new."""
        return self.body if self.salient_body is None else self.salient_body


def constituent_of(event: Event) -> Constituent:
    """Read an event strictly. Raises CorruptEvent if a displayed field has the wrong type."""
    fields = _fields(event)
    if fields is None:
        raise CorruptEvent(f"{event.type} {event.id} holds no notification")
    try:
        return _constituent(event, fields, msgspec.convert(fields, _Common))
    except msgspec.ValidationError as error:
        raise CorruptEvent(f"{event.type} {event.id}: {error}") from None


def lenient_constituent_of(event: Event) -> Constituent:
    """Read an event leniently: fields of the wrong type are converted or dropped."""
    fields = _fields(event) or {}
    read = {key: fields[key] for key in _Common.__struct_fields__ if key in fields}
    return _constituent(event, fields, msgspec.convert(_readable(read), _Common))


class _Common(Struct, kw_only=True):
    """The fields that all event types share. A missing key reads as empty."""

    source: str = ""
    event_type: str = ""
    sender: str = ""
    subject: str = ""
    body: str = ""
    text: str = ""
    salient_body: str | None = None
    lead: str = ""
    occurrence: str = ""
    metadata: dict[str, Any] = field(default_factory=dict)


def _constituent(event: Event, fields: Mapping[str, Any], common: _Common) -> Constituent:
    is_notification = event.type == types.EXTERNAL_NOTIFICATION
    hidden = (*_SHOWN, *_ROUTING, "description") if is_notification else _SHOWN
    rest = {key: value for key, value in fields.items() if key not in hidden}
    metadata = {**rest, **common.metadata}
    stated = metadata.get("event_type")
    return Constituent(
        id=event.id,
        type=event.type,
        timestamp=event.timestamp,
        source=common.source or event.source,
        event_type=stated if isinstance(stated, str) and stated else event.type,
        sender=common.sender or event.source,
        subject=common.subject,
        body=common.body or common.text,
        salient_body=common.salient_body,
        lead=common.lead,
        message=common.occurrence,
        metadata=metadata,
        recon=event.extra(RECON, bool, False),
        addressed=_is_addressed(event),
        description=str(fields.get("description") or "") if is_notification else "",
    )


def _is_addressed(event: Event) -> bool:
    """Whether the event is addressed to this seat. Only external notifications may not be."""
    if event.type != types.EXTERNAL_NOTIFICATION:
        return True
    return event.value("why", str, "") == _ADDRESSED


def _fields(event: Event) -> dict[str, Any] | None:
    """The displayed fields of an event; for an unknown type, its whole body.

    Returns None for a notification event without a notification.
    """
    if event.type == types.EXTERNAL_NOTIFICATION:
        return event.value("notification", dict, {}) or None
    return {key: event.value(key, object, None) for key in event.body}


def _readable(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Coerce the fields to their expected types. For example, a number becomes text."""
    readable: dict[str, Any] = {}
    for key, value in fields.items():
        if key == "metadata":
            readable[key] = value if isinstance(value, dict) else {}
        elif key == "salient_body":
            readable[key] = value if isinstance(value, str) else None
        elif value:
            readable[key] = value if isinstance(value, str) else str(value)
    return readable


def format_time(one: Constituent) -> str:
    """The time of the message according to its source, else the event's timestamp."""
    try:
        return _in_utc(msgspec.convert(one.metadata.get("timestamp"), datetime))
    except msgspec.ValidationError:
        return _in_utc(one.timestamp)


def _in_utc(moment: datetime) -> str:
    """Format to the second. A time at the edge of the calendar has no UTC value and stays as is."""
    with suppress(OverflowError):
        moment = moment.astimezone(UTC) if moment.tzinfo else moment
    return f"{moment:%Y-%m-%d %H:%M:%S} UTC"


def author_of(source: str, sender: str, metadata: Mapping[str, Any]) -> str:
    """Return who wrote a message: its sender, or NODE if the node wrote it in the tracker or pages.

    In that case `sender` is not the author, but the seat for which the node acted.
    """
    return NODE if is_native(source) and metadata.get("author_role") == SYSTEM else sender
