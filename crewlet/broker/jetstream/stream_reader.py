"""Reads streams without a consumer: pages, the newest messages, peeks, and stuck messages.

A message gets stuck when its durable consumer has delivered it `MAX_DELIVER` times. The server does
not say which messages those are. But while nothing is in flight, their number is the durable's
`num_redelivered` (measured on 2.15.1, across restarts and behind the ack floor).
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Container, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
import structlog

from actors.delivery import Delivery, Mailbox
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.pull import ID_HEADER, MOST_BYTES
from crewlet.broker.jetstream.streams import MAX_DELIVER
from crewlet.broker.jetstream.wire.api import (
    CALL_TIMEOUT_S,
    STREAM_MISSING,
    Api,
    ApiError,
    StreamMessage,
    timestamp,
)
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.jetstream.wire.subscription import NatsMessage, status
from crewlet.broker.port import Waiting

MAX_MESSAGES_PER_REPLY: Final = 10_000
"""Most messages of one reply, which is held in memory."""

PAGE_SIZE: Final = 500

PAGE_BYTES: Final = 16 * 1024 * 1024

_STATUS_END_OF_BATCH: Final = "204"


class History:
    """Reads ranges of a stream, and leaves no state at the broker.

    Pages come from JetStream's "direct get", which any replica may answer, also one that lacks the
    newest messages. So the leader is asked where a listing ends, and for any message that a replica
    lacks.
    """

    def __init__(self, connection: NatsConnection, api: Api) -> None:
        self._connection = connection
        self._api = api

    async def last(self, stream: str, pattern: str, most: int) -> Sequence[StreamMessage]:
        """The newest `most` matching messages, oldest first, up to MAX_MESSAGES_PER_REPLY."""
        most = min(most, MAX_MESSAGES_PER_REPLY)
        end = await self.end(stream, pattern)
        if end is None or most <= 0:
            return []
        start = await self._start(stream, pattern, most, end)
        found: deque[StreamMessage] = deque(maxlen=most)
        async for page in self._pages(
            stream, pattern, start, end, min(PAGE_SIZE, most), PAGE_BYTES
        ):
            found += page
        return list(found)

    async def since(
        self, stream: str, pattern: str, at: int | datetime
    ) -> AsyncGenerator[list[StreamMessage]]:
        """Pages of the matches from a sequence or a time until now, oldest first."""
        end = await self.end(stream, pattern)
        if end is None:
            return
        async for page in self._pages(stream, pattern, at, end, PAGE_SIZE, PAGE_BYTES // 4):
            yield page

    async def start_of_last(self, stream: str, pattern: str, most: int) -> int:
        """Return a sequence from which on `most` messages match, or 1 if there are fewer."""
        end = await self.end(stream, pattern)
        return 1 if end is None else await self._start(stream, pattern, most, end)

    async def end(self, stream: str, pattern: str) -> int | None:
        """The sequence of the leader's newest match."""
        try:
            newest = await self._api.message(stream, {"last_by_subj": pattern})
        except ApiError as error:
            if error.code == STREAM_MISSING:
                return None
            raise
        return None if newest is None else newest.sequence

    async def _pages(
        self, stream: str, pattern: str, start: int | datetime, end: int, most: int, max_bytes: int
    ) -> AsyncIterator[list[StreamMessage]]:
        """The matches from `start` to `end`. The last page may go beyond it."""
        while True:
            page, _ = await self.page(stream, pattern, start, most, max_bytes=max_bytes)
            if not page:
                missed = await self._api.message(stream, _first_match(pattern, start))
                if missed is None:
                    return
                page = [missed]
            yield page
            if page[-1].sequence >= end:
                return
            start = page[-1].sequence + 1

    async def _start(self, stream: str, pattern: str, most: int, last: int) -> int:
        """Return where to start reading to get the last `most` matches; 1 if there are fewer.

        A replica that lags counts too few matches, which only makes the start earlier.
        """
        low = high = max(1, last - most + 1)
        # Move `low` back in growing steps until enough messages match. Then bisect the last step.
        while (count := await self._count(stream, pattern, low)) < most and low > 1:
            high = low
            low = max(1, low - 4 * (last - low + 1))
        while count > most and high - low > 1:
            middle = (low + high) // 2
            matching = await self._count(stream, pattern, middle)
            if matching < most:
                high = middle
            else:
                low = middle
                count = matching
        return low

    async def _count(self, stream: str, pattern: str, start: int) -> int:
        page, left = await self.page(stream, pattern, start, 1)
        return len(page) + left

    async def page(
        self,
        stream: str,
        pattern: str,
        start: int | datetime,
        most: int,
        wait_s: float = CALL_TIMEOUT_S,
        max_bytes: int = PAGE_BYTES,
    ) -> tuple[list[StreamMessage], int]:
        """Return up to `most` matching messages from `start` on, and how many match after them.

        Raises Unavailable if the read is interrupted, or takes longer than `wait_s`.
        """
        page: list[StreamMessage] = []
        loop = asyncio.get_running_loop()
        done: asyncio.Future[int] = loop.create_future()

        def end(left: int) -> None:
            """End the read. `left` is how many more messages match, or -1 for a failure."""
            if not done.done():
                done.set_result(left)

        def deliver(message: NatsMessage) -> None:
            headers = message.headers
            if "Nats-Sequence" not in headers:
                end(_matches_left(status(message), headers))
            elif int(headers.get("Nats-Last-Sequence", 0)) != (page[-1].sequence if page else 0):
                end(-1)  # a message of the page was dropped between two servers
            elif not done.done():
                page.append(_stored(message.data, headers))

        request = _first_match(pattern, start) | {"batch": most, "max_bytes": max_bytes}
        subject = f"$JS.API.DIRECT.GET.{stream}"
        body = msgspec.json.encode(request)
        with (
            self._connection.silences.watching(subject),
            self._connection.request_many(subject, body, deliver, lambda: end(-1)),
        ):
            deadline = loop.call_later(wait_s, end, -1)
            try:
                left = await done
            finally:
                deadline.cancel()
            if left < 0:
                self._connection.check_live()
                raise NoAnswer(f"a read of {stream} was interrupted or not answered in time")
        return page, left


def _first_match(pattern: str, start: int | datetime) -> dict[str, Any]:
    return {"seq" if isinstance(start, int) else "start_time": start, "next_by_subj": pattern}


def _matches_left(code: str, headers: Mapping[str, str]) -> int:
    """The number of matches beyond the page; -1 if the status is an error."""
    if code == _STATUS_END_OF_BATCH:
        return int(headers.get("Nats-Num-Pending", "0"))
    return 0 if code == "404" else -1


def _stored(body: bytes, headers: Mapping[str, str]) -> StreamMessage:
    return StreamMessage(
        subject=headers["Nats-Subject"],
        sequence=int(headers["Nats-Sequence"]),
        at=timestamp(headers["Nats-Time-Stamp"]),
        body=body,
        headers=dict(headers),
    )


PEEK_LIMIT: Final = 100

PEEK_MAX_BYTES: Final = 16 * 1024 * 1024
"""A peek is held in memory, and takes one request to the leader for each message."""


async def peek(
    api: Api, mailbox: Mailbox, info: Mapping[str, Any], most: int, after: int = 0
) -> Sequence[Waiting]:
    """Return the messages that a durable has not settled, oldest first. `info` is its state.

    The result may have too much: a message that this durable has settled is still stored if another
    group needs it. Above the ack floor it is then shown as handed out.
    """
    if not info["num_pending"] and not info["num_ack_pending"]:
        return []
    first = max(after, int(info["ack_floor"]["stream_seq"])) + 1
    handed_out = range(int(info["delivered"]["stream_seq"]) + 1)
    stream = names.stream_for(mailbox)
    return await peek_from(api, stream, mailbox.topic, first, most, handed_out, ())


async def peek_from(
    api: Api,
    stream: str,
    topic: str,
    sequence: int,
    most: int,
    handed_out: Container[int],
    settled: Container[int],
) -> Sequence[Waiting]:
    """The topic's first messages from `sequence` on, without the `settled` ones."""
    found: list[Waiting] = []
    size = 0
    while len(found) < min(most, PEEK_LIMIT) and size <= PEEK_MAX_BYTES:
        message = await api.message(stream, {"seq": sequence, "next_by_subj": topic})
        if message is None:
            break
        position = message.sequence
        message_id = message.headers.get(ID_HEADER, "")
        if position not in settled:
            out = position in handed_out
            found.append(Waiting(position, message.at, message_id, message.body, out))
        sequence = position + 1
        size = size + len(message.body)
    return found


log = structlog.get_logger(__name__)

STUCK_LIMIT: Final = 100
"""The most stuck messages that one call returns. The next call returns the rest."""


async def stuck(api: Api, mailbox: Mailbox, info: Mapping[str, Any]) -> Sequence[Delivery]:
    """The stuck messages of the durable of `info`, oldest first.

    If the stream holds more delivered messages of the topic than are stuck, another group still
    needs some. They cannot be told apart, so nothing is returned until that group has settled
    them."""
    stuck_count = int(info["num_redelivered"])
    if info["num_ack_pending"] != 0 or stuck_count == 0:
        return []
    last = int(info["delivered"]["stream_seq"])
    seen = 0
    size = 0
    at = 0
    found: list[Delivery] = []
    while at < last:
        message = await _next(api, mailbox, at + 1)
        if message is None or message.sequence > last:
            break
        at = message.sequence
        seen = seen + 1
        size = size + len(message.body)
        if seen > stuck_count:
            log.info("broker_sweep_postponed", mailbox=str(mailbox), stuck=stuck_count)
            return []
        if not found or (len(found) < STUCK_LIMIT and size <= MOST_BYTES):
            found.append(_delivery(mailbox, message, int(info["delivered"]["consumer_seq"])))
    return found


async def _next(api: Api, mailbox: Mailbox, sequence: int) -> StreamMessage | None:
    question = {"seq": sequence, "next_by_subj": mailbox.topic}
    return await api.message(names.stream_for(mailbox), question)


def _delivery(mailbox: Mailbox, message: StreamMessage, delivery_count: int) -> Delivery:
    """Return a stored message as a delivery that can be settled.

    Its receipt, the ack subject, is made up. That works, because the server reads only the
    message's sequence from it. `delivery_count` is the durable's total, not this message's.
    """
    stream = names.stream_for(mailbox)
    consumer = names.consumer(mailbox)
    return Delivery(
        mailbox=mailbox,
        body=message.body,
        count=MAX_DELIVER,
        position=message.sequence,
        receipt=receipts.write(stream, consumer, message.sequence, delivery_count),
        message_id=message.headers.get(ID_HEADER, ""),
    )
