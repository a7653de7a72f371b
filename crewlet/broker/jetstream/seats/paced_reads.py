"""Paces the reads of the seats' stream, so that large messages also get through a slow link.

A server drops a client for which too much is waiting (by default 64 MiB, or 10 s of writing), and
a read that is repeated too early only adds to that.

The connection raises its counter `large_reads` while a large message arrives. If the counter has
changed, a read that has no answer yet is waiting behind such a message, and is given more time.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from actors.ports import Unavailable
from crewlet.broker.jetstream.wire.api import StreamMessage
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.silences import NoAnswer

PAGE_BYTES: Final = 1024 * 1024
"""A read ends with the message that reaches this size."""

MAX_CONCURRENT_READS: Final = 24
"""Most reads under way, so that their pages together stay below the server's limit."""

QUEUED_READ_TIMEOUT_S: Final = 60.0
"""Deadline of a read that waits behind large messages."""

Read = Callable[[], Awaitable[Sequence[StreamMessage]]]


class _StallTimer:
    """Expires `deadline` after a period of `wait_s` in which no large message was arriving.

    It is a class because a closure that reschedules itself would be a reference cycle, and keep the
    reading task and its messages alive until the next garbage collection.
    """

    def __init__(
        self, connection: NatsConnection, deadline: asyncio.Timeout, wait_s: float
    ) -> None:
        self._connection = connection
        self._deadline = deadline
        self._wait_s = wait_s
        self._start()

    def cancel(self) -> None:
        self._timer.cancel()

    def _start(self) -> None:
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(self._wait_s, self._check, self._connection.large_reads)

    def _check(self, large_reads: int) -> None:
        if self._connection.large_reads == large_reads:
            self._deadline.reschedule(0)
        else:
            self._start()


class PacedReads:
    """Reads topics with large messages one at a time, and up to MAX_CONCURRENT_READS others."""

    def __init__(self, connection: NatsConnection) -> None:
        self._connection = connection
        self._large: set[str] = set()
        self._one_at_a_time = asyncio.Lock()
        self._some_at_a_time = asyncio.Semaphore(MAX_CONCURRENT_READS)

    def expect_large(self, topic: str) -> None:
        self._large.add(topic)

    async def read(self, topic: str, read: Read, wait_s: float) -> Sequence[StreamMessage]:
        """Run `read`. Raises Unavailable after `wait_s` in which no large message was arriving."""
        with self._connection.silences.watching_topic("read", topic):
            if topic not in self._large:
                async with self._some_at_a_time:
                    if topic not in self._large:  # it may have been added during the wait
                        return await self._read(topic, read, wait_s)
            async with self._one_at_a_time:
                return await self._read(topic, read, wait_s)

    async def _read(self, topic: str, read: Read, wait_s: float) -> Sequence[StreamMessage]:
        at_start = self._connection.large_reads
        deadline = asyncio.timeout(None)
        timer = _StallTimer(self._connection, deadline, wait_s)
        try:
            async with deadline:
                page = await read()
        except TimeoutError:
            raise NoAnswer(f"the broker did not answer a read in {wait_s:.0f} s") from None
        except Unavailable:
            if self._connection.large_reads != at_start:  # the server may have dropped the client
                self._large.add(topic)
            raise
        finally:
            timer.cancel()
        if sum(len(message.body) for message in page) >= PAGE_BYTES:
            self._large.add(topic)
        elif page:
            self._large.discard(topic)
        return page
