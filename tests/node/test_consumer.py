"""The gateway and a consumer together: attach, detach, settle and broker failures."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest
from thespian.actors import ActorAddress

from actors.delivery import Ack, BatchOptions, Outcome, Partition, ReceivedMessage
from actors.messages import Describe
from actors.node import NodeSpec
from actors.ports import ConsumerSpec, Unavailable
from actors.runtime import SeatRuntime
from actors.system import EffectEnded, LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.client import MemoryClient

INBOX = topics.inbox_of("dev")
NAME, BOX = "dev", "mail"


class Bench:
    """One runtime with one manually attached consumer, on the in-memory broker."""

    def __init__(self) -> None:
        self.broker = MemoryBroker()
        self.client: MemoryClient = self.broker.client("n1")
        self.seen: list[tuple[str, int | None]] = []
        self.gate = asyncio.Event()
        self.gate.set()
        self.failures: list[str] = []
        self.runtime: SeatRuntime

    async def start(self) -> None:
        await self.client.start()
        await self.client.ensure(INBOX)
        spec, clock = NodeSpec(self.client), LoopClock(asyncio.get_running_loop())
        self.runtime = SeatRuntime(spec, clock=clock, on_failure=self.failures.append)
        await self.runtime.start()
        await self.runtime.consumer(NAME, BOX)

    def consumed(
        self, run: Callable[[Partition], Coroutine[Any, Any, Outcome]] | None = None
    ) -> ConsumerSpec:
        return ConsumerSpec(INBOX, read, run or self.run, BatchOptions)

    async def run(self, partition: Partition) -> Outcome:
        self.seen += [(message.id, message.delivery.count) for message in partition.messages]
        await self.gate.wait()
        return Ack()

    async def attach(self) -> None:
        await self.runtime.attach(NAME, BOX, self.consumed())

    async def send(self, *texts: str) -> None:
        for text in texts:
            await self.client.publish(INBOX.topic, text.encode(), message_id=text)

    async def settled(self) -> bool:
        (state,) = await self.client.list(INBOX.topic)
        return state.waiting == state.in_flight == 0


def read(delivery: Any) -> ReceivedMessage:
    text = delivery.body.decode()
    return ReceivedMessage(delivery, text, text, None, None)


def play(test: Callable[[Bench], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        bench = Bench()
        await bench.start()
        await test(bench)
        await bench.runtime.drain(5.0)
        await bench.runtime.stop()
        await bench.client.stop()

    run_virtual(main)


@pytest.mark.certifies(67)
def test_an_outcome_is_settled_after_its_mailbox_was_detached() -> None:
    async def test(bench: Bench) -> None:
        bench.gate.clear()
        await bench.attach()
        await bench.send("a")
        await asyncio.sleep(1)
        assert await bench.runtime.detach(NAME, BOX), "detach does not wait for the handler"
        assert not await bench.settled()
        bench.gate.set()
        await asyncio.sleep(1)
        assert await bench.settled() and bench.seen == [("a", 1)]

    play(test)


@pytest.mark.certifies(67, 68)
def test_a_new_attachment_waits_for_the_previous_handler() -> None:
    async def test(bench: Bench) -> None:
        bench.gate.clear()
        await bench.attach()
        await bench.send("a", "b")
        await asyncio.sleep(1)
        await bench.runtime.detach(NAME, BOX)
        await bench.attach()
        await asyncio.sleep(10)
        assert [text for text, _ in bench.seen] == ["a"], "no second handler beside the first"
        bench.gate.set()
        await asyncio.sleep(1)
        assert [text for text, _ in bench.seen] == ["a", "b"] and await bench.settled()

    play(test)


@pytest.mark.certifies(70)
def test_attaching_twice_is_refused_and_changes_nothing() -> None:
    async def test(bench: Bench) -> None:
        await bench.attach()
        with pytest.raises(ValueError, match="attached here already"):
            await bench.attach()
        await bench.send("a")
        await asyncio.sleep(1)
        assert bench.seen == [("a", 1)] and await bench.settled()

    play(test)


@pytest.mark.certifies(50)
def test_attach_raises_if_the_broker_is_unavailable() -> None:
    async def test(bench: Bench) -> None:
        bench.broker.down = True
        with pytest.raises(Unavailable):
            await bench.attach()
        bench.broker.down = False
        await bench.attach()
        await bench.send("a")
        await asyncio.sleep(1)
        assert await bench.settled()

    play(test)


@pytest.mark.certifies(50)
def test_a_settlement_is_retried_until_the_broker_accepts_it() -> None:
    async def test(bench: Bench) -> None:
        bench.gate.clear()
        await bench.attach()
        await bench.send("a")
        await asyncio.sleep(1)
        bench.broker.down = True
        bench.gate.set()
        await asyncio.sleep(60)
        bench.broker.down = False
        await asyncio.sleep(10)
        assert bench.seen == [("a", 1)] and await bench.settled()

    play(test)


def test_an_idle_consumer_survives_an_outage_of_the_broker() -> None:
    async def test(bench: Bench) -> None:
        await bench.attach()
        await asyncio.sleep(1)
        bench.broker.down = True
        await asyncio.sleep(3600)
        bench.broker.down = False
        await bench.send("a")
        await asyncio.sleep(2)
        assert bench.seen == [("a", 1)] and await bench.settled()

    play(test)


def test_a_failed_gateway_stops_the_tree_and_reports_it() -> None:
    async def main() -> None:
        bench = Bench()
        await bench.start()
        await bench.attach()
        (root,) = (top for top in bench.runtime.tree() if top.name == "node")  # type: ignore[attr-defined]
        gateway = next(child for child in root.children if child.name == "gateway")
        bench.runtime._base.tell(ActorAddress(gateway.address), EffectEnded(None))
        await asyncio.sleep(1)
        assert bench.failures and "child failed" in bench.failures[0]
        with pytest.raises(TimeoutError):
            await bench.runtime._base.aask(bench.runtime._root, Describe(), timeout_s=1)
        await bench.runtime.stop()

    run_virtual(main)
