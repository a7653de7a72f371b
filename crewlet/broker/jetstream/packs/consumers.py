"""Knows whether the stream of events has a consumer, which would miss the events of a pack."""

import math
import time
from contextlib import suppress
from typing import Final

from actors.ports import BrokerError
from actors.tasks import Tasks
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.api import Api, ApiError

CACHE_S: Final = 1.0
"""How long an answer is used, from the time of its request. So no node packs an event that is
published this long after a consumer was created."""


class EventConsumers:
    """Asks the server in the background, and only while events are waiting for each other."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._asking = Tasks()
        self._asked_at = -math.inf
        self._absent_until = -math.inf

    def are_absent(self) -> bool:
        """Whether the stream is known to have no consumer but crewlet's own probes."""
        if not self._api.connection.connected:
            return False
        now = time.monotonic()
        if now > self._asked_at + CACHE_S / 2 and not self._asking:
            self._asked_at = now
            self._asking.start(self._ask(now))
        return now < self._absent_until

    async def _ask(self, now: float) -> None:
        with suppress(ApiError, BrokerError):  # the last answer expires
            answer = await self._api.call(f"CONSUMER.NAMES.{names.EVENTS}")
            # A mailbox's group may begin like a probe's name.
            has_one = any(
                names.is_durable(name) or not name.startswith(names.PROBE_PREFIX)
                for name in answer.get("consumers") or ()
            )
            self._absent_until = -math.inf if has_one else now + CACHE_S
