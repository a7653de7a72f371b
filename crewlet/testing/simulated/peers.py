"""Requests between simulated processes. Each crosses both connections in both directions."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from actors.delivery import Mailbox
from actors.ports import PUBLISH_S, Receipt
from actors.simulation.host import Host
from actors.simulation.network import SimulatedConnection
from actors.simulation.simulated_log import timeout_error
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.port import Answer, DeadLetter, Waiting
from crewlet.broker.subjects import mailbox_of
from crewlet.testing.simulated.store import LinkedStore

Servers = dict[str, tuple[SimulatedConnection, Answer]]
"""At the broker's end: who serves each subject."""


class PeerBroker:
    """The calls of `CompanyBroker` that tasks need, for one process."""

    connected = True
    """A cut shows only in the calls that it delays or fails."""

    def __init__(
        self, host: Host, store: LinkedStore, client: MemoryClient, servers: Servers
    ) -> None:
        self.store = store
        self._host = host
        self._broker = host.broker
        self._connection = host.connection
        self._client = client
        self._servers = servers

    async def publish(
        self, topic: str, body: bytes, *, message_id: str, within_s: float = PUBLISH_S
    ) -> Receipt:
        """Publish a message. After one to a seat, the node passes a point at which it may die."""
        receipt = await self._broker.publish(topic, body, message_id=message_id, within_s=within_s)
        if mailbox_of(topic) is not None and self._host.point("after_effect"):
            await self._connection.process.create_future()
        return receipt

    async def peek(self, mailbox: Mailbox, most: int) -> Sequence[Waiting]:
        return await self._connection.ask(partial(self._client.peek, mailbox, most), timeout_error)

    async def dead_letters(self, limit: int) -> Sequence[DeadLetter]:
        return await self._connection.ask(partial(self._client.dead_letters, limit), timeout_error)

    async def dead_letter(self, id: str) -> DeadLetter | None:
        return await self._connection.ask(partial(self._client.dead_letter, id), timeout_error)

    async def serve(self, subject: str, answer: Answer) -> None:
        """A real client subscribes again after each cut, so the subscription cannot be lost."""
        self._servers[subject] = self._connection, answer

    async def ask(
        self, subject: str, body: bytes, *, wanted: int, within_s: float
    ) -> Sequence[bytes]:
        replies: asyncio.Future[Sequence[bytes]] = self._connection.process.create_future()
        self._connection.send(partial(self._route, subject, body, replies))
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                return await replies
        return ()

    def _route(self, subject: str, body: bytes, replies: asyncio.Future[Sequence[bytes]]) -> None:
        """At the broker's end, pass a request to the subject's server, and its reply back."""
        reply = partial(self._connection.back, _resolve, replies)
        if subject not in self._servers or not self._servers[subject][0].open:
            reply(())
            return
        server, answer = self._servers[subject]

        async def answered() -> None:
            server.send(partial(reply, (await answer(body),)))

        server.back(lambda: server.process.create_task(answered()))


def _resolve(replies: asyncio.Future[Sequence[bytes]], value: Sequence[bytes]) -> None:
    if not replies.done():
        replies.set_result(value)
