"""What a subscriber's handler receives and returns."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import structlog
from msgspec import Struct

from actors.delivery import Ack, Defer, Delivery, Nak, Outcome, Partition, ReceivedMessage
from crewlet.events import Event, decode

log = structlog.get_logger(__name__)


class Batch(Struct, frozen=True):
    """The fetched events of one key, sorted by timestamp. `subscribe` gives one event a batch.

    `headrooms` has the remaining deliveries of each event by id: 0 on the last delivery, None if
    the broker reported no count. `headroom` is the smallest of them.
    """

    key: str
    events: tuple[Event, ...]
    headroom: int | None
    headrooms: Mapping[str, int | None]

    @property
    def event(self) -> Event:
        """The first event, which is the only one under `subscribe`."""
        return self.events[0]


type Handle = Callable[[Batch], Awaitable[Outcome | None]]
"""The handler of a subscription. None means Ack, and an exception a Nak with its text."""

type Key = Callable[[Event], str]
"""Returns the key that groups events. If it raises or returns an empty key, the event is handled
alone."""


def batch_of(partition: Partition) -> Batch:
    messages = partition.messages
    return Batch(
        key=partition.key,
        events=tuple(_event(message) for message in messages),
        headroom=partition.headroom,
        headrooms={message.id: message.headroom for message in messages},
    )


def reader(key: Key | None) -> Callable[[Delivery], ReceivedMessage]:
    """Return the decoder of a subscription. Without `key`, each event is its own partition."""

    def read(delivery: Delivery) -> ReceivedMessage:
        event = decode(delivery.body)
        return ReceivedMessage(
            delivery=delivery,
            id=event.id,
            key=_key_of(event, key),
            timestamp=event.timestamp.timestamp(),
            event=event,
        )

    return read


def outcome_of(returned: Any) -> Outcome:
    """Convert a handler's return value to an outcome."""
    if returned is None:
        return Ack()
    if isinstance(returned, Ack | Nak | Defer):
        return returned
    return Nak(reason=f"the handler returned {type(returned).__name__}, not an outcome")


def _key_of(event: Event, key: Key | None) -> str:
    if key is not None:
        try:
            if named := key(event):
                return str(named)
        except Exception as error:
            log.warning("partition_key_failed", event_id=event.id, error=type(error).__name__)
    return f"event:{event.id}"


def _event(message: ReceivedMessage) -> Event:
    assert isinstance(message.event, Event)
    return message.event
