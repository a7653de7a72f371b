"""The package `actors` without a company: the actor system, and SeatRuntime on a broker."""

import asyncio

from msgspec import Struct
from support import raises, until
from thespian.actors import Actor as ThespianActor
from thespian.actors import ActorSystem

from actors.delivery import (
    MAX_DELIVERIES,
    Ack,
    BatchOptions,
    Defer,
    Mailbox,
    PartialOutcome,
    ReceivedMessage,
)
from actors.machines import signals
from actors.node import NodeSpec
from actors.ports import ConsumerSpec
from actors.runtime import SeatRuntime
from actors.system import (
    Actor,
    Address,
    AsyncioSystemBase,
    ChildFailed,
    Deadlock,
    EffectEnded,
    Supervision,
    Terminated,
    handles,
    run_virtual,
)
from crewlet import logs, topics
from crewlet.broker.memory import MemoryBroker


class Look(Struct, frozen=True):
    url: str


class Found(Struct, frozen=True):
    size: int


class Tick(Struct, frozen=True):
    pass


class Lookout(Actor):
    def __init__(self, fetch):
        super().__init__()
        self.fetch = fetch
        self.askers = {}

    @handles(Look)
    def on_look(self, message: Look, sender: Address) -> None:
        self.askers[message.url] = sender
        self.effect(self.fetch(message.url), tag=message.url)

    @handles(EffectEnded)
    def on_fetched(self, message: EffectEnded, sender: Address) -> None:
        asker = self.askers.pop(message.tag)
        if message.error is None:
            self.tell(asker, Found(len(message.value)))


class Fragile(Actor):
    def __init__(self, log):
        super().__init__()
        self.log = log

    def pre_start(self):
        self.log.append("started")
        self.timer("tick", 3600, Tick())

    def post_stop(self):
        self.log.append("stopped")

    @handles(Tick, urgent=True)
    def on_tick(self, message, sender):
        raise RuntimeError("broken")


class Parent(Actor):
    def __init__(self, log):
        super().__init__()
        self.log = log

    def pre_start(self):
        rule = Supervision(
            on_failure="restart", scope="one_for_one", most=1, within_s=86400.0, backoff_s=0.1
        )
        self.watch(self.spawn(Fragile, self.log, name="fragile", supervision=rule))

    @handles(ChildFailed)
    def on_failed(self, message, sender):
        self.log.append("failed")

    @handles(Terminated)
    def on_terminated(self, message, sender):
        self.log.append("terminated")


class Echo(ThespianActor):
    def receiveMessage(self, message, sender):
        if isinstance(message, str):
            self.send(sender, message.upper())


async def actor_system():
    async def fetch(url):
        return b"hello"

    system, log, unhandled = AsyncioSystemBase(seed=7, shuffle=True), [], []
    system.on_dead_letter = unhandled.append
    lookout = system.spawn(Lookout, fetch, name="lookout")
    assert await system.aask(lookout, Look("page"), timeout_s=5) == Found(5)
    system.tell(lookout, Tick())
    await until(lambda: unhandled)
    assert system.dead_letters and unhandled[0].message == Tick()
    assert "lookout" in [actor.name for actor in system.tree()]

    system.spawn(Parent, log, name="parent")
    await asyncio.sleep(3 * 3600)
    assert sorted(log) == sorted(["started", "stopped", "failed"] * 2 + ["terminated"]), log
    await system.shutdown_async()

    base = AsyncioSystemBase()
    thespian = ActorSystem(systemBase=base, transientUnique=True)
    base.bind(thespian)
    assert await base.aask(thespian.createActor(Echo), "hello", timeout_s=5) == "HELLO"
    await base.shutdown_async()


async def seat_runtime():
    broker, fetched, seen = MemoryBroker().client("node-0"), {}, []
    await broker.start()

    def read(delivery):
        text = delivery.body.decode()
        fetched.setdefault(text[0], []).append(text)
        return ReceivedMessage(delivery=delivery, id=text, key=text[0], timestamp=None, event=text)

    async def run(partition):
        seen.append(texts := fetched.pop(partition.key))
        assert partition.headroom == MAX_DELIVERIES - partition.attempt
        if partition.key == "e":
            await asyncio.Event().wait()
        if len(texts) == 2:
            return PartialOutcome(done=("a1",), rest=Defer("later", retry_after_s=1))
        return Ack()

    def send(box, text):
        return broker.publish(box.topic, text.encode(), message_id=text)

    boxes = [topics.inbox_of("dev"), topics.control_of("dev"), topics.reflect_of("dev")]
    jobs = Mailbox("jobs.build", "workers")
    for box in (*boxes, jobs):
        await broker.ensure(box)
    consumed = [ConsumerSpec(box, read, run, lambda: BatchOptions(max_batch=10)) for box in boxes]
    runtime = SeatRuntime(NodeSpec(broker=broker), clock=None, seed=1, on_failure=seen.append)
    assert await runtime.start() == 0
    names = ("inbox", "control", "reflect")
    await runtime.consumer("dev", *names)
    await runtime.brake("dev", "inbox", signals.Hold("mine"))
    for name, spec in zip(names, consumed, strict=True):
        await runtime.attach("dev", name, spec)

    await send(boxes[0], "a1")
    await send(boxes[0], "a2")
    await send(boxes[1], "c1")
    await asyncio.sleep(10)
    assert seen == [["c1"]]
    steps = []
    assert await runtime.watch("dev", steps.append)
    before = await runtime.brake("dev", "inbox", signals.Lift("mine"))
    assert before.attached and before.holds == ("mine",)
    await asyncio.sleep(10)
    assert seen == [["c1"], ["a1", "a2"], ["a2"]]
    assert (steps[0].box, steps[0].given) == ("inbox", "Lift")
    described = await runtime.describe("dev")
    assert {box.box for box in described.boxes} == {"inbox", "control", "reflect"}
    assert await runtime.describe("unknown") is None and runtime.tree()

    await runtime.consumer("builder", "jobs")
    await runtime.attach("builder", "jobs", ConsumerSpec(mailbox=jobs, read=read, run=run))
    await send(jobs, "j1")
    await until(lambda: ["j1"] in seen)
    assert await runtime.detach("builder", "jobs") and not await runtime.detach("builder", "jobs")

    await send(boxes[0], "endless")
    await asyncio.sleep(10)
    assert [(one.mailbox, one.count) for one in await runtime.in_flight()] == [(boxes[0], 1)]
    assert (await runtime.drain(1.0)).cut == (("dev", "e"),)
    await runtime.stop()
    assert [one.body for one in await broker.peek(boxes[0], 10)] == [b"endless"]


async def never_ends():
    await asyncio.Event().wait()


logs.configure()
run_virtual(actor_system)
run_virtual(seat_runtime, seed=3)
with raises(Deadlock):
    run_virtual(never_ends)
