"""Knows whether a shared mailbox is the only one on its topic, mostly without a request."""

import asyncio
import time
from typing import Final

from actors.delivery import Mailbox
from actors.ports import BrokerError
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.api import Api, ApiError

CREATED: Final = f"$JS.EVENT.ADVISORY.CONSUMER.CREATED.{names.NOTIFICATIONS}.*"

CACHE_S: Final = 1.0
"""An answer is used until the server reports a new consumer, and at most this long, because such a
report can be lost."""


class TopicGroups:
    """Asks the server for a stream's consumers. Only answers for the webhooks' stream are
    cached."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._answers: dict[Mailbox, tuple[bool, float]] = {}  # `is_only`, and when that expires
        self._asking = asyncio.Lock()
        api.connection.on_down.append(self.forget)

    def listen(self) -> None:
        self._api.connection.add_subscriber(CREATED, lambda message: self.forget())

    def forget(self) -> None:
        self._answers = {}  # an answer that is under way goes into the old dict

    async def is_only(self, mailbox: Mailbox) -> bool:
        """Whether the mailbox is the only consumer of its stream. False if the server does not
        say."""
        if (cached := self._cached_answer(mailbox)) is None:
            async with self._asking:
                if (cached := self._cached_answer(mailbox)) is None:
                    return await self._ask(mailbox)
        return cached

    def _cached_answer(self, mailbox: Mailbox) -> bool | None:
        is_only, until = self._answers.get(mailbox, (False, 0.0))
        return is_only if time.monotonic() < until else None

    async def _ask(self, mailbox: Mailbox) -> bool:
        answers = self._answers
        until = time.monotonic() + CACHE_S
        stream = names.stream_for(mailbox)
        try:
            found = await self._api.call(f"CONSUMER.NAMES.{stream}")
        except ApiError, BrokerError:
            return False
        is_only: bool = found.get("consumers") == [names.consumer(mailbox)]
        # The reports of a hub do not reach a client in another domain.
        if stream == names.NOTIFICATIONS and not self._api.connection.domain:
            answers[mailbox] = is_only, until
        return is_only
