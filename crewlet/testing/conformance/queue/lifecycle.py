"""Cases for start and stop, a queue that is not live, listeners and refused calls.

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.

`flows(reader)` sends one message, by default named "control", and waits until the reader has it.
That shows that the reader works, so a message that it lacks was really not delivered.
"""

import asyncio
from typing import Final

from actors.ports import NotLive, TooLarge
from crewlet import topics
from crewlet.events import Event
from crewlet.events.envelope import MAX_EVENT_BYTES
from crewlet.testing.conformance.harness import raises
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import BEGIN, Reader, event, name_of
from crewlet.testing.conformance.queue.verbs import all_raise, all_verbs

CASES: Final = Table()


@CASES.case(71)
async def idempotent_start_stop(bench: Bench) -> None:
    """A second call changes nothing. After a stop, the queue starts with nothing attached."""
    box = await bench.mailbox()
    first = await box.subscribe()
    await box.queue.start()
    await box.flows(first)
    await box.emptied()
    await box.queue.stop()
    await box.queue.stop()
    await box.queue.start()
    assert await box.queue.detach(*box.pair) is False
    second = await box.subscribe()
    await box.flows(second, "anew")
    assert (first.names, second.names) == (["control"], ["anew"])


@CASES.case(50, 71)
async def unstarted_and_stopped_answer_the_same_for_every_verb(bench: Bench) -> None:
    """Every call raises NotLive and has no effect."""
    box = await bench.mailbox()
    await box.send("kept")
    unstarted = await bench.queue(started=False)
    stopped = await bench.queue()
    await stopped.stop()
    for queue in (unstarted, stopped):
        await all_raise(all_verbs(queue, *box.pair), NotLive)
        assert await queue.wait_for_handlers(0.0) == 0
    listed = [state.mailbox for state in await box.queue.list(box.topic)]
    assert listed == [box.mailbox]
    await box.settled_to(waiting=1, in_flight=0)
    await unstarted.start()
    restarted = MailboxFixture(bench, unstarted, box.mailbox)
    reader = await restarted.subscribe()
    await reader.until("kept")
    assert reader.names == ["kept"], "a call on a queue that was not live had an effect"


@CASES.case(71)
async def every_verb_works_on_a_live_queue(bench: Bench) -> None:
    """The positive control for the case above."""
    box = await bench.mailbox()
    for verb in all_verbs(box.queue, *box.pair).values():
        await verb()


@CASES.case(1)
async def backend_name(bench: Bench) -> None:
    """The name is the same whether or not the queue is live."""
    queue = await bench.queue(started=False)
    before = queue.backend
    await queue.start()
    assert queue.backend == before == (await bench.queue()).backend
    await queue.stop()
    assert queue.backend == before
    assert before and before == before.strip()


@CASES.case(207, 208)
async def a_publish_listener_sees_every_publish(bench: Bench) -> None:
    """The listener gets the stamped event after it is stored, in the publisher's task, whether or
    not a mailbox covers the topic."""
    box = await bench.mailbox()
    published: list[tuple[str, Event, object]] = []

    def listen(topic: str, event: Event) -> None:
        published.append((topic, event, asyncio.current_task()))

    box.queue.add_listener(listen)
    (covered,) = await box.send("a")
    topic_without_mailbox = topics.event(bench.name())
    dropped = await box.queue.publish(topic_without_mailbox, event(topic_without_mailbox, "b"))
    this_task = asyncio.current_task()
    assert published == [
        (box.topic, covered.event, this_task),
        (topic_without_mailbox, dropped.event, this_task),
    ]
    assert covered.event.node == "node-1"
    peer = await box.peer()
    await peer.send("c")
    assert len(published) == 2, "another queue's listener was called"


@CASES.case(207)
async def a_listener_that_fails_prevents_nothing(bench: Bench) -> None:
    """The publish succeeds, the other listeners are called, and the message arrives."""
    box = await bench.mailbox()
    heard: list[str] = []

    def fail(topic: str, event: Event) -> None:
        raise RuntimeError("planted")

    def give_up(topic: str, event: Event) -> None:
        raise asyncio.CancelledError

    for listener in (fail, give_up, lambda topic, said: heard.append(name_of(said))):
        box.queue.add_listener(listener)
    reader = await box.subscribe()
    await box.flows(reader)
    assert heard == ["control"]


@CASES.case(49)
async def an_oversized_publish_is_refused_and_leaves_nothing(bench: Bench) -> None:
    """It raises TooLarge, stores nothing and calls no listener. The next publish works."""
    box = await bench.mailbox()
    published: list[str] = []
    box.queue.add_listener(lambda topic, said: published.append(name_of(said)))
    small = event(box.topic, "large")
    large = Event.new(
        small.type,
        id=small.id,
        at=BEGIN,
        trace=small.trace,
        payload={"name": "large", "filling": "x" * MAX_EVENT_BYTES},
    )
    async with raises(TooLarge):
        await box.queue.publish(box.topic, large)
    await box.settled_to(waiting=0, in_flight=0)
    reader = await box.subscribe()
    await box.flows(reader)
    assert reader.names == published == ["control"]


@CASES.case(24, 48)
async def a_bad_topic_is_refused_by_every_verb(bench: Bench) -> None:
    """A topic with a wildcard, an empty segment or white space creates and calls nothing."""
    box = await bench.mailbox()
    published: list[str] = []
    box.queue.add_listener(lambda topic, said: published.append(topic))
    for bad in (f"{box.topic}.*", f"{box.topic}.>", f"{box.topic} x", f"{box.topic}..x", ""):
        for verb in (
            box.queue.publish(bad, event(box.topic, "bad")),
            box.queue.ensure(bad, "group"),
            box.queue.subscribe(bad, "group", Reader()),
        ):
            async with raises(ValueError):
                await verb
    assert [state.mailbox for state in await box.queue.list(box.topic)] == [box.mailbox]
    await box.flows(await box.subscribe())
    assert published == [box.topic]


@CASES.case(59)
async def ensuring_again_keeps_the_mail(bench: Bench) -> None:
    """Both waiting messages and those in flight are kept."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b")
    await reader.until("a")
    peer = await box.peer()
    for queue in (box.queue, peer.queue):
        assert await queue.ensure(*box.pair) is False
    await box.settled_to(waiting=1, in_flight=1)
    reader.release("a")
    await reader.until("b")
    await box.emptied()
    assert reader.names == ["a", "b"]


@CASES.case(69)
async def delete_leaves_the_sibling_group(bench: Bench) -> None:
    """The other group keeps its messages, its reader and its counts."""
    box = await bench.mailbox()
    sibling = box.sibling("kept")
    reader = Reader()
    reader.hold("a")
    await sibling.subscribe(reader)
    await box.send("a", "b")
    await reader.until("a")
    assert await box.queue.delete(*box.pair) is True
    reader.release("a")
    await reader.until("a", "b")
    await sibling.emptied()
    assert reader.headrooms("b") == [24]


@CASES.case(65, 70)
async def quiesce_with_no_attachment_changes_nothing(bench: Bench) -> None:
    """It returns False, creates no mailbox and does not affect a later reader."""
    box = await bench.mailbox(ensured=False)
    for _ in range(2):
        assert await box.queue.quiesce(*box.pair) is False
        assert await box.queue.unquiesce(*box.pair) is False
        assert await box.queue.detach(*box.pair) is False
        assert await box.queue.delete(*box.pair) is False
    assert await box.state() is None
    await box.queue.quiesce(*box.pair)
    reader = await box.subscribe()
    await box.flows(reader)
    await box.queue.detach(*box.pair)
    assert await box.queue.quiesce(*box.pair) is False
    assert await box.queue.unquiesce(*box.pair) is False
