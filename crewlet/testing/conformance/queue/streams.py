"""Cases for streams: every subscriber gets all later events, and none blocks another.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from typing import Final

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.queue import EventQueue
from crewlet.events import Event
from crewlet.testing.conformance.harness import SOON_S, raises
from crewlet.testing.conformance.queue.bench import Bench
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import event, name_of

CASES: Final = Table()


class Recorder:
    """The events that a stream subscription received, in order."""

    def __init__(self) -> None:
        self.heard: list[tuple[str, Event]] = []
        self._changed = asyncio.Event()

    def __call__(self, topic: str, event: Event) -> None:
        self.heard.append((topic, event))
        self._changed.set()

    @property
    def names(self) -> list[str]:
        return [name_of(event) for _, event in self.heard]

    async def until(self, name: str) -> None:
        async with asyncio.timeout(SOON_S):
            while name not in self.names:
                self._changed.clear()
                await self._changed.wait()


async def _publish(queue: EventQueue, topic: str, *names: str) -> None:
    for name in names:
        await queue.publish(topic, event(topic, name))


@CASES.case(209, 211)
async def broadcasts_reach_every_reader(bench: Bench) -> None:
    """Two readers on one client and one on a peer each get all events, stamped and in order."""
    one = await bench.queue()
    two = await bench.queue()
    topic = topics.event(bench.name())
    recorders = [Recorder(), Recorder(), Recorder()]
    for queue, recorder in zip((one, one, two), recorders, strict=True):
        await queue.subscribe_stream(topic, recorder)
    await _publish(one, topic, "a", "b", "c")
    for recorder in recorders:
        await recorder.until("c")
        assert recorder.names == ["a", "b", "c"]
        assert {(subject, got.node) for subject, got in recorder.heard} == {(topic, "node-1")}


@CASES.case(211)
async def a_stream_sees_a_peer(bench: Bench) -> None:
    """Events of every node arrive."""
    one = await bench.queue()
    two = await bench.queue()
    topic = topics.event(bench.name())
    recorder = Recorder()
    await one.subscribe_stream(topics.EVENTS, recorder)
    await _publish(two, topic, "from the peer")
    await recorder.until("from the peer")
    assert recorder.heard[-1][1].node == "node-2"


@CASES.case(209)
async def a_stream_begins_now(bench: Bench) -> None:
    """Earlier events are not replayed; they are read from the event store."""
    queue = await bench.queue()
    topic = topics.event(bench.name())
    recorder = Recorder()
    await _publish(queue, topic, "before")
    await queue.subscribe_stream(topic, recorder)
    await _publish(queue, topic, "after")
    await recorder.until("after")
    await bench.silence()
    assert recorder.names == ["after"]


@CASES.case(210)
async def a_pattern_filters_a_stream(bench: Bench) -> None:
    """`*` matches one segment, `>` one or more. A pattern over all namespaces is refused."""
    queue = await bench.queue()
    name = bench.name()
    stem = topics.event(name)
    one_segment = Recorder()
    any_segments = Recorder()
    await queue.subscribe_stream(f"{stem}.*", one_segment)
    await queue.subscribe_stream(f"{stem}.>", any_segments)
    for tail in ("", ".x", ".x.y", ".z"):
        await _publish(queue, f"{stem}{tail}", f"at{tail}")
    await one_segment.until("at.z")
    await any_segments.until("at.z")
    assert one_segment.names == ["at.x", "at.z"]
    assert any_segments.names == ["at.x", "at.x.y", "at.z"]
    for wide in (">", "*", "*.x", topics.EVENTS.split(".", maxsplit=1)[0] + ".>", ""):
        async with raises(ValueError):
            await queue.subscribe_stream(wide, one_segment)


@CASES.case(209)
async def unsubscribing_ends_a_stream(bench: Bench) -> None:
    """Closing affects only that subscription and is idempotent."""
    queue = await bench.queue()
    topic = topics.event(bench.name())
    closed = Recorder()
    open_ = Recorder()
    subscription = await queue.subscribe_stream(topic, closed)
    await queue.subscribe_stream(topic, open_)
    await _publish(queue, topic, "a")
    await closed.until("a")
    await subscription.close()
    await subscription.close()
    await _publish(queue, topic, "b")
    await open_.until("b")
    await bench.silence()
    assert closed.names == ["a"]


@CASES.case(211)
async def a_failing_reader_is_isolated(bench: Bench) -> None:
    """A failure affects neither the publish, nor other readers, nor the reader's next event."""
    queue = await bench.queue()
    topic = topics.event(bench.name())
    recorder = Recorder()
    calls: list[str] = []

    def fail(_: str, got: Event) -> None:
        calls.append(name_of(got))
        raise RuntimeError("planted")

    await queue.subscribe_stream(topic, fail)
    await queue.subscribe_stream(topic, recorder)
    await _publish(queue, topic, "a", "b")
    await recorder.until("b")
    assert (calls, recorder.names) == (["a", "b"], ["a", "b"])


@CASES.case(46, 211)
async def what_is_no_event_is_not_told(bench: Bench) -> None:
    """A message that is no event is skipped, and the stream continues."""
    queue = await bench.queue()
    topic = topics.event(bench.name())
    recorder = Recorder()
    await queue.subscribe_stream(topic, recorder)
    client = await bench.client()
    await client.publish(topic, b"{", message_id=topic)
    await _publish(queue, topic, "a")
    await recorder.until("a")
    assert recorder.names == ["a"]


@CASES.case(209, 211)
async def a_stream_takes_no_mail(bench: Bench) -> None:
    """The mailboxes of the topic keep their messages."""
    box = await bench.mailbox()
    recorder = Recorder()
    await box.queue.subscribe_stream(box.topic, recorder)
    await box.send("a")
    await recorder.until("a")
    await box.settled_to(waiting=1, in_flight=0)
    reader = await box.subscribe()
    await reader.until("a")
    await box.emptied()


@CASES.case(209, 72)
async def a_stream_goes_on_through_a_drain(bench: Bench) -> None:
    """A pause affects only mailboxes. A stop also ends the streams."""
    one = await bench.queue()
    two = await bench.queue()
    topic = topics.event(bench.name())
    recorder = Recorder()
    other = Recorder()
    await one.subscribe_stream(topic, recorder)
    await two.subscribe_stream(topic, other)
    await one.pause_delivery()
    await _publish(two, topic, "a")
    await recorder.until("a")
    await one.stop()
    await _publish(two, topic, "b")
    await other.until("b")
    assert recorder.names == ["a"]
    assert Mailbox(topic, topic) not in [state.mailbox for state in await two.list(topic)]
