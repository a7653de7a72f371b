"""Shared setup for inbound tests: an in-memory broker on virtual time, with ledger and
followers."""

import asyncio
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime, timedelta
from typing import Any

from actors.delivery import Delivery, Mailbox, Partition, ReceivedMessage
from crewlet import topics
from crewlet.broker.queue import decode as decoding
from crewlet.events import Event, Trace, decode, encode
from crewlet.inbound.followers import Followers
from crewlet.queue import Publisher
from crewlet.testing import MemoryBroker, run_virtual
from crewlet.turns.ledger.store import Ledger

START = datetime(2026, 3, 1, 10, tzinfo=UTC)


class LoopClock:
    """A clock whose monotonic and wall times both follow the event loop."""

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    def now(self) -> datetime:
        return START + timedelta(seconds=self.monotonic())


class Bench:
    """One node on an in-memory broker. `store_down` fails only the store, not the broker."""

    def __init__(self) -> None:
        self.broker = MemoryBroker()
        self.client = self.broker.client("n1")
        self.clock = LoopClock()
        self.queue = Publisher(self.client, node_id="n1", clock=self.clock)
        self.ledger = Ledger(self.client.store)
        self.followers = Followers(self.client.store)

    def store_down(self, down: bool) -> None:
        self.broker.shelves.down = down

    async def ensure(self, *handles: str) -> None:
        for handle in handles:
            await self.client.ensure(topics.inbox_of(handle))
            await self.client.ensure(topics.reflect_of(handle))

    async def mail(self, mailbox: Mailbox) -> list[Event]:
        """Fetch a mailbox's waiting events. They stay in flight."""
        attachment = await self.client.attach(mailbox, 1)
        found = await self.client.fetch(attachment, 100, 0.0)
        return [decode(delivery.body) for delivery in found]

    async def recorded(self, event_type: str) -> list[Event]:
        """Return the recorded events of this type, oldest first."""
        found = await self.client.recent(topics.event(event_type), 1000)
        return [decode(body) for _, body in found]


def on_a_bench[T](play: Callable[[Bench], Coroutine[Any, Any, T]]) -> T:
    async def main() -> T:
        bench = Bench()
        await bench.client.start()
        return await play(bench)

    return run_virtual(main)


def event(id: str, *, key: str = "chat:C1", minute: int = 0, text: str = "hello") -> Event:
    """A task for `dev`, in the conversation `key`."""
    return Event.new(
        "task_assigned",
        id=id,
        at=START + timedelta(minutes=minute),
        trace=Trace.root(),
        payload={"partition_key": key, "conversation_identity": key} if key else {},
        body={"handle": "dev", "text": text, "sender": "boss"},
    )


def received(event: Event, position: int = 1, count: int | None = 1) -> ReceivedMessage:
    box = topics.inbox_of("dev")
    return decoding.read(Delivery(box, encode(event), count, position, f"{position}/{count}"))


def partition(*events: Event, count: int | None = 1) -> Partition:
    """Build a partition of one conversation, as a consumer would."""
    made = tuple(received(one, position, count) for position, one in enumerate(events, 1))
    return Partition(made[0].key, made)
