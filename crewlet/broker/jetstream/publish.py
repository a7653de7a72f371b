"""Publishes a message durably and waits for the stream's acknowledgement."""

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from actors.ports import NotLive, Receipt, StoredMessage, TooLarge, Unavailable
from crewlet.broker.jetstream.broadcast import Broadcasts
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.seats.stream import SeatStream
from crewlet.broker.jetstream.streams import Topology
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.jetstream.wire.connection import NoResponders
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.subjects import mailbox_of, no_mailbox


class DurablePublisher:
    """Publishes messages, with one deadline for all requests of a publish.

    Usually a publish is one request. If this client does not know the topic's mailbox or stream,
    it first looks up the one and creates the other.
    """

    def __init__(
        self, api: Api, topology: Topology, seats: SeatStream, broadcasts: Broadcasts
    ) -> None:
        self._broadcasts = broadcasts
        self._api = api
        self._topology = topology
        self._seats = seats

    async def post(self, topic: str, body: bytes, message_id: str, within_s: float) -> Receipt:
        """See `actors.ports.Broker.publish`. Raises ApiError if the server refuses."""
        limit = self._api.connection.body_limit
        if len(body) > limit:
            raise TooLarge(
                f"a message of {len(body)} bytes for {topic}: the limit is {limit} bytes"
            )
        # Only a seat's topic needs a mailbox. `mailbox_of` is None for all others.
        needs_no_lookup = self._seats.covers(topic) or mailbox_of(topic) is None
        with self._api.connection.silences.watching_topic("publish", topic):
            if not (needs_no_lookup and self._topology.has(topic)):
                within_s = await self._prepare_publish(topic, within_s)
            answer = await self._store(topic, body, message_id, within_s)
        receipt = Receipt(position=answer["seq"], duplicate=answer.get("duplicate", False))
        if mailbox_of(topic) is not None:
            self._seats.on_stored(topic, receipt.position)
            if not receipt.duplicate:
                self._seats.on_published(topic, StoredMessage(receipt.position, message_id, body))
        return receipt

    async def post_pack(
        self,
        subject: str,
        body: bytes,
        id: str,
        within_s: float,
        events: Iterable[tuple[str, bytes]],
    ) -> Receipt:
        """Store a pack, and send each of its events to the subscribers of the event's topic."""
        # Unlike a broadcast, these wait for a reconnect, as the pack does.
        for topic, event in events:
            self._broadcasts.send(topic, event)
        answer = await self._api.ask(subject, body, headers={ID_HEADER: id}, wait_s=within_s)
        return Receipt(position=answer["seq"], duplicate=answer.get("duplicate", False))

    async def _store(
        self, topic: str, body: bytes, message_id: str, within_s: float
    ) -> dict[str, Any]:
        headers = {ID_HEADER: message_id} if message_id else None
        try:
            return await self._api.ask(topic, body, headers=headers, wait_s=within_s)
        except NoResponders:
            self._topology.forget_of(topic)  # the stream was deleted: the retry creates it again
            raise

    def broadcast(self, topic: str, body: bytes) -> None:
        """See `crewlet.broker.broadcasting.SupportsBroadcast`."""
        if self._api.connection.connected:
            with suppress(NotLive, Unavailable):
                self._broadcasts.send(topic, body)

    async def _prepare_publish(self, topic: str, within_s: float) -> float:
        """Create the topic's stream if it is missing, and return what is left of `within_s`.

        Raises NoMailbox for a seat's topic without a mailbox. `digests` has an entry for each one.
        """
        deadline = time.monotonic() + within_s
        try:
            async with asyncio.timeout(within_s):
                if mailbox_of(topic) is not None and not await self._seats.digests(topic):
                    raise no_mailbox(topic)
                await self._topology.ensure_for(topic)
        except TimeoutError:
            raise NoAnswer(f"the broker did not answer within {within_s:.1f} s") from None
        return max(0.001, deadline - time.monotonic())
