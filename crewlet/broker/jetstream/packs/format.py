"""The stored form of a pack, and the positions of its events.

A pack's body is a MessagePack array with the topic and the JSON of each event. Its subject names
the types that it has, so that the server can select the packs with one type.

A stored message cannot be changed. So an erasure stores the other events of a pack again, with nil
for each erased one. The subject of this remainder has the sequence of its pack.
"""

from collections.abc import Collection, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec
import structlog

from crewlet import topics
from crewlet.broker.jetstream.wire.api import StreamMessage
from crewlet.broker.subjects import matches
from crewlet.events import types

TYPES: Final = (
    types.AGENT_TURN_STARTED,
    types.AGENT_TURN_COMPLETED,
    types.INBOUND_DELIVERY,
    types.OPERATOR_ACTED,
)
"""The types that a pack may have. Each is a segment of its subject, so this is a stored format."""

TOPICS: Final = tuple(map(topics.event, TYPES))

POSITIONS_PER_MESSAGE: Final = 256
"""The positions of one message. The first is that of an event that is stored alone."""

PACKED_AT: Final = "Crewlet-Packed-At"
"""The header of a remainder that says when its pack was stored."""

type Member = tuple[str, bytes]
"""An event's topic and JSON."""

_members: Final = msgspec.msgpack.Decoder(list[tuple[str, bytes] | None])

log = structlog.get_logger(__name__)


class RetainedEvent(NamedTuple):
    """An event of the stream. Its `position` orders it among all others, and never changes."""

    position: int
    topic: str
    body: bytes


def subject_of(present: Collection[str]) -> str:
    """Return the subject of a pack that has events of these topics."""
    return topics.pack(
        kind if topic in present else "-" for kind, topic in zip(TYPES, TOPICS, strict=True)
    )


@lru_cache(256)
def packs_with(pattern: str) -> str | None:
    """Return a pattern for the packs that may have a matching event, or None if no pack can."""
    wanted = [kind for kind, topic in zip(TYPES, TOPICS, strict=True) if matches(pattern, topic)]
    return topics.pack(kind if [kind] == wanted else "*" for kind in TYPES) if wanted else None


def encode(members: Sequence[Member | None]) -> bytes:
    return msgspec.msgpack.encode(members)


def members_of(subject: str, body: bytes) -> list[Member | None]:
    """Return what a pack or a remainder has. A damaged one counts as empty."""
    try:
        return _members.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        log.error("event_pack_unreadable", subject=subject, error=str(error))
        return []


def events_in(message: StreamMessage, sequence: int, pattern: str) -> list[RetainedEvent]:
    """Return the matching events of a message. For a remainder, `sequence` is that of its pack."""
    first = sequence * POSITIONS_PER_MESSAGE
    if not topics.is_pack(message.subject):
        return [RetainedEvent(first, message.subject, message.body)]
    wanted = {topic for topic in TOPICS if matches(pattern, topic)}
    members = enumerate(members_of(message.subject, message.body), first + 1)
    return [RetainedEvent(at, *one) for at, one in members if one and one[0] in wanted]
