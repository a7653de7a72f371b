"""Group commit on a slow disk: the writes that queue for one stream go as one atomic batch.

A single server syncs each message by itself, and a batch six times at any size. So if a sync is
slow, the writes of turns wait here instead of in the server. Each caller gets the answer that its
own write would have got. A cluster groups its writes itself.
"""

import asyncio
import copy
import math
import time
from collections.abc import Awaitable, Mapping, Sequence
from itertools import takewhile
from typing import Final, Literal, NamedTuple

import msgspec

from actors.failpoints import reached
from actors.ports import Unavailable
from actors.tasks import Tasks
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.batches import BATCH, Message, staged
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.jetstream.wire.subscription import NatsMessage

SLOW_SYNC_S: Final = 0.001
"""The disk is slow while the fastest write has taken this much longer than the fastest read."""

MIN_BATCH_WRITES: Final = 8
"""Fewer writes are cheaper one by one."""

MAX_BATCH_WRITES: Final = 256

MAX_BYTES: Final = 16 * 1024
"""A larger message is written alone, because the server writes each one of a batch twice."""

NOTHING_STORED: Final = frozenset({10071, 10164, 10174, 10176, 10199, 10201, 10210, 10211})
"""The refusals that come before a commit: a condition has failed, the stream takes no batches, or
the batch is incomplete, too large, has a known id, or is one too many."""


class _Write(NamedTuple):
    message: Message
    deadline: float
    answer: asyncio.Future[NatsMessage]


class GroupCommit:
    """Makes the requests of one connection to a single server."""

    def __init__(self, connection: NatsConnection) -> None:
        self._connection = connection
        self._read_s = self._write_s = math.inf  # the fastest since the last reconnect
        self._queues: dict[str, list[_Write]] = {}  # by stream, while it has a write under way
        self._tasks = Tasks()
        connection.on_down.append(self._went_down)

    @property
    def is_slow(self) -> bool:
        return self._read_s + SLOW_SYNC_S < self._write_s < math.inf

    def request(
        self, subject: str, body: bytes, wait_s: float, headers: Mapping[str, str] | None
    ) -> Awaitable[NatsMessage]:
        """See `NatsConnection.request`."""
        stream = headers and BATCH not in headers and names.stream_of_turn_write(subject)
        # A queue is kept until it is empty, so that no write overtakes another.
        if not stream or not (self.is_slow or stream in self._queues):
            return self._timed(subject, body, wait_s, headers)
        return self._queued(stream, Message(subject, body, headers or {}), wait_s)

    async def _queued(self, stream: str, message: Message, wait_s: float) -> NatsMessage:
        if stream not in self._queues:
            self._queues[stream] = []
            self._tasks.start(self._write_all(stream))
        answer: asyncio.Future[NatsMessage] = asyncio.get_running_loop().create_future()
        self._queues[stream].append(_Write(message, time.monotonic() + wait_s, answer))
        try:
            async with asyncio.timeout(wait_s):
                return await answer
        except TimeoutError:
            raise NoAnswer(f"the broker did not answer within {wait_s:.1f} s") from None

    async def _timed(
        self, subject: str, body: bytes, wait_s: float, headers: Mapping[str, str] | None
    ) -> NatsMessage:
        began = time.monotonic()
        reply = await self._connection.request(subject, body, wait_s=wait_s, headers=headers)
        took_s = time.monotonic() - began
        # Only a write has headers. One that is refused or a duplicate has needed no sync.
        if not headers:
            self._read_s = min(self._read_s, took_s)
        elif took_s < self._write_s and b'"error"' not in reply.data:
            self._write_s = self._write_s if b'"duplicate"' in reply.data else took_s
        return reply

    def _went_down(self) -> None:
        """Fail what is queued. After a reconnect, the store first checks the broker's state."""
        self._read_s = self._write_s = math.inf
        for queue in self._queues.values():
            _fail(queue, Unavailable("the connection broke before the write was sent"))

    async def _write_all(self, stream: str) -> None:
        queue = self._queues[stream]
        try:
            while queue:
                small = list(takewhile(_fits_a_batch, queue[:MAX_BATCH_WRITES]))
                taken = small if len(small) >= MIN_BATCH_WRITES else queue[:MIN_BATCH_WRITES]
                del queue[: len(taken)]
                group = [one for one in taken if not one.answer.done()]
                is_worth_a_batch = min(len(small), len(group)) >= MIN_BATCH_WRITES
                # One failed condition refuses a whole batch. Alone, each write gets its own answer.
                if not is_worth_a_batch or await self._write_batch(group) == "refused":
                    await asyncio.gather(*map(self._write_alone, group))
        finally:
            del self._queues[stream]

    async def _write_alone(self, write: _Write) -> None:
        if write.answer.done():
            return
        subject, body, headers = write.message
        try:
            reply = await self._timed(subject, body, write.deadline - time.monotonic(), headers)
        except Exception as error:  # its caller raises it
            _fail([write], error)
        else:
            if not write.answer.done():
                write.answer.set_result(reply)

    async def _write_batch(self, group: Sequence[_Write]) -> Literal["answered", "refused"]:
        """Write a batch and answer its callers, unless it is refused and nothing was stored."""
        wait_s = max(one.deadline for one in group) - time.monotonic()
        try:
            with staged(self._connection, [one.message for one in group]) as last:
                reached("before_batch_commit")
                reply = await self._connection.request(
                    last.subject, last.body, wait_s=wait_s, headers=last.headers
                )
            reached("after_batch")
            stored = msgspec.json.decode(reply.data)
            if refusal := stored.get("error"):
                if refusal.get("err_code") in NOTHING_STORED:
                    return "refused"
                raise Unavailable(f"the broker failed a batch: {refusal.get('description')}")
        except Exception as error:  # as for a single write, the result is not known
            _fail(group, error)
            return "answered"
        for sequence, one in enumerate(group, stored["seq"] - len(group) + 1):
            if not one.answer.done():
                one.answer.set_result(NatsMessage("", "", b'{"seq":%d}' % sequence))
        return "answered"


def _fits_a_batch(write: _Write) -> bool:
    # The server refuses some rollups in a batch.
    return len(write.message.body) <= MAX_BYTES and names.ROLLUP not in write.message.headers


def _fail(writes: Sequence[_Write], error: Exception) -> None:
    for write in writes:
        if not write.answer.done():
            write.answer.set_exception(copy.copy(error))
