"""Broadcast subscriptions: each subscriber gets the messages published while it is connected."""

from __future__ import annotations

import structlog

from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from crewlet.broker.port import Listen
from crewlet.broker.subjects import namespace_of

log = structlog.get_logger(__name__)


class Broadcast:
    """One subscription. It misses the messages that are published during a disconnect, and gets a
    message twice if the publisher repeats it, even with the same id.

    It is a plain NATS subscription, so it costs the broker no consumer and a slow listener delays
    no other."""

    def __init__(self, connection: NatsConnection, pattern: str, handler: Listen) -> None:
        namespace_of(pattern)  # raises ValueError for a pattern that spans all namespaces
        self._connection = connection
        self._handler = handler
        self._pattern = pattern
        self._open = True
        self._route = connection.route(pattern, self._deliver)

    async def close(self) -> None:
        if self._open:
            self._open = False
            self._connection.drop(self._route)

    def _deliver(self, message: NatsMessage) -> None:
        if not self._open:
            return
        try:
            self._handler(message.subject, message.data)
        except Exception:
            log.exception("broadcast_listener_failed", pattern=self._pattern)
