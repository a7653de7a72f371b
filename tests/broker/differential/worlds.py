"""The two brokers that scripts run on, with the crashes and barriers that the port lacks."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

from actors.consumer.leased_remover import REMOVE_AFTER_S
from actors.delivery import Delivery, Mailbox, Requeue
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.port import CompanyBroker
from tests.broker.differential.servers import MortalServer

type Ping = Callable[[], Awaitable[None]]

SETTLED_S: Final = 0.2
"""nats-server stores delivery counts with a short delay, and an earlier kill loses a count."""

QUIET_S: Final = 0.03
"""How long to wait for a parked fetch that is not expected to finish."""

_FAR: Final = 1 << 40


class World(Protocol):
    """A broker, its clients, and the faults that a script can inject."""

    @property
    def quiet_s(self) -> float:
        """Seconds to wait before concluding that no message will arrive."""

    def client(self, node_id: str) -> CompanyBroker:
        """Return a client that is not started yet."""

    async def crash(self, client: CompanyBroker) -> None:
        """Simulate a crash of this client's process: it requeues nothing."""

    async def restart(self) -> None:
        """Kill the broker and restart it on the same storage."""

    async def fence(self, client: CompanyBroker, mailbox: Mailbox) -> None:
        """Wait until the broker has processed this client's settlements for the mailbox."""

    async def catch_up(self, mailbox: Mailbox) -> None:
        """Wait until the removals and unconfirmed writes for a leased mailbox are stored, and
        until every client has all announcements."""

    async def travel(self, ping: Ping) -> None:
        """Wait as long as a delivery currently takes. `ping` sends a message and awaits it."""

    def fetches(self, mailbox: Mailbox) -> bool:
        """Whether a client waits for this mailbox's messages, and they can be late."""


class InMemory:
    """`MemoryBroker` in virtual time."""

    quiet_s: Final = 1e-4

    def __init__(self) -> None:
        self.broker = MemoryBroker()

    def client(self, node_id: str) -> CompanyBroker:
        return self.broker.client(node_id)

    async def crash(self, client: CompanyBroker) -> None:
        assert isinstance(client, MemoryClient)
        client.crash()

    async def restart(self) -> None:
        self.broker.restart()

    async def fence(self, client: CompanyBroker, mailbox: Mailbox) -> None:
        """Do nothing: the in-memory broker processes settlements at once."""

    async def catch_up(self, mailbox: Mailbox) -> None:
        for leased in list(self.broker.listeners):
            if (box := leased.get(mailbox)) is not None:
                await box.flush()
        await asyncio.sleep(2 * REMOVE_AFTER_S)

    async def travel(self, ping: Ping) -> None:
        """Do nothing: deliveries take no time."""

    def fetches(self, mailbox: Mailbox) -> bool:
        return False


class Real:
    """A dedicated nats-server that runs many scripts in sequence."""

    quiet_s: Final = QUIET_S

    def __init__(self, server: MortalServer) -> None:
        self._server = server
        self._clients: list[JetStreamBroker] = []

    def client(self, node_id: str) -> CompanyBroker:
        client = JetStreamBroker(Address((self._server.url,), name=node_id))
        self._clients.append(client)
        return client

    async def crash(self, client: CompanyBroker) -> None:
        assert isinstance(client, JetStreamBroker)
        client._started = False
        client._pulls.clear()
        client._cleanup.close()
        client._seats.close()
        await client._connection.close()  # its deliveries stay in flight, unsettled

    async def restart(self) -> None:
        await asyncio.sleep(SETTLED_S)
        live = [client for client in self._clients if client.connected]
        self._server.kill()
        self._server.start()
        async with asyncio.timeout(20):
            for client in live:
                await _back(client)

    async def fence(self, client: CompanyBroker, mailbox: Mailbox) -> None:
        """Settle a nonexistent message and await the reply; settlements are processed in order."""
        stream, consumer = names.stream_of(mailbox.topic), names.consumer(mailbox)
        nothing = Delivery(
            mailbox=mailbox,
            body=b"",
            count=None,
            position=_FAR,
            receipt=receipts.write(stream, consumer, _FAR, _FAR),
        )
        with contextlib.suppress(Unavailable):  # there is no such mailbox
            await client.settle([(nothing, Requeue())])

    async def catch_up(self, mailbox: Mailbox) -> None:
        live = [client for client in self._clients if client.connected]
        for client in live:
            while (box := client._leased.get(mailbox)) is not None and box.order.settled:
                await box.flush()
            # The bucket stores one client's writes in order, so this confirms the earlier ones.
            await client._seats.save_attempts(topics.inbox_of("barrier"), ())
        last, _ = await live[0]._seats.counts(mailbox.topic)
        for announcements in (client._seats.announcements for client in live):
            while not announcements.live or announcements.cursor < last:
                await asyncio.sleep(0.001)

    async def travel(self, ping: Ping) -> None:
        """Make two round trips, so that the effects of the last step have finished too."""
        await ping()
        await ping()

    def fetches(self, mailbox: Mailbox) -> bool:
        return any(pull.fetching for client in self._clients for pull in client._pulls.of(mailbox))


async def _back(client: JetStreamBroker) -> None:
    while True:
        try:
            await client.list(">")
            return
        except Unavailable:
            await asyncio.sleep(0.01)
