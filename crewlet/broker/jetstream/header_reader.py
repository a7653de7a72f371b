"""Lists the headers of a JetStream stream's messages, without fetching their bodies.

A listing of dead letters would otherwise download each one whole. Only a consumer can leave bodies
out, so each read creates a temporary one.
"""

import asyncio
import contextlib
import secrets
from typing import Any, Final

import msgspec

from crewlet.broker.jetstream import receipts
from crewlet.broker.jetstream.state_logs.follower import EARLY_PAUSE_S, EARLY_PULLS
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, Api, ApiError, StreamMessage
from crewlet.broker.jetstream.wire.connection import NoResponders
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.jetstream.wire.subscription import NatsMessage

SIZE: Final = "Nats-Msg-Size"
"""The header in which the server gives the size of the body that it has left out."""

PAGE_SIZE: Final = 1_000

UNUSED_NS: Final = 10 * 1_000_000_000
"""If a read is interrupted, the server deletes its idle consumer after this long."""


class HeaderReader:
    """Runs one read at a time, because a NATS account may limit the consumers of a stream."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._reading = asyncio.Lock()

    async def read(self, stream: str, pattern: str, start: int) -> list[StreamMessage]:
        """Return the messages whose subject fits `pattern`, from the sequence number `start` on.

        The oldest is first, and their bodies are empty. Raises as `Api` does.
        """
        name = f"headers_{secrets.token_hex(8)}"
        request = {"stream_name": stream, "config": consumer_of(name, pattern, start)}
        async with self._reading:
            info = await self._api.call(f"CONSUMER.CREATE.{stream}.{name}.{pattern}", request)
            found: list[StreamMessage] = []
            # Messages that are stored meanwhile must not keep the read going.
            while len(found) < info["num_pending"]:
                found += (page := await self._page(stream, name))
                if len(page) < PAGE_SIZE:
                    break
            with contextlib.suppress(ApiError):  # the consumer may be gone with its server
                await self._api.call(f"CONSUMER.DELETE.{stream}.{name}")
        return found

    async def _page(self, stream: str, name: str) -> list[StreamMessage]:
        """A cluster confirms a new consumer before each server knows the way to it."""
        for _ in range(EARLY_PULLS):
            with contextlib.suppress(NoResponders):
                return await self._pull(stream, name)
            await asyncio.sleep(EARLY_PAUSE_S)
        return await self._pull(stream, name)

    async def _pull(self, stream: str, name: str) -> list[StreamMessage]:
        connection = self._api.connection
        arrived: asyncio.Queue[NatsMessage] = asyncio.Queue()
        inbox = connection.new_inbox()
        subscription = connection.add_subscriber(inbox, arrived.put_nowait)
        request = msgspec.json.encode({"batch": PAGE_SIZE, "no_wait": True})
        try:
            connection.send(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", request, inbox)
            with connection.silences.watching(f"headers of {stream}"):
                return await _collect(arrived, stream)
        finally:
            connection.drop(subscription)


async def _collect(arrived: asyncio.Queue[NatsMessage], stream: str) -> list[StreamMessage]:
    """Return one page. Raises Unavailable if a part of it is missing."""
    page: list[StreamMessage] = []
    with contextlib.suppress(TimeoutError):
        while len(page) < PAGE_SIZE:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                message = await arrived.get()
            if message.headers.get("Status") in ("404", "408"):  # no further message is stored
                return page
            if message.headers.get("Status") == "503":
                raise NoResponders(f"no server answers for {stream}; try again later")
            # A delivery's reply subject has its sequence numbers. `turn` is that of
            # the consumer, counted from 1, so a gap means that a message was lost.
            receipt = receipts.read(message.reply)
            if receipt is None or (receipt.turn - 1) % PAGE_SIZE != len(page):
                break
            at = receipts.stored_at(message.reply)
            page.append(StreamMessage(message.subject, receipt.sequence, at, b"", message.headers))
    if len(page) < PAGE_SIZE:
        raise NoAnswer(f"a read of {stream} was interrupted or not answered in time")
    return page


def consumer_of(name: str, pattern: str, start: int) -> dict[str, Any]:
    return {
        "name": name,
        "deliver_policy": "by_start_sequence",
        "opt_start_seq": start,
        "filter_subject": pattern,
        "headers_only": True,
        "ack_policy": "none",
        "inactive_threshold": UNUSED_NS,
        "mem_storage": True,
        "num_replicas": 1,
    }
