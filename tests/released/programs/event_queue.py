"""Everything that the guide shows of EventQueue, on the in-memory broker and the embedded one."""

import asyncio
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

from support import raises, until

from actors.delivery import BatchOptions, Mailbox
from actors.machines.retry_policy import Backoff
from actors.ports import NotLive, TooLarge, Unavailable
from actors.system import SystemClock
from crewlet import Ack, Defer, Nak, logs, topics
from crewlet.broker import EmbeddedServer, JetStreamBroker, StreamSettings, open_broker
from crewlet.errors import PublishUnknown
from crewlet.events import Event, Trace, decode, encode
from crewlet.queue import Batch, EventQueue
from crewlet.testing import MemoryBroker, run_virtual

START = datetime.now(UTC)


def event(text, key="", second=0):
    at = START + timedelta(seconds=second)
    return Event.new("note", at=at, trace=Trace.current(), payload={"key": key}, body={"t": text})


def text_of(event):
    return event.value("t", str, "")


class Reader:
    """A handler that records its batches and returns the given outcomes, then None."""

    def __init__(self, *outcomes):
        self.outcomes, self.batches = list(outcomes), []

    async def __call__(self, batch: Batch):
        self.batches.append(batch)
        outcome = self.outcomes.pop(0) if self.outcomes else None
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    @property
    def texts(self):
        return [text_of(event) for batch in self.batches for event in batch.events]

    async def saw(self, *texts):
        await until(lambda: len(self.texts) >= len(texts))
        assert self.texts == list(texts), self.texts


async def publish(queue, topic, *texts):
    for text in texts:
        await queue.publish(topic, event(text))


async def counts_become(queue, box, waiting, in_flight):
    async with asyncio.timeout(60):
        while True:
            (state,) = [one for one in await queue.list(box.topic) if one.mailbox == box]
            if (state.waiting, state.in_flight) == (waiting, in_flight):
                return
            await asyncio.sleep(0.01)


async def publishing(one, two):
    box, heard, streamed, reader = Mailbox("shop.orders", "billing"), [], [], Reader()
    one.add_listener(lambda topic, event: heard.append((topic, text_of(event))))
    await publish(one, box.topic, "before the mailbox")
    assert await one.ensure(box.topic, box.group) and not await two.ensure(box.topic, box.group)
    stream = await two.subscribe_stream("shop.>", lambda topic, e: streamed.append(text_of(e)))
    first = await one.publish(box.topic, event("kept"))
    again = await one.publish(box.topic, first.event)
    assert first.event.node == "one" and decode(encode(first.event)).id == first.event.id
    assert again.receipt.duplicate and again.receipt.position == first.receipt.position
    assert (box.topic, "kept") in heard
    await until(lambda: "kept" in streamed)
    await stream.close()
    await counts_become(two, box, 1, 0)
    await two.subscribe(box.topic, box.group, reader)
    await reader.saw("kept")
    with raises(ValueError):
        await two.subscribe(box.topic, box.group, reader)
    with raises(ValueError):
        await one.publish("no topic", event("x"))
    with raises(ValueError):
        await one.subscribe_stream(">", print)
    with raises(TooLarge):
        await one.publish(box.topic, event("x" * 8 * 1024 * 1024))


async def asking(one, two):
    async def shout(body):
        return body.upper()

    served = await two.serve("shout", shout)
    assert list(await one.ask("shout", b"hello", wanted=1, within_s=30)) == [b"HELLO"]
    await served.close()
    assert list(await one.ask("shout", b"hello", wanted=2, within_s=0.05)) == []


async def batches(one, two):
    box, reader = topics.inbox_of("batched"), Reader()
    await one.ensure(box.topic, box.group)
    for note in (event("a2", "a", 3), event("b1", "b", 2), event("a1", "a", 1)):
        await one.publish(box.topic, note)
    await two.subscribe_batch(
        box.topic,
        box.group,
        reader,
        key=lambda event: event.extra("key", str, ""),
        options=lambda: BatchOptions(max_batch=3, linger_s=30),
    )
    await reader.saw("a1", "a2", "b1")
    assert [(batch.key, batch.headroom) for batch in reader.batches] == [("a", 24), ("b", 24)]
    assert reader.batches[0].headrooms == {event.id: 24 for event in reader.batches[0].events}


async def outcomes(one, two):
    for name, outcome, order in (
        ("ack", Ack(), ("a", "b")),
        ("nak", Nak("no"), ("a", "b", "a")),
        ("raise", RuntimeError("no"), ("a", "b", "a")),
        ("defer", Defer("later", retry_after_s=0.01), ("a", "a", "b")),
    ):
        box, reader = topics.inbox_of(name), Reader(outcome)
        await one.ensure(box.topic, box.group)
        await publish(one, box.topic, "a", "b")
        await one.subscribe(box.topic, box.group, reader)
        await until(lambda reader=reader, order=order: len(reader.texts) == len(order))
        # In real time a slow machine may let the backoff end before "b" is fetched.
        assert reader.texts == list(order) or (name in ("nak", "raise") and one.backend != "memory")
        assert sorted(reader.texts) == sorted(order)
        await counts_become(one, box, 0, 0)

    box, reader = topics.inbox_of("poison"), Reader(*[Defer("never", retry_after_s=0)] * 25)
    await one.subscribe(box.topic, box.group, reader)
    await publish(one, box.topic, "p")
    await reader.saw(*["p"] * 25)
    assert [batch.headroom for batch in reader.batches] == list(range(24, -1, -1))
    await counts_become(one, box, 0, 0)


async def competing_readers(one, two):
    """Each reader blocks on its first message, so both must get one."""
    for box in (topics.inbox_of("shared"), Mailbox("jobs.build", "workers")):
        seen, go = {one: [], two: []}, asyncio.Event()
        for queue, texts in seen.items():

            async def work(batch, texts=texts, go=go):
                texts.append(text_of(batch.event))
                await go.wait()

            await queue.subscribe(box.topic, box.group, work)
        await publish(one, box.topic, *"abcdef")
        await until(lambda seen=seen: all(seen.values()))
        go.set()
        await counts_become(one, box, 0, 0)
        assert sorted(seen[one] + seen[two]) == list("abcdef")


async def several_groups(one, two):
    for box in (topics.inbox_of("watched"), Mailbox("jobs.deploy", "workers")):
        own, audit, late = Reader(), Reader(), Reader()
        await one.subscribe(box.topic, box.group, own)
        await two.subscribe(box.topic, "audit", audit)
        await two.ensure(box.topic, "late")
        await publish(one, box.topic, "a", "b")
        await own.saw("a", "b")
        await audit.saw("a", "b")
        await counts_become(one, box, 0, 0)
        groups = {state.mailbox.group for state in await one.list(box.topic)}
        assert groups == {box.group, "audit", "late"}
        await one.subscribe(box.topic, "late", late)
        await late.saw("a", "b")


async def holds(one, two):
    box, reader = topics.inbox_of("held"), Reader()
    pair = box.topic, box.group
    assert await one.hold(*pair, "a") and not await one.hold(*pair, "a")
    assert not await one.quiesce(*pair)
    await one.subscribe(*pair, reader)
    assert await one.quiesce(*pair)
    await publish(two, box.topic, "a")
    assert await one.lift(*pair, "a") and not await one.lift(*pair, "a")
    await counts_become(two, box, 1, 0)
    assert reader.texts == []
    assert await one.unquiesce(*pair) and not await one.unquiesce(*pair)
    await reader.saw("a")
    await counts_become(two, box, 0, 0)
    assert await one.detach(*pair) and not await one.detach(*pair)
    await publish(two, box.topic, "b")
    await counts_become(two, box, 1, 0)
    assert await one.delete(*pair) and not await one.delete(*pair)
    assert list(await two.list(box.topic)) == []


async def draining(one, two):
    box, successor = topics.inbox_of("drained"), Reader()

    async def endless(batch):
        await asyncio.Event().wait()

    await one.subscribe(box.topic, box.group, endless)
    await publish(one, box.topic, "a", "b")
    await until(lambda: one.in_flight_count)
    await one.pause_delivery()
    assert await one.wait_for_handlers(timeout_s=0.01) == 1
    await one.stop()
    assert await one.wait_for_handlers(timeout_s=30) == 0
    with raises(NotLive):
        await one.publish(box.topic, event("c"))
    await two.subscribe(box.topic, box.group, successor)
    await successor.saw("a", "b")


@asynccontextmanager
async def started(broker, node_id):
    queue = EventQueue(broker, node_id=node_id, clock=SystemClock(), backoff=Backoff(first_s=0.05))
    await queue.start()
    try:
        yield queue
    finally:
        await queue.stop()


async def run_all(first, second):
    async with started(first, "one") as one, started(second, "two") as two:
        for part in (publishing, asking, batches, outcomes, competing_readers, several_groups):
            await part(one, two)
        await holds(one, two)
        await draining(one, two)


async def in_memory():
    broker = MemoryBroker()
    await run_all(broker.client("one"), broker.client("two"))
    async with started(broker.client("three"), "three") as queue:
        broker.down = True
        with raises(Unavailable):
            await queue.ensure("shop.orders", "late")
        with raises(PublishUnknown):
            await queue.publish("shop.orders", event("x"))
        broker.down = False
        await queue.publish("shop.orders", event("x"))


async def embedded():
    server = EmbeddedServer(Path("server").absolute(), sync="interval")
    await server.start()
    try:
        await run_all(*(JetStreamBroker(server.address) for _ in range(2)))
    finally:
        await server.stop()
    broker = await open_broker(StreamSettings(store_dir=""), node_id="own", data_dir=Path("own"))
    async with started(broker, "own") as queue:
        await batches(queue, queue)


logs.configure()
run_virtual(in_memory)
asyncio.run(embedded())
