"""Cases for a drain: `pause_delivery` and `wait_for_handlers`.

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.

`box.flows(reader)` sends a message named "control" and waits until the reader has it. That proves
that the reader works, so that a later silence is due to the pause. `box.recalled()` waits until the
broker knows that the paused queue no longer fetches. `box.peer()` opens the same mailbox through
another queue, which is not paused.
"""

import asyncio
from typing import Final

from crewlet import topics
from crewlet.testing.conformance.harness import now
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader

CASES: Final = Table()

ROUNDS: Final = 24
"""Repetitions of a race, each with the two sides one loop iteration further apart."""


@CASES.case(72)
async def pause_delivery_blocks_dispatch_but_accepts_publish(bench: Bench) -> None:
    """No handler starts, and published events wait at the broker."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader)
    await box.queue.pause_delivery()
    await box.recalled()
    await box.send("a", "b")
    await box.settled_to(waiting=2, in_flight=0)
    await bench.silence()
    assert reader.names == ["control"]
    peer = await box.peer()
    second = await peer.subscribe()
    await second.until("a", "b")


@CASES.case(72)
async def pause_is_idempotent(bench: Bench) -> None:
    """No call for a single mailbox lifts the pause."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader)
    await box.queue.pause_delivery()
    await box.queue.pause_delivery()
    await box.queue.hold(*box.pair, "run")
    await box.queue.lift(*box.pair, "run")
    await box.queue.unquiesce(*box.pair)
    await box.recalled()
    await box.send("a")
    await box.settled_to(waiting=1, in_flight=0)
    await bench.silence()
    assert reader.names == ["control"]


@CASES.case(72)
async def a_late_subscription_inherits_the_pause(bench: Bench) -> None:
    """A subscription made during a drain starts no handler either."""
    box = await bench.mailbox()
    await box.queue.pause_delivery()
    reader = await box.subscribe()
    await box.send("a")
    await bench.silence()
    assert reader.names == []
    await box.settled_to(waiting=1, in_flight=0)
    peer = await box.peer()
    await (await peer.subscribe()).until("a")


@CASES.case(72)
async def a_pause_that_crosses_an_attachment_pauses_it(bench: Bench) -> None:
    """The pause applies at whichever step of a subscription it arrives."""
    box = await bench.mailbox()
    readers = [Reader() for _ in range(ROUNDS)]
    for iterations, reader in enumerate(readers):
        on_new_queue = MailboxFixture(bench, await bench.queue(), box.mailbox)
        subscribing = asyncio.create_task(on_new_queue.subscribe(reader))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await on_new_queue.queue.pause_delivery()
        await subscribing
        await on_new_queue.recalled()
    await box.send("a")
    await bench.silence()
    assert [reader.names for reader in readers] == [[] for _ in readers]
    await box.settled_to(waiting=1, in_flight=0)
    await (await box.subscribe()).until("a")


@CASES.case(71)
async def a_message_that_races_a_pause_reaches_the_next_reader(bench: Bench) -> None:
    """A paused reader may have fetched and requeued it. It does not wait for the ack window."""
    box = await bench.mailbox()
    for iterations in range(ROUNDS):
        on_new_queue = MailboxFixture(bench, await bench.queue(), box.mailbox)
        await on_new_queue.subscribe(Reader())
        for _ in range(iterations):
            await asyncio.sleep(0)
        await on_new_queue.queue.pause_delivery()
    await box.send("a")
    await (await box.subscribe()).until("a")


@CASES.case(71, 72)
async def stop_clears_pause(bench: Bench) -> None:
    """A queue that starts again is not paused."""
    box = await bench.mailbox()
    await box.queue.pause_delivery()
    await box.queue.stop()
    await box.queue.start()
    reader = await box.subscribe()
    await box.flows(reader)


@CASES.case(72)
async def wait_for_handlers_of_an_idle_queue_is_zero(bench: Bench) -> None:
    """It returns at once, with or without subscriptions."""
    box = await bench.mailbox()
    began = now()
    assert await box.queue.wait_for_handlers(5.0) == 0
    reader = await box.subscribe()
    await box.flows(reader)
    await box.emptied()
    assert await box.queue.wait_for_handlers(5.0) == 0
    assert now() - began < 4.0
    assert box.queue.in_flight_count == 0


@CASES.case(72)
async def wait_for_handlers_counts_those_that_run(bench: Bench) -> None:
    """It returns the number still running at the deadline, or 0 as soon as the last has ended."""
    one = await bench.mailbox()
    two = MailboxFixture(bench, one.queue, topics.inbox_of(bench.name()))
    first = Reader()
    second = Reader()
    first.hold("a")
    second.hold("b")
    await one.subscribe(first)
    await two.subscribe(second)
    await one.send("a")
    await two.send("b")
    await first.until("a")
    await second.until("b")
    assert one.queue.in_flight_count == 2
    assert await one.queue.wait_for_handlers(0.05) == 2
    first.release("a")
    await first.until_ended(1)
    assert await one.queue.wait_for_handlers(0.05) == 1
    waiting = asyncio.create_task(one.queue.wait_for_handlers(10.0))
    second.release("b")
    assert await waiting == 0


@CASES.case(72)
async def a_handler_that_starts_during_a_drain_is_waited_for(bench: Bench) -> None:
    """However a message and the pause race, no handler runs or starts once the wait returns 0."""
    box = await bench.mailbox()
    for iterations in range(ROUNDS):
        on_new_queue = MailboxFixture(bench, await bench.queue(), box.mailbox)
        reader = await on_new_queue.subscribe()
        sending = asyncio.create_task(box.send(f"{iterations:02}"))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await on_new_queue.queue.pause_delivery()
        assert await on_new_queue.queue.wait_for_handlers(5.0) == 0
        begun = len(reader.calls)
        ended = reader.ended
        await sending
        assert begun == ended
        await on_new_queue.queue.detach(*on_new_queue.pair)
        assert len(reader.calls) == begun, "a handler started after the drain was over"
        await on_new_queue.queue.stop()
    rest = await box.subscribe()
    await box.flows(rest)
    await box.emptied()


@CASES.case(72)
async def wait_for_handlers_answers_on_a_stopped_queue(bench: Bench) -> None:
    """It also works before the start."""
    box = await bench.mailbox()
    idle = await bench.queue(started=False)
    assert await idle.wait_for_handlers(0.05) == idle.in_flight_count == 0
    reader = await box.subscribe()
    await box.flows(reader)
    await box.queue.stop()
    assert await box.queue.wait_for_handlers(0.05) == box.queue.in_flight_count == 0


@CASES.case(72)
async def a_drain_ends_what_runs_and_leaves_the_rest(bench: Bench) -> None:
    """After pause, wait and stop, the running handler's outcome applies and nothing else was
    delivered."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe_batch(reader)
    await box.send("a", key="a")
    await reader.until("a")
    await box.send("b", key="b")
    await box.queue.pause_delivery()
    assert await box.queue.wait_for_handlers(0.05) == 1
    reader.release("a")
    assert await box.queue.wait_for_handlers(10.0) == 0
    await box.queue.stop()
    peer = await box.peer()
    second = await peer.subscribe()
    await second.until("b")
    assert (reader.names, second.names) == (["a"], ["b"])
    assert second.headrooms("b") == [24]
