"""Broadcasts of the in-memory broker. Handlers run in order, outside the publisher's context."""

import asyncio
import contextvars
from collections import deque
from typing import Final

import structlog

from crewlet.broker.port import Listen
from crewlet.broker.subjects import matches, namespace_of

_log: Final = structlog.get_logger(__name__)


class MemorySubscription:
    """One handler for one pattern. Messages wait in its queue until the next loop iteration."""

    def __init__(self, broadcast: MemoryBroadcasts, pattern: str, handler: Listen) -> None:
        self.pattern = pattern
        self._broadcast = broadcast
        self._handler = handler
        self._queue: deque[tuple[str, bytes]] = deque()
        self._closed = False

    async def close(self) -> None:
        """No call of the handler begins after this returns. Idempotent."""
        self.end()

    def end(self) -> None:
        self._closed = True
        self._queue.clear()
        self._broadcast.forget(self)

    def tell(self, topic: str, body: bytes) -> None:
        """Queue a message. One callback drains the queue, since callbacks may run in any order."""
        self._queue.append((topic, body))
        if len(self._queue) == 1:
            loop = asyncio.get_running_loop()
            loop.call_soon(self._drain, context=contextvars.Context())

    def _drain(self) -> None:
        while self._queue and not self._closed:
            # The message stays queued during the call, so that `tell` schedules no second drain.
            topic, body = self._queue[0]
            try:
                self._handler(topic, body)
            except Exception:
                _log.exception("broadcast_handler_failed", topic=topic, pattern=self.pattern)
            if self._queue:  # the handler may have ended the subscription, which clears the queue
                self._queue.popleft()


class MemoryBroadcasts:
    """All subscriptions, in the order of creation."""

    def __init__(self) -> None:
        self._subscriptions: list[MemorySubscription] = []

    def open(self, pattern: str, handler: Listen) -> MemorySubscription:
        """Subscribe from now on. Raises ValueError for a pattern that spans all namespaces."""
        namespace_of(pattern)  # only to raise that error
        subscription = MemorySubscription(self, pattern, handler)
        self._subscriptions.append(subscription)
        return subscription

    def forget(self, subscription: MemorySubscription) -> None:
        self._subscriptions = [s for s in self._subscriptions if s is not subscription]

    def tell(self, topic: str, body: bytes) -> None:
        for subscription in self._subscriptions:
            if matches(subscription.pattern, topic):
                subscription.tell(topic, body)
