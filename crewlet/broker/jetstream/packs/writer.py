"""Batches events into packs: JetStream messages that hold several events and need one disk sync.

If no write is under way, an event is stored at once, alone and on its own subject. Events that
arrive during a write are collected in a pack, which is written next. There is no timer, so packs
grow only with the load and with the time that a sync takes. A caller returns when its pack is on
disk.
"""

import asyncio
import copy
import time
from collections import OrderedDict, deque
from typing import Final

from actors.failpoints import reached
from actors.ports import PUBLISH_S, Receipt
from actors.tasks import Tasks
from crewlet.broker.jetstream.packs import format
from crewlet.broker.jetstream.packs.consumers import EventConsumers
from crewlet.broker.jetstream.publish import DurablePublisher
from crewlet.broker.jetstream.streams import DEDUPE_WINDOW_S
from crewlet.broker.jetstream.wire.api import Api, as_port_errors
from crewlet.events.ids import is_local, new_token

MAX_EVENT_BYTES: Final = 16 * 1024
"""A larger event is stored alone."""

MAX_BYTES: Final = 256 * 1024
"""A pack takes no further event once it has this size."""

MAX_REMEMBERED: Final = 50_000
"""For so many ids the writer knows how they were sent. That takes about 8 MB."""


class _Pack:
    """`is_open` until it is first sent. `waiters` is empty unless it is queued or being written."""

    __slots__ = ("deadline", "id", "is_open", "made_at", "members", "position", "size", "waiters")

    def __init__(self, first_id: str) -> None:
        self.id = first_id  # a pack that stays at one event is stored as that event
        self.members: list[format.Member] = []
        self.size = 0
        self.is_open = True
        self.made_at = self.deadline = time.monotonic()
        self.position = 0
        self.waiters: list[asyncio.Future[Receipt]] = []

    def has_room(self) -> bool:
        return (
            self.is_open
            and self.size < MAX_BYTES
            and len(self.members) < format.POSITIONS_PER_MESSAGE - 1
        )

    def add(self, topic: str, body: bytes) -> None:
        self.members.append((topic, body))
        self.size += len(body)
        if len(self.members) == 2:
            self.id = new_token()


class PackWriter:
    """Publishes the events of `format.TOPICS`.

    The server recognises a repeat by its message id, and does not know the ids inside a pack. So
    the writer repeats an event in the way that it first went: alone, or in the same pack.
    """

    def __init__(self, api: Api, posting: DurablePublisher) -> None:
        self._posting = posting
        self._consumers = EventConsumers(api)
        self._queue: deque[_Pack] = deque()
        self._sent: OrderedDict[str, _Pack | None] = OrderedDict()  # by id; None if it went alone
        self._is_writing = False
        self._tasks = Tasks()

    async def publish(self, topic: str, body: bytes, id: str, within_s: float) -> Receipt:
        """See `actors.ports.Broker.publish`. Raises ApiError if the server refuses."""
        is_repeat = id in self._sent
        if (pack := self._sent.get(id)) and time.monotonic() < pack.made_at + DEDUPE_WINDOW_S:
            return await self._repeat(pack, within_s)
        if self._is_writing and not is_repeat and self._may_pack(body, id, within_s):
            return await self._add(topic, body, id, within_s)
        self._remember(id, None)
        if self._is_writing:
            return await self._posting.post(topic, body, id, within_s)
        self._is_writing = True
        try:
            return await self._posting.post(topic, body, id, within_s)
        finally:
            self._write_next()

    def _may_pack(self, body: bytes, id: str, within_s: float) -> bool:
        """Whether the event may wait for a pack, instead of being sent alone now.

        - With less time than PUBLISH_S, the write that is under way could outlast the deadline.
        - If another process can repeat the id, the server must see the id to drop the duplicate.
        - A JetStream consumer of the stream would miss the events inside a pack.
        """
        fits = len(body) <= MAX_EVENT_BYTES and within_s >= PUBLISH_S
        return fits and is_local(id) and self._consumers.are_absent()

    def _add(self, topic: str, body: bytes, id: str, within_s: float) -> asyncio.Future[Receipt]:
        pack = self._queue[-1] if self._queue and self._queue[-1].has_room() else _Pack(id)
        pack.add(topic, body)
        self._remember(id, pack)
        return self._wait_for(pack, within_s)

    async def _repeat(self, pack: _Pack, within_s: float) -> Receipt:
        if not pack.position:
            await self._wait_for(pack, within_s)
        return Receipt(pack.position, duplicate=True)

    def _wait_for(self, pack: _Pack, within_s: float) -> asyncio.Future[Receipt]:
        """Return a future for the pack's write. Queue the pack, unless others wait for it."""
        if not pack.waiters:
            pack.deadline = time.monotonic() + within_s
            self._queue.append(pack)
            if not self._is_writing:
                self._write_next()
        pack.waiters.append(waiter := asyncio.get_running_loop().create_future())
        return waiter

    def _remember(self, id: str, pack: _Pack | None) -> None:
        self._sent[id] = pack
        if len(self._sent) > MAX_REMEMBERED:
            self._sent.popitem(last=False)

    def _write_next(self) -> None:
        self._is_writing = bool(self._queue)
        if self._is_writing:
            self._tasks.start(self._write_first())

    async def _write_first(self) -> None:
        pack = self._queue.popleft()
        pack.is_open = False
        try:
            with as_port_errors():
                receipt = await self._store(pack, max(0.001, pack.deadline - time.monotonic()))
        except Exception as error:  # each caller raises it
            # The events are needed only as long as a repeat can be recognised.
            asyncio.get_running_loop().call_later(2 * DEDUPE_WINDOW_S, pack.members.clear)
            for waiter in _take_waiters(pack):
                waiter.set_exception(copy.copy(error))
        else:
            pack.position = receipt.position
            pack.members.clear()
            for waiter in _take_waiters(pack):
                waiter.set_result(receipt)
        self._write_next()

    async def _store(self, pack: _Pack, within_s: float) -> Receipt:
        if len(pack.members) == 1:
            return await self._posting.post(*pack.members[0], pack.id, within_s)
        subject = format.subject_of({topic for topic, _ in pack.members})
        body = format.encode(pack.members)
        reached("before_pack")
        receipt = await self._posting.post_pack(subject, body, pack.id, within_s, pack.members)
        reached("after_pack")
        return receipt


def _take_waiters(pack: _Pack) -> list[asyncio.Future[Receipt]]:
    waiters, pack.waiters = pack.waiters, []
    return [waiter for waiter in waiters if not waiter.done()]
