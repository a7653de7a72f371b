"""Cases for quiesce, detach and delete, and for their effect on other clients.

A client attaches to a mailbox by subscribing a `Reader`. `quiesce` and each named `hold` pause that
client's deliveries, `detach` ends its subscription, and `delete` removes the mailbox.

- `box.pair` is the mailbox's topic and group.
- `box.flows(reader)` sends the message "control", and waits until the reader has it.
- `reader.hold("a")` is no hold of the queue: it blocks the handler of "a" until `release`.
- `reader.headrooms("a")` has the deliveries that were left at each call: 24 at the first of 25.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from typing import Final

from actors.delivery import Nak
from actors.ports import NoMailbox
from crewlet.testing.conformance.harness import now, raises
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader

CASES: Final = Table()

ROUNDS: Final = 24
"""Repetitions of a race, each with the two sides one loop iteration further apart."""


@CASES.case(35, 67)
async def detach_keeps_the_mailbox_and_its_mail(bench: Bench) -> None:
    """`detach` returns whether it was attached. Later messages wait for the next reader."""
    box = await bench.mailbox()
    assert await box.queue.detach(*box.pair) is False
    reader = await box.subscribe()
    await box.flows(reader)
    await box.emptied()
    assert await box.queue.detach(*box.pair) is True
    assert await box.queue.detach(*box.pair) is False
    await box.send("a", "b")
    await box.settled_to(waiting=2, in_flight=0)
    await bench.silence()
    assert reader.names == ["control"]
    again = await box.subscribe()
    await again.until("a", "b")
    assert again.headrooms("a") == [24]


@CASES.case(67)
async def detach_ends_a_batch_subscription(bench: Bench) -> None:
    """The next subscription may be of the other kind."""
    box = await bench.mailbox()
    reader = await box.subscribe_batch()
    await box.flows(reader)
    await box.emptied()
    assert await box.queue.detach(*box.pair) is True
    await box.send("a", "b", key="k")
    await bench.silence()
    assert reader.names == ["control"]
    again = await box.subscribe()
    await again.until("a", "b")
    assert again.batches == [["a"], ["b"]]


@CASES.case(67)
async def detach_does_not_wait_for_a_handler(bench: Bench) -> None:
    """A running handler continues, and its ack applies."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a")
    await reader.until("a")
    assert await box.queue.detach(*box.pair) is True
    assert reader.ended == 0
    await box.settled_to(in_flight=1)
    reader.release("a")
    await box.emptied()


@CASES.case(67)
async def a_failure_after_a_detach_brings_the_message_back(bench: Bench) -> None:
    """If the running handler fails after the detach, the next reader gets the message."""
    box = await bench.mailbox()
    reader = Reader({"a": [Nak("planted")]})
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a")
    await reader.until("a")
    await box.queue.detach(*box.pair)
    peer = await box.peer()
    heir = await peer.subscribe()
    reader.release("a")
    await heir.until("a")
    assert heir.headrooms("a") == [23]


@CASES.case(67, 136)
async def detach_releases_the_holds(bench: Bench) -> None:
    """The next attachment begins without holds."""
    box = await bench.mailbox()
    first = await box.subscribe()
    await box.queue.hold(*box.pair, "run")
    await box.queue.hold(*box.pair, "no-model")
    assert await box.queue.detach(*box.pair) is True
    assert await box.queue.lift(*box.pair, "run") is False
    second = await box.subscribe()
    await box.flows(second)
    assert first.names == []


@CASES.case(67, 136)
async def detach_of_what_is_held_but_not_attached_is_false(bench: Bench) -> None:
    """`detach` returns False, and still ends the holds taken before any attachment."""
    box = await bench.mailbox()
    await box.queue.hold(*box.pair, "run")
    assert await box.queue.detach(*box.pair) is False
    assert await box.queue.lift(*box.pair, "run") is False
    await box.flows(await box.subscribe())


@CASES.case(68)
async def no_handler_starts_after_a_detach(bench: Bench) -> None:
    """However a message and the detach race, the next reader gets the message."""
    box = await bench.mailbox()
    reader = Reader()
    for iterations in range(ROUNDS):
        mine = MailboxFixture(bench, box.queue, box.mailbox)
        await mine.subscribe(reader)
        sending = asyncio.create_task(box.send(f"{iterations:02}"))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await mine.queue.detach(*mine.pair)
        begun = len(reader.calls)
        await sending
        for _ in range(ROUNDS):
            await asyncio.sleep(0)
        assert len(reader.calls) == begun, f"a handler started after the detach ({iterations})"
    await box.subscribe(reader)
    await reader.until(*(f"{iterations:02}" for iterations in range(ROUNDS)))
    await box.emptied()
    assert sorted(reader.names) == [f"{iterations:02}" for iterations in range(ROUNDS)]


@CASES.case(65, 136)
async def no_handler_starts_after_a_brake(bench: Bench) -> None:
    """A hold or a quiesce applies once the call returns, however it races a message."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    for iterations in range(ROUNDS):
        sending = asyncio.create_task(box.send(f"{iterations:02}"))
        for _ in range(iterations):
            await asyncio.sleep(0)
        if iterations % 2:
            await box.queue.hold(*box.pair, "run")
        else:
            await box.queue.quiesce(*box.pair)
        begun = len(reader.calls)
        await sending
        for _ in range(ROUNDS):
            await asyncio.sleep(0)
        assert len(reader.calls) == begun, (
            f"a handler started after the hold or quiesce ({iterations})"
        )
        await box.queue.lift(*box.pair, "run")
        await box.queue.unquiesce(*box.pair)
        await reader.until(f"{iterations:02}")
    await box.emptied()
    assert reader.names == [f"{iterations:02}" for iterations in range(ROUNDS)]


@CASES.case(65, 66)
async def quiesce_and_unquiesce(bench: Bench) -> None:
    """Waiting messages lose no delivery, and both calls report the state that they found."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader)
    await box.emptied()
    assert await box.queue.quiesce(*box.pair) is True
    assert await box.queue.quiesce(*box.pair) is True
    await bench.silence()  # a message that races the quiesce is requeued and loses a delivery
    await box.send("a", "b")
    await box.settled_to(waiting=2, in_flight=0)
    await bench.silence()
    assert reader.names == ["control"]
    assert await box.queue.unquiesce(*box.pair) is True
    assert await box.queue.unquiesce(*box.pair) is False
    await reader.until("a", "b")
    assert reader.headrooms("a") == reader.headrooms("b") == [24]


@CASES.case(65)
async def quiesce_lets_the_running_handler_finish(bench: Bench) -> None:
    """The outcome of the running handler applies, and no other handler starts."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b")
    await reader.until("a")
    assert await box.queue.quiesce(*box.pair) is True
    reader.release("a")
    await reader.until_ended(1)
    await box.settled_to(waiting=1, in_flight=0)
    assert reader.names == ["a"]
    assert await box.queue.unquiesce(*box.pair) is True
    await reader.until("b")


@CASES.case(66, 136)
async def unquiesce_leaves_the_holds(bench: Bench) -> None:
    """Lifting a hold likewise leaves the quiesce in place."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.queue.quiesce(*box.pair)
    await box.queue.hold(*box.pair, "run")
    assert await box.queue.unquiesce(*box.pair) is True
    await box.send("a")
    await bench.silence()
    assert reader.names == []
    await box.queue.quiesce(*box.pair)
    assert await box.queue.lift(*box.pair, "run") is True
    await bench.silence()
    assert reader.names == []
    await box.queue.unquiesce(*box.pair)
    await reader.until("a")


@CASES.case(68)
async def attaching_again_clears_a_stale_quiesce(bench: Bench) -> None:
    """A quiesce belongs to the attachment that it was made for."""
    box = await bench.mailbox()
    await box.subscribe()
    assert await box.queue.quiesce(*box.pair) is True
    await box.queue.detach(*box.pair)
    reader = await box.subscribe()
    await box.flows(reader)
    assert await box.queue.unquiesce(*box.pair) is False


@CASES.case(60)
async def a_second_subscription_of_one_client_is_refused(bench: Bench) -> None:
    """A client has one reader a mailbox. The refusal does not disturb that reader."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    second = Reader()
    try:
        await box.subscribe(second)
    except ValueError:
        await box.flows(reader)
        assert second.names == []
        return
    raise AssertionError("a mailbox was subscribed to twice")


@CASES.case(67)
async def attaching_while_the_old_handler_runs_lets_it_end_first(bench: Bench) -> None:
    """Two handler calls for one mailbox never overlap on one client."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b")
    await reader.until("a")
    await box.queue.detach(*box.pair)
    second = await box.subscribe()
    await bench.silence()
    assert second.names == []
    reader.release("a")
    await second.until("b")
    await box.emptied()
    assert reader.names == ["a"]


@CASES.case(11, 65, 67)
async def a_peer_s_detach_and_quiesce_are_its_own(bench: Bench) -> None:
    """The other members of the group keep receiving."""
    one = await bench.mailbox()
    two = await one.peer()
    first = await one.subscribe()
    second = await two.subscribe()
    assert await two.queue.quiesce(*two.pair) is True
    await one.send("a")
    await first.until("a")
    assert await two.queue.detach(*two.pair) is True
    await one.send("b")
    await first.until("b")
    assert second.names == []


@CASES.case(11, 72)
async def a_peer_s_pause_and_stop_are_its_own(bench: Bench) -> None:
    """The drain of one node does not affect another."""
    one = await bench.mailbox()
    two = await one.peer()
    first = await one.subscribe()
    second = await two.subscribe()
    await two.queue.pause_delivery()
    await one.send("a")
    await first.until("a")
    await two.queue.stop()
    await one.send("b")
    await first.until("b")
    await one.emptied()
    assert second.names == []


@CASES.case(69)
async def a_peer_can_delete(bench: Bench) -> None:
    """`delete` needs no attachment. The reader gets nothing more, and can subscribe again."""
    one = await bench.mailbox()
    two = await one.peer()
    first = await one.subscribe()
    await one.flows(first)
    await one.emptied()
    assert await two.queue.delete(*one.pair) is True
    assert await two.state() is None
    async with raises(NoMailbox):
        await two.send("refused")
    assert await one.queue.detach(*one.pair) is True
    second = await one.subscribe()
    await one.flows(second, "anew")
    assert (first.names, second.names) == (["control"], ["anew"])


@CASES.case(69)
async def a_mailbox_that_is_made_again_is_read_again(bench: Bench) -> None:
    """A reader that stayed attached reads the mailbox after a peer deletes and creates it."""
    one = await bench.mailbox()
    two = await one.peer()
    reader = await one.subscribe()
    await one.flows(reader)
    await one.emptied()
    assert await two.queue.delete(*one.pair) is True
    assert await two.queue.ensure(*one.pair) is True
    await two.send("a")
    await reader.until("a")
    await two.emptied()


@CASES.case(67, 69)
async def delete_detaches_here_and_ends_the_holds(bench: Bench) -> None:
    """`delete` includes a detach."""
    box = await bench.mailbox()
    first = await box.subscribe()
    await box.queue.hold(*box.pair, "run")
    began = now()
    assert await box.queue.delete(*box.pair) is True
    assert now() - began < 5.0
    assert await box.queue.detach(*box.pair) is False
    second = await box.subscribe()
    await box.flows(second)
    assert first.names == []
