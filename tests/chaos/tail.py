"""Reads a stream from its start across server failures: each message once, in order.

The position is kept here. After any failure a new consumer starts behind the last message read.
"""

import asyncio
import contextlib
import json
import secrets
from collections.abc import Callable
from datetime import datetime

from msgspec import Struct, msgpack
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.errors import Error as NatsError
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

HEARTBEAT_S = 1.0
SILENT_S = 3.5
"""The consumer is replaced after this long without a message or a heartbeat."""


class Heard(Struct, frozen=True):
    """A stored message. `at` is when the server stored it (UTC)."""

    subject: str
    sequence: int
    at: datetime
    headers: dict[str, str]
    body: bytes


def events_in(heard: Heard) -> list[dict]:
    """The events in a message of their stream, which is one event or a pack of them."""
    if not heard.subject.startswith("crewlet.PACK."):
        return [json.loads(heard.body)]
    return [json.loads(member[1]) for member in msgpack.decode(heard.body) if member]


class Tail:
    """Calls `heard` with each message of the stream that matches `subject`."""

    def __init__(
        self, client: Client, stream: str, subject: str, heard: Callable[[Heard], None]
    ) -> None:
        self._client = client
        self._stream = stream
        self._subject = subject
        self._heard = heard
        self.last = 0
        self.task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self.task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        if self.task is not None:
            self.task.cancel()
            await asyncio.gather(self.task, return_exceptions=True)

    async def _run(self) -> None:
        while True:
            with contextlib.suppress(NatsError, OSError, TimeoutError):
                await self._follow()
            await asyncio.sleep(0.2)

    async def _follow(self) -> None:
        """Read until the consumer stops responding or a delivery is missing."""
        arrived: asyncio.Queue[Msg] = asyncio.Queue()
        inbox = self._client.new_inbox()
        subscription = await self._client.subscribe(inbox, cb=arrived.put)
        config = ConsumerConfig(
            name=f"probe_{secrets.token_hex(8)}",  # under another name, nodes would make no packs
            deliver_subject=inbox,
            deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
            opt_start_seq=self.last + 1,
            ack_policy=AckPolicy.NONE,
            filter_subject=self._subject,
            idle_heartbeat=HEARTBEAT_S,
            mem_storage=True,
            num_replicas=1,
        )
        try:
            await self._client.jetstream(timeout=3).add_consumer(self._stream, config)
            position = 0
            while True:
                message = await asyncio.wait_for(arrived.get(), SILENT_S)
                if (headers := message.headers or {}).get("Status"):
                    if int(headers.get("Nats-Last-Consumer", position)) != position:
                        return  # the client has dropped the last deliveries as a slow consumer
                    continue
                position += 1
                if message.metadata.sequence.consumer != position:
                    return
                self._take(message)
        finally:
            with contextlib.suppress(NatsError, OSError):
                await subscription.unsubscribe()

    def _take(self, message: Msg) -> None:
        about = message.metadata
        if about.sequence.stream > self.last:
            self.last = about.sequence.stream
            headers = dict(message.headers or {})
            stored = about.timestamp
            self._heard(Heard(message.subject, self.last, stored, headers, message.data))
