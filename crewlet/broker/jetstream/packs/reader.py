"""Reads the stream of events in the order in which they were stored, alone or in packs.

A pack is one message with several events (`writer.py`). To erase some of them, the others are
stored again as a remainder, and the pack is deleted. The remainder is at the end of the stream, but
its subject names the pack's sequence. A reader returns its events there, so that they keep their
order and their positions.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import aclosing
from datetime import datetime
from itertools import batched
from typing import Final

from crewlet import topics
from crewlet.broker.erasing import READS_SINGLY
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.erasure import MAX_CONCURRENT_DELETES
from crewlet.broker.jetstream.packs.format import (
    PACKED_AT,
    POSITIONS_PER_MESSAGE,
    RetainedEvent,
    events_in,
    packs_with,
)
from crewlet.broker.jetstream.stream_reader import MAX_MESSAGES_PER_REPLY, PAGE_SIZE, History
from crewlet.broker.jetstream.wire.api import Api, StreamMessage, timestamp

USUAL_PACK: Final = 8
"""A first guess at how many events of one type a pack has."""


class EventReader:
    """Its methods raise ApiError, Unavailable and NotLive."""

    def __init__(self, api: Api, history: History) -> None:
        self._api = api
        self._history = history

    async def last(self, pattern: str, most: int) -> list[RetainedEvent]:
        """Return the newest `most` matching events, oldest first, up to MAX_MESSAGES_PER_REPLY."""
        if (packs := packs_with(pattern)) is None or most <= 0:
            found = await self._history.last(names.EVENTS, pattern, most)
            return [event for one in found for event in events_in(one, one.sequence, pattern)]
        most = min(most, MAX_MESSAGES_PER_REPLY)
        start_for_unpacked = await self._history.start_of_last(names.EVENTS, pattern, most)
        count = most // USUAL_PACK + 1
        while True:
            start = max(
                start_for_unpacked, await self._history.start_of_last(names.EVENTS, packs, count)
            )
            newest: deque[RetainedEvent] = deque(maxlen=most)
            async for page in self.since(pattern, start):
                newest += page
            if len(newest) == most or start == start_for_unpacked:
                return list(newest)
            count *= 4

    async def since(self, pattern: str, at: int | datetime) -> AsyncIterator[list[RetainedEvent]]:
        """Yield pages of the matches from a sequence or a time until now, oldest first.

        The events of one message are on one page.
        """
        if (packs := packs_with(pattern)) is None:
            async for found in self._history.since(names.EVENTS, pattern, at):
                yield [event for one in found for event in events_in(one, one.sequence, pattern)]
            return
        last = await self._history.end(names.EVENTS, topics.ALL) or 0
        remainders = _Remainders(self._history, at)
        read_through = 0
        while read_through < last:
            pages = [await self._first_page(one, at) for one in (pattern, packs)]
            read_through = min([last, *(page[-1].sequence for page in pages if page)])
            # A remainder is stored before its pack is erased. So if the pages lack a pack, this
            # finds its remainder.
            await remainders.catch_up()
            messages: dict[int, StreamMessage | None] = dict.fromkeys(
                remainders.take_through(read_through)
            )
            messages |= {
                one.sequence: one for page in pages for one in page if one.sequence <= read_through
            }
            async for events in self._event_pages(messages, pattern):
                yield events
            at = read_through + 1

    async def at(self, positions: Sequence[int]) -> dict[int, bytes]:
        """Return the bodies of the events at these positions, without those that are gone."""
        wanted = set(positions)
        found: dict[int, bytes] = {}
        for some in batched(
            sorted({one // POSITIONS_PER_MESSAGE for one in wanted}),
            1 if READS_SINGLY.get() else MAX_CONCURRENT_DELETES,
            strict=False,
        ):
            for events in await asyncio.gather(*map(self._events_of, some)):
                found |= {one.position: one.body for one in events if one.position in wanted}
        return found

    async def _events_of(self, sequence: int) -> list[RetainedEvent]:
        message = await self._api.message(names.EVENTS, {"seq": sequence})
        message = message or await next_remainder(self._api, sequence, sequence)
        return [] if message is None else events_in(message, sequence, topics.EVENTS)

    async def _first_page(self, pattern: str, at: int | datetime) -> list[StreamMessage]:
        async with aclosing(self._history.since(names.EVENTS, pattern, at)) as pages:
            return await anext(pages, [])

    async def _event_pages(
        self, messages: Mapping[int, StreamMessage | None], pattern: str
    ) -> AsyncIterator[list[RetainedEvent]]:
        """Yield the events of these messages in pages. None is a pack with a remainder."""
        page: list[RetainedEvent] = []
        for sequence in sorted(messages):
            # An interrupted erasure may leave a pack beside its remainders. Read the oldest of
            # them, so that the repeated erasure still finds the events that it must remove.
            if message := messages[sequence] or await next_remainder(self._api, sequence, 1):
                page += events_in(message, sequence, pattern)
            if len(page) >= PAGE_SIZE:
                yield page
                page = []
        if page:
            yield page


async def next_remainder(api: Api, pack: int, start: int) -> StreamMessage | None:
    """Return the first remainder of the pack with this sequence, from the sequence `start` on."""
    return await api.message(names.EVENTS, {"seq": start, "next_by_subj": topics.pack_rest(pack)})


class _Remainders:
    """The sequences of the packs from `start` on that have a remainder.

    A remainder is newer than its pack, so only those from `start` on are read.
    """

    def __init__(self, history: History, start: int | datetime) -> None:
        self._history = history
        self._start = start
        self._unread = start
        self._packs: list[int] = []  # a heap

    async def catch_up(self) -> None:
        async for page in self._history.since(names.EVENTS, topics.PACK_RESTS, self._unread):
            for remainder in page:
                pack = int(remainder.subject.rpartition(".")[2])
                if isinstance(self._start, int):
                    is_wanted = pack >= self._start
                else:
                    is_wanted = timestamp(remainder.headers[PACKED_AT]) >= self._start
                if is_wanted:
                    heapq.heappush(self._packs, pack)
            self._unread = page[-1].sequence + 1

    def take_through(self, last: int) -> Iterator[int]:
        self._start = last + 1
        while self._packs and self._packs[0] <= last:
            yield heapq.heappop(self._packs)
