"""Posts GitHub webhooks to nodes and waits for the turns that they cause.

Each webhook assigns a new issue to one seat, so it is one conversation and one turn. A turn counts
as settled when a plain connection receives its `agent_turn_completed` event, which the node
publishes after the ledger has stored the completion.
"""

import asyncio
import hashlib
import hmac
import itertools
import json
from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from nats.aio.client import Client
from nats.aio.msg import Msg

from crewlet import topics
from crewlet.events import decode, types

ACCEPTED: Final = b"202"
PATH: Final = "/webhooks/github"


class Webhooks:
    """A pool of keep-alive connections, spread evenly over the nodes."""

    def __init__(self, secret: str, seats: int) -> None:
        self._secret = secret.encode()
        self._seats = seats
        self._numbers = itertools.count(1)
        self._idle: asyncio.Queue[Connection] = asyncio.Queue()
        self._connections: list[Connection] = []
        self._outcomes: dict[int, asyncio.Future[str]] = {}

    async def connect(self, urls: Sequence[str], connections: int, client: Client) -> None:
        await client.subscribe(topics.event(types.AGENT_TURN_COMPLETED), cb=self._on_completed)
        await client.flush()
        for _, url in zip(range(connections), itertools.cycle(urls)):
            connection = Connection(url)
            await connection.connect()
            self._connections.append(connection)
            self._idle.put_nowait(connection)

    def close(self) -> None:
        for connection in self._connections:
            connection.close()

    async def call(self) -> None:
        """Post one webhook and wait for its turn. RuntimeError if the turn does not succeed."""
        number = next(self._numbers)
        outcome = self._outcomes[number] = asyncio.get_running_loop().create_future()
        connection = await self._idle.get()
        await connection.post(self.request(number))
        self._idle.put_nowait(connection)
        if await outcome != "ack":
            raise RuntimeError(f"the turn for issue {number} ended with {outcome.result()}")

    def request(self, number: int) -> bytes:
        """The signed request for an issue, without its request line and `Host` header."""
        body = json.dumps(_issue(number, f"s{number % self._seats}")).encode()
        signature = hmac.new(self._secret, body, hashlib.sha256).hexdigest()
        head = (
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
            f"X-GitHub-Event: issues\r\nX-GitHub-Delivery: delivery-{number}\r\n"
            f"X-Hub-Signature-256: sha256={signature}\r\n\r\n"
        )
        return head.encode() + body

    async def _on_completed(self, message: Msg) -> None:
        event = decode(message.data)
        number = int(event.value("conversation_key", str, "").rpartition("#")[2])
        if (outcome := self._outcomes.pop(number, None)) is not None and not outcome.done():
            outcome.set_result(event.value("outcome", str, ""))


class Connection:
    """One HTTP connection. If the server closed it while idle, it reconnects and posts again."""

    def __init__(self, url: str) -> None:
        self._at = urlsplit(url)
        self._first = f"POST {PATH} HTTP/1.1\r\nHost: {self._at.netloc}\r\n".encode()

    async def connect(self) -> None:
        opened = await asyncio.open_connection(self._at.hostname, self._at.port)
        self._reader, self._writer = opened

    def close(self) -> None:
        self._writer.close()

    async def post(self, request: bytes) -> None:
        try:
            head = await self._send(request)
        except asyncio.IncompleteReadError, ConnectionError:
            self.close()
            await self.connect()
            head = await self._send(request)
        length = next(
            int(line.partition(b":")[2])
            for line in head.split(b"\r\n")
            if line.lower().startswith(b"content-length:")
        )
        body = await self._reader.readexactly(length)
        assert head.split()[1] == ACCEPTED, head + body

    async def _send(self, request: bytes) -> bytes:
        self._writer.write(self._first + request)
        return await self._reader.readuntil(b"\r\n\r\n")


def _issue(number: int, login: str) -> dict[str, object]:
    """GitHub's payload for an assigned issue, reduced to the fields that routing needs."""
    return {
        "action": "assigned",
        "issue": {
            "number": number,
            "title": f"issue {number}",
            "body": "x" * 300,
            "user": {"login": "visitor"},
            "assignees": [{"login": login}],
            "labels": [],
        },
        "assignee": {"login": login},
        "repository": {"full_name": "octo/site", "name": "site", "owner": {"login": "octo"}},
        "sender": {"login": "visitor"},
    }
