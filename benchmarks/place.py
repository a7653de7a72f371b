"""An embedded broker in which benchmarks fill mailboxes and wait until they are empty."""

import asyncio
import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import nats
from nats.aio.client import Client

from actors.delivery import Mailbox
from crewlet.broker.factory import EmbeddedBroker
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import StreamSettings, Sync
from crewlet.broker.subjects import is_seat_mailbox

POLL_S: Final = 0.001


class Place:
    """A server, a crewlet client, and a plain connection that fills and inspects mailboxes."""

    def __init__(self, server: EmbeddedServer, broker: EmbeddedBroker, client: Client) -> None:
        self.server = server
        self.broker = broker
        self._client = client

    @property
    def address(self) -> Address:
        return self.server.address

    async def connect(self) -> Client:
        return await _connect(self.address)

    async def fill(self, mailbox: Mailbox, bodies: Sequence[bytes]) -> None:
        """Publish the messages and wait until the server has stored them."""
        for body in bodies:
            await self._client.publish(mailbox.topic, body)
        await self._client.flush(timeout=60)
        while await self._unsettled(mailbox) < len(bodies):  # noqa: ASYNC110 - polls the server
            await asyncio.sleep(POLL_S)

    async def emptied(self, mailbox: Mailbox) -> None:
        """Wait until the server has no unsettled message of the mailbox."""
        while await self._unsettled(mailbox):
            # An inbox is purged once a second. That wait is no work, and would be most of a round.
            if (box := self.broker._leased.get(mailbox)) is not None:
                await box.flush()
            await asyncio.sleep(POLL_S)

    async def _unsettled(self, mailbox: Mailbox) -> int:
        if is_seat_mailbox(mailbox):
            found = await self._client.jetstream().stream_info(names.AGENT, mailbox.topic)
            return (found.state.subjects or {}).get(mailbox.topic, 0)
        stream, consumer = names.stream_of(mailbox.topic), names.consumer(mailbox)
        info = await self._client.jetstream().consumer_info(stream, consumer)
        return (info.num_pending or 0) + (info.num_ack_pending or 0)


@asynccontextmanager
async def open_place(sync: Sync | None = "interval") -> AsyncIterator[Place]:
    """`sync` as in a node's settings; None keeps the messages in memory."""
    with tempfile.TemporaryDirectory() as folder:
        server = EmbeddedServer(Path(folder), sync=sync)
        await server.start()
        settings = StreamSettings(store_dir=None if sync else "")
        broker = EmbeddedBroker(server, settings, "benchmark")
        try:
            await broker.start()
            client = await _connect(server.address)
            try:
                yield Place(server, broker, client)
            finally:
                await client.close()
        finally:
            await broker.stop()


async def _connect(address: Address) -> Client:
    servers = list(address.servers)
    return await nats.connect(servers, user=address.user, password=address.password)
