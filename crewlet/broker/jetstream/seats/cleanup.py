"""Deletes the messages of the seats' stream that a seat's owner does not delete itself.

There are three kinds:

- settled: a reader without the seat's lease has finished them, in the seat's own group.
- unowned: their topic has no seat's mailbox. Other groups read their own copies of those.
- returned: they were deleted, and a server that was killed has brought them back.
"""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

import structlog

from actors.delivery import Mailbox
from actors.machines.mailbox_order import Removal
from actors.ports import NotLive, Unavailable
from actors.retry import is_brief
from crewlet import topics
from crewlet.broker.jetstream.seats.stream import SeatStream
from crewlet.broker.jetstream.wire.api import ApiError
from crewlet.broker.subjects import is_seat_mailbox, mailbox_of

MAX_PENDING: Final = 1000
"""A reader waits while more than this many settled messages are not yet deleted.

The server acks faster than it deletes, and what is left when the process ends stays in the stream.
"""

RETRY_S: Final = 1.0

log = structlog.get_logger(__name__)


class SeatCleanup:
    """Works in background tasks, which run only while there is something to do."""

    def __init__(self, stream: SeatStream) -> None:
        self._stream = stream
        self._settled: dict[str, set[int]] = {}  # by topic: the positions to delete
        self._unowned: dict[str, int] = {}  # by topic: delete all up to this position
        self._in_flight_at_reset: set[tuple[str, int]] = set()  # never deleted; see `reset`
        self._task: asyncio.Task[None] | None = None
        self._search: asyncio.Task[None] | None = None

    def look_for_returned(self) -> None:
        """Start a search for settled messages that are stored again, and delete them.

        No owner would deliver them, but listings would count them as waiting.
        """
        if self._search is not None:
            self._search.cancel()
        self._search = asyncio.create_task(self._search_until_done())

    def settled(self, topic: str, position: int) -> None:
        """Queue a message for deletion that a reader of the seat's durable has settled for good."""
        if (topic, position) in self._in_flight_at_reset:
            self._in_flight_at_reset.remove((topic, position))
        else:
            self._settled.setdefault(topic, set()).add(position)
            self._start()

    def reset(self, in_flight: Iterable[tuple[str, int]]) -> None:
        """Drop all pending deletions, because their positions may now name other messages.

        `in_flight` has the topic and position of each running delivery. When those are settled,
        nothing is deleted for them either.
        """
        self.close()
        self.look_for_returned()
        self._in_flight_at_reset.update(in_flight)

    def unowned(self, topic: str, position: int) -> None:
        """Queue the deletion of a topic's messages up to `position`.

        They are kept if the topic has a seat's mailbox by then.
        """
        self._unowned[topic] = position
        self._start()

    def pending(self, mailbox: Mailbox) -> int:
        """Number of the mailbox's settled messages that the stream may still store."""
        settled = self._settled.get(mailbox.topic)
        return len(settled) if settled and is_seat_mailbox(mailbox) else 0

    async def flush(self, wait_s: float) -> None:
        if self._task is not None:
            await asyncio.wait({self._task}, timeout=wait_s)

    def close(self) -> None:
        for task in filter(None, (self._task, self._search)):
            task.cancel()
        self._task = self._search = None
        self._settled.clear()
        self._unowned.clear()

    def _start(self) -> None:
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run())

    async def _run(self) -> None:
        failed = has_warned = False
        while self._settled or self._unowned:
            await asyncio.sleep(RETRY_S if failed else 0)
            work = [*map(self._remove_settled, self._settled)]
            work += map(self._remove_unowned, self._unowned)
            errors = [one for one in await asyncio.gather(*work, return_exceptions=True) if one]
            for error in errors:
                if isinstance(error, NotLive):
                    return
                if not isinstance(error, ApiError | Unavailable):
                    raise error
            lasting = [error for error in errors if not is_brief(error)]
            if lasting and not has_warned:
                log.warning("seat_cleanup_retried", error=str(lasting[0]))
            failed, has_warned = bool(errors), bool(lasting)

    async def _search_until_done(self) -> None:
        with contextlib.suppress(NotLive):
            while True:
                # Also wait before the first try, so that the seats' own requests come first.
                await asyncio.sleep(RETRY_S)
                with contextlib.suppress(ApiError, Unavailable):
                    await self._remove_returned()
                    return await self._stream.rows.delete_unused()

    async def _remove_returned(self) -> None:
        _, counts = await self._stream.counts(topics.AGENT)
        for mailbox in filter(None, map(mailbox_of, counts)):
            if positions := await self._stream.returned(mailbox):
                await self._stream.remove_from(mailbox.topic, Removal(0, positions))
                log.info("settled_messages_removed", mailbox=str(mailbox), count=len(positions))

    async def _remove_settled(self, topic: str) -> None:
        # Delete them one by one. A purge would empty the durable's queue of redeliveries
        # (nats-server 2.15.1).
        positions = tuple(sorted(self._settled[topic]))
        await self._stream.remove_from(topic, Removal(0, positions))
        self._settled[topic].difference_update(positions)
        if not self._settled[topic]:
            del self._settled[topic]

    async def _remove_unowned(self, topic: str) -> None:
        mailbox = mailbox_of(topic)
        position = self._unowned[topic]
        if mailbox is None or not await self._stream.has_marker(mailbox):
            await self._stream.remove_from(topic, Removal(position, ()))
        if self._unowned[topic] == position:
            del self._unowned[topic]
