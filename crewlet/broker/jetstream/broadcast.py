"""Broadcast subscriptions: each subscriber gets the messages published while it is connected."""

from collections.abc import Callable
from typing import Final

import structlog

from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from crewlet.broker.port import Listen
from crewlet.broker.subjects import matches, namespace_of

NOT_STORED: Final = {"Nats-Expected-Stream": "none"}
"""The header of a broadcast. It names the wrong stream, so the subject's stream does not store the
message, while the subject's subscribers still get it."""

log = structlog.get_logger(__name__)


class Broadcast:
    """One subscription. It misses the messages that are published during a disconnect, and gets a
    message twice if the publisher repeats it, even with the same id.

    It is a plain NATS subscription, so it costs the broker no consumer and a slow listener delays
    no other."""

    def __init__(
        self,
        connection: NatsConnection,
        pattern: str,
        handler: Listen,
        on_close: Callable[[Broadcast], None],
    ) -> None:
        namespace_of(pattern)  # raises ValueError for a pattern that spans all namespaces
        self.pattern = pattern
        self._connection = connection
        self._handler = handler
        self._on_close = on_close
        self._open = True
        self._subscriber = connection.add_subscriber(pattern, self._on_message)

    async def close(self) -> None:
        if self._open:
            self._open = False
            self._connection.drop(self._subscriber)
            self._on_close(self)

    def deliver(self, topic: str, body: bytes) -> None:
        if not self._open:
            return
        try:
            self._handler(topic, body)
        except Exception:
            log.exception("broadcast_listener_failed", pattern=self.pattern)

    def _on_message(self, message: NatsMessage) -> None:
        self.deliver(message.subject, message.data)


class Broadcasts:
    """One client's subscriptions, and its messages that no stream stores.

    With `exclusive`, no other client can reach the server, so those messages need not go there.
    """

    def __init__(self, connection: NatsConnection, *, exclusive: bool) -> None:
        self._connection = connection
        self._exclusive = exclusive
        self._subscriptions: dict[Broadcast, None] = {}
        self._by_topic: dict[str, list[Broadcast]] = {}  # a cache; there are few such topics

    def subscribe(self, pattern: str, handler: Listen) -> Broadcast:
        subscription = Broadcast(self._connection, pattern, handler, self._remove)
        self._subscriptions[subscription] = None
        self._by_topic.clear()
        return subscription

    def send(self, topic: str, body: bytes) -> None:
        """Give the message to the topic's subscribers. Raises as `NatsConnection.send`."""
        if not self._exclusive:
            self._connection.send(topic, body, headers=NOT_STORED)
            return
        if (subscribers := self._by_topic.get(topic)) is None:
            subscribers = [one for one in self._subscriptions if matches(one.pattern, topic)]
            self._by_topic[topic] = subscribers
        for subscriber in subscribers:
            subscriber.deliver(topic, body)

    def clear(self) -> None:
        """Forget the subscriptions of a connection that was closed."""
        self._subscriptions.clear()
        self._by_topic.clear()

    def _remove(self, subscription: Broadcast) -> None:
        self._subscriptions.pop(subscription, None)
        self._by_topic.clear()
