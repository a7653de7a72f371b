"""Publishing on the in-memory broker: events are stamped, stored and passed to listeners.

An unknown result is not reported as a failure.
"""

import asyncio
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from actors.delivery import Mailbox
from actors.ports import PUBLISH_S, NoMailbox, NotLive, Receipt, TooLarge, Unavailable
from crewlet import topics
from crewlet.errors import PublishUnknown
from crewlet.events import Event, Trace, decode
from crewlet.events.envelope import MAX_EVENT_BYTES
from crewlet.queue import Publisher
from crewlet.testing import MemoryBroker, MemoryClient, run_virtual

START = datetime(2026, 3, 1, tzinfo=UTC)
BOX = topics.inbox_of("dev")


class LoopClock:
    """A clock that uses the event loop's time for both monotonic and wall time."""

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    def now(self) -> datetime:
        return START + timedelta(seconds=self.monotonic())


def event(id: str = "e1", event_type: str = "task_assigned", **more: Any) -> Event:
    return Event.new(event_type, id=id, at=START, trace=Trace.root(), **more)


class Bench:
    """An in-memory broker with one client, its queue, and the events that listeners received."""

    def __init__(self) -> None:
        self.broker = MemoryBroker()
        self.client = self.broker.client("n1")
        self.queue = Publisher(self.client, node_id="n1", clock=LoopClock())
        self.heard: list[tuple[str, Event]] = []
        self.queue.add_listener(lambda topic, event: self.heard.append((topic, event)))

    async def stored(self, mailbox: Mailbox = BOX) -> list[Event]:
        attachment = await self.client.attach(mailbox, 1)
        deliveries = await self.client.fetch(attachment, 100, 0.0)
        return [decode(delivery.body) for delivery in deliveries]


def run_in_memory(play: Callable[[Bench], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        bench = Bench()
        await bench.client.start()
        await bench.client.ensure(BOX)
        await play(bench)

    run_virtual(main)


@pytest.mark.certifies(48, 175, 207)
def test_a_stamped_copy_is_stored_and_passed_to_listeners() -> None:
    async def play(bench: Bench) -> None:
        made = event()
        published = await bench.queue.publish(BOX.topic, made)
        assert made.node == ""
        assert published.event.node == "n1"
        assert published.receipt == Receipt(position=1)
        assert bench.heard == [(BOX.topic, published.event)]
        assert await bench.stored() == [published.event]

    run_in_memory(play)


@pytest.mark.certifies(175)
def test_an_origin_is_never_written_over() -> None:
    async def play(bench: Bench) -> None:
        relayed = event().stamped("far-away")
        assert (await bench.queue.publish(BOX.topic, relayed)).event is relayed

    run_in_memory(play)


@pytest.mark.certifies(207)
def test_listeners_are_called_after_the_event_is_stored() -> None:
    async def play(bench: Bench) -> None:
        waiting: list[int] = []
        box = bench.broker.mailbox(BOX)
        bench.queue.add_listener(lambda topic, event: waiting.append(box.state.waiting))
        await bench.queue.publish(BOX.topic, event())
        bench.broker.down = True
        with pytest.raises(PublishUnknown):
            await bench.queue.publish(BOX.topic, event("e2"), within_s=1.0)
        assert waiting == [1]

    run_in_memory(play)


@pytest.mark.certifies(207)
@pytest.mark.parametrize("failure", [RuntimeError("boom"), asyncio.CancelledError()])
def test_a_failing_listener_does_not_fail_the_publish(failure: BaseException) -> None:
    async def play(bench: Bench) -> None:
        def failing(topic: str, event: Event) -> None:
            raise failure

        after: list[str] = []
        bench.queue.add_listener(failing)
        bench.queue.add_listener(lambda topic, event: after.append(event.id))
        published = await bench.queue.publish(BOX.topic, event())
        assert published.receipt.position == 1
        assert after == ["e1"]

    run_in_memory(play)


@pytest.mark.certifies(208)
def test_listeners_are_called_for_a_topic_without_a_mailbox() -> None:
    async def play(bench: Bench) -> None:
        await bench.queue.publish(topics.event("nobody"), event())
        with pytest.raises(NoMailbox):
            await bench.queue.publish(topics.inbox("nobody"), event())
        assert [topic for topic, _ in bench.heard] == [topics.event("nobody")]

    run_in_memory(play)


# -- unknown --------------------------------------------------------------------------


class Forgetful(MemoryClient):
    """Stores each publish but loses the reply, `lost` times."""

    lost = 0
    ids: list[str]

    async def publish(
        self, topic: str, body: bytes, *, message_id: str, within_s: float = PUBLISH_S
    ) -> Receipt:
        self.ids.append(message_id)
        receipt = await super().publish(topic, body, message_id=message_id)
        if self.lost:
            self.lost -= 1
            raise Unavailable("the answer was lost")
        return receipt


@pytest.mark.certifies(48)
@pytest.mark.parametrize("message_id", ["", "m1"])
def test_a_publish_with_a_lost_reply_is_retried_under_its_id(message_id: str) -> None:
    async def play(bench: Bench) -> None:
        client = Forgetful(bench.broker, "n2")
        client.lost, client.ids = 3, []
        await client.start()
        queue = Publisher(client, node_id="n2", clock=LoopClock())
        queue.add_listener(lambda topic, event: bench.heard.append((topic, event)))
        published = await queue.publish(BOX.topic, event(), message_id=message_id)
        assert client.ids == [message_id or "e1"] * 4
        assert published.receipt == Receipt(position=1, duplicate=True)
        assert len(bench.heard) == len(await bench.stored()) == 1

    run_in_memory(play)


@pytest.mark.certifies(48, 50)
def test_a_publish_waits_for_a_broker_that_comes_back() -> None:
    async def play(bench: Bench) -> None:
        bench.broker.down = True
        publishing = asyncio.ensure_future(bench.queue.publish(BOX.topic, event()))
        await asyncio.sleep(12.0)
        assert not publishing.done()
        bench.broker.down = False
        await publishing
        assert asyncio.get_running_loop().time() < 15.0
        assert len(await bench.stored()) == 1

    run_in_memory(play)


@pytest.mark.certifies(50)
def test_a_timed_out_publish_is_unknown_and_can_be_retried() -> None:
    async def play(bench: Bench) -> None:
        bench.broker.down = True
        with pytest.raises(PublishUnknown) as raised:
            await bench.queue.publish(BOX.topic, event(), within_s=5.0)
        assert raised.value.message_id == "e1"
        assert 3.0 <= asyncio.get_running_loop().time() <= 5.0
        assert bench.heard == []

    run_in_memory(play)


@pytest.mark.certifies(50, 71)
def test_a_stopped_client_is_not_treated_as_an_outage() -> None:
    async def play(bench: Bench) -> None:
        await bench.client.stop()
        with pytest.raises(NotLive):
            await bench.queue.publish(BOX.topic, event())
        assert asyncio.get_running_loop().time() == 0.0
        assert bench.heard == []

    run_in_memory(play)


@pytest.mark.certifies(48)
def test_a_stop_after_a_lost_reply_leaves_the_result_unknown() -> None:
    """NotLive means that the verb changed nothing; the first try may have stored the event."""

    async def play(bench: Bench) -> None:
        client = Forgetful(bench.broker, "n2")
        client.lost, client.ids = 1, []
        await client.start()
        queue = Publisher(client, node_id="n2", clock=LoopClock())
        publishing = asyncio.ensure_future(queue.publish(BOX.topic, event()))
        await asyncio.sleep(0.1)
        await client.stop()
        with pytest.raises(PublishUnknown) as raised:
            await publishing
        assert raised.value.message_id == "e1"
        assert len(await bench.stored()) == 1

    run_in_memory(play)


@pytest.mark.certifies(49)
def test_an_event_that_is_too_large_is_refused_before_anything_is_sent() -> None:
    async def play(bench: Bench) -> None:
        room = MAX_EVENT_BYTES - len(event(body={"text": ""}).id) - 1000
        await bench.queue.publish(BOX.topic, event(body={"text": "x" * room}))
        bench.broker.down = True  # the size is checked before the broker is called
        with pytest.raises(TooLarge, match=f"takes {MAX_EVENT_BYTES}"):
            await bench.queue.publish(BOX.topic, event("e2", body={"text": "x" * MAX_EVENT_BYTES}))
        assert [told.id for _, told in bench.heard] == ["e1"]

    run_in_memory(play)


# -- the record -----------------------------------------------------------------------


@pytest.mark.certifies(20)
def test_a_record_goes_onto_the_topic_of_its_type() -> None:
    async def play(bench: Bench) -> None:
        await bench.queue.record(event(event_type="turn.guard_breach"))
        assert [topic for topic, _ in bench.heard] == [topics.event("turn.guard_breach")]
        assert len(await bench.client.recent(topics.EVENTS, 9)) == 1

    run_in_memory(play)


@pytest.mark.parametrize(
    ("down", "stopped", "recorded"),
    [
        (True, False, event()),
        (False, True, event()),
        (False, False, event(event_type="no topic")),
        (False, False, event(event_type="a.>")),
        (False, False, event(event_type="x" * 300)),
        (False, False, event("\ud800")),
        (False, False, event(body={"text": "x" * MAX_EVENT_BYTES})),
    ],
    ids=["down", "stopped", "space", "wildcard", "long", "surrogate", "large"],
)
def test_a_record_that_cannot_be_stored_does_not_block_its_caller(
    down: bool, stopped: bool, recorded: Event
) -> None:
    async def play(bench: Bench) -> None:
        bench.broker.down = down
        if stopped:
            await bench.client.stop()
        await bench.queue.record(recorded)
        assert asyncio.get_running_loop().time() <= 10.0
        assert bench.heard == []

    run_in_memory(play)


def test_flush_waits_for_background_publishes() -> None:
    async def play(bench: Bench) -> None:
        assert await bench.queue.flush(0.0)
        bench.queue.record_soon(event("e1"))
        bench.queue.record_soon(event("e2"))
        assert bench.heard == []
        assert await bench.queue.flush(5.0)
        assert [told.id for _, told in bench.heard] == ["e1", "e2"]

    run_in_memory(play)


def test_flush_reports_its_timeout() -> None:
    async def play(bench: Bench) -> None:
        bench.broker.down = True
        bench.queue.record_soon(event())
        assert not await bench.queue.flush(3.0)
        assert asyncio.get_running_loop().time() == 3.0
        bench.broker.down = False
        await asyncio.sleep(60.0)
        assert bench.heard == []  # the write was cancelled and did not continue
        assert await bench.queue.flush(0.0)

    run_in_memory(play)


@pytest.mark.certifies(46, 209)
def test_a_subscriber_gets_later_matching_events_and_no_corrupt_ones() -> None:
    async def play(bench: Bench) -> None:
        seen: list[str] = []
        await bench.queue.record(event("before"))
        subscription = await bench.queue.subscribe_stream(
            topics.EVENTS, lambda topic, event: seen.append(event.id)
        )
        await bench.client.publish(topics.event("x"), b"{corrupt", message_id="m")
        await bench.queue.record(event("after"))
        await bench.queue.publish(BOX.topic, event("elsewhere"))
        await subscription.close()
        await bench.queue.record(event("late"))
        assert seen == ["after"]

    run_in_memory(play)
