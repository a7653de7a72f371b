"""Messages from publish to settled, through leased seats whose handlers do nothing.

This is the mailbox path alone: no router, no ledger and no events. The publisher and the seats
share one client in the benchmark's process.
"""

import asyncio
import itertools
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from actors.consumer.seat import SeatSpec
from actors.delivery import Ack, Outcome, Partition
from actors.ports import ConsumerSpec, Unavailable
from benchmarks.cluster import Servers
from benchmarks.envelope import maker, publisher
from benchmarks.mailboxes import boxes_of
from benchmarks.member import until
from benchmarks.pull import events
from benchmarks.seats import run_seats
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.queue.decode import read
from crewlet.node.seats.mailboxes import ensure_mailboxes

AT_ONCE: Final = 64
SETTLED_S: Final = 120.0
POLL_S: Final = 0.005


class Flow:
    """Publishes events of 500 bytes to the seats in rotation and counts those that were handled."""

    def __init__(self, broker: JetStreamBroker, seats: int) -> None:
        self.handles = [f"flow-{number}" for number in range(seats)]
        self._broker = broker
        self._topics = [topics.inbox(handle) for handle in self.handles]
        self._publisher = publisher(broker, listeners=0)
        self._new_event = maker(events(1, 1)[0])
        self._numbers = itertools.count()
        self._published = 0
        self._handled: set[int] = set()

    def seat(self, handle: str) -> SeatSpec:
        return SeatSpec(handle, *(ConsumerSpec(box, read, self._run) for box in boxes_of(handle)))

    async def run(self, count: int) -> float:
        """Seconds from the first publish until `count` messages were handled and deleted."""
        began, numbers = time.monotonic(), itertools.islice(self._numbers, count)

        async def publish() -> None:
            for number in numbers:
                topic = self._topics[number % len(self._topics)]
                await self._publisher.publish(topic, self._new_event())

        await asyncio.gather(*(publish() for _ in range(AT_ONCE)))
        self._published += count
        await until(lambda: len(self._handled) >= self._published, SETTLED_S)
        async with asyncio.timeout(SETTLED_S):
            while await self._stored():
                # An inbox is purged once a second. That wait is no work.
                boxes = (self._broker._leased.get(boxes_of(one)[0]) for one in self.handles)
                await asyncio.gather(*(box.flush() for box in boxes if box is not None))
                await asyncio.sleep(POLL_S)
        return time.monotonic() - began

    async def leader(self) -> str:
        """The name of the server that leads the seats' stream."""
        info = await self._broker._api.call(f"STREAM.INFO.{names.AGENT}")
        return str(info["cluster"]["leader"])

    async def _stored(self) -> bool:
        try:
            _, counts = await self._broker._seats.counts(topics.INBOXES)
        except Unavailable:
            return True
        return bool(counts)

    async def _run(self, partition: Partition) -> Outcome:
        self._handled.update(message.delivery.position for message in partition.messages)
        return Ack()


@asynccontextmanager
async def open_flow(servers: Servers, seats: int) -> AsyncIterator[Flow]:
    async with servers.broker() as broker:
        flow = Flow(broker, seats)
        await ensure_mailboxes(broker, [box for one in flow.handles for box in boxes_of(one)])
        runtime = await run_seats(broker, map(flow.seat, flow.handles))
        try:
            yield flow
        finally:
            await runtime.drain(5.0)
            await runtime.stop()
