"""Cases for holds: each has a reason and applies to one mailbox on one client.

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.
"""

import asyncio
from typing import Final

from actors.ports import NoMailbox
from crewlet import topics
from crewlet.testing.conformance.harness import raises
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader

CASES: Final = Table()

ROUNDS: Final = 24
"""Repetitions of a race, each with the two sides one loop iteration further apart."""


@CASES.case(35, 136, 138)
async def a_hold_buffers_in_the_mailbox(bench: Bench) -> None:
    """Held messages wait at the broker, in order and with unchanged counts."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader, "before")
    assert await box.queue.hold(*box.pair, "run") is True
    await bench.silence()  # a message that races the hold is requeued and loses a delivery
    await box.send("a", "b", "c")
    await box.settled_to(waiting=3, in_flight=0)
    await bench.silence()
    assert reader.names == ["before"]
    assert await box.queue.lift(*box.pair, "run") is True
    await reader.until("a", "b", "c")
    assert reader.names == ["before", "a", "b", "c"]
    assert reader.headrooms("a") == reader.headrooms("c") == [24]


@CASES.case(136)
async def a_hold_ends_with_its_last_reason(bench: Bench) -> None:
    """Each reason is lifted by name, and delivery resumes after the last."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    assert await box.queue.hold(*box.pair, "run") is True
    assert await box.queue.hold(*box.pair, "no-model") is True
    assert await box.queue.hold(*box.pair, "run") is False
    await box.send("a")
    assert await box.queue.lift(*box.pair, "run") is True
    await bench.silence()
    assert reader.names == []
    assert await box.queue.lift(*box.pair, "no-model") is True
    await reader.until("a")


@CASES.case(136)
async def a_hold_is_keyed_by_its_pair(bench: Bench) -> None:
    """Another group of the same topic keeps receiving."""
    box = await bench.mailbox()
    sibling = box.sibling("free")
    held = await box.subscribe()
    free = await sibling.subscribe()
    await box.queue.hold(*box.pair, "run")
    await box.send("a")
    await free.until("a")
    await bench.silence()
    assert held.names == []
    await box.queue.lift(*box.pair, "run")
    await held.until("a")


@CASES.case(136)
async def lifting_what_is_not_held_is_nothing(bench: Bench) -> None:
    """For an unknown or lifted reason, or an unknown mailbox, `lift` returns False."""
    box = await bench.mailbox(ensured=False)
    assert await box.queue.lift(*box.pair, "run") is False
    assert await box.state() is None
    reader = await box.subscribe()
    await box.queue.hold(*box.pair, "run")
    assert await box.queue.lift(*box.pair, "other") is False
    await box.send("a")
    await bench.silence()
    assert reader.names == []
    assert await box.queue.lift(*box.pair, "run") is True
    assert await box.queue.lift(*box.pair, "run") is False
    await reader.until("a")


@CASES.case(70, 136, 137)
async def a_hold_may_be_taken_before_anything_attaches(bench: Bench) -> None:
    """The hold applies from the first message on, and creates no mailbox."""
    box = await bench.mailbox(ensured=False)
    assert await box.queue.hold(*box.pair, "recovered") is True
    assert await box.state() is None
    reader = await box.subscribe()
    await box.send("a")
    await bench.silence()
    assert reader.names == []
    await box.settled_to(waiting=1, in_flight=0)
    assert await box.queue.lift(*box.pair, "recovered") is True
    await reader.until("a")


@CASES.case(136, 137)
async def a_hold_that_crosses_an_attachment_holds(bench: Bench) -> None:
    """At whichever step of a subscription the hold is taken, it applies and can be lifted."""
    queue = await bench.queue()
    mailboxes = [MailboxFixture(bench, queue, topics.inbox_of(bench.name())) for _ in range(ROUNDS)]
    readers = [Reader() for _ in mailboxes]
    for iterations, (box, reader) in enumerate(zip(mailboxes, readers, strict=True)):
        await queue.hold(*box.pair, "recovered")
        attaching = asyncio.create_task(box.subscribe(reader))
        for _ in range(iterations):
            await asyncio.sleep(0)
        assert await queue.hold(*box.pair, "run") is True
        assert await queue.lift(*box.pair, "recovered") is True
        await attaching
    for box in mailboxes:
        await box.send("a")
    await bench.silence()
    assert [reader.names for reader in readers] == [[] for _ in readers]
    for box, reader in zip(mailboxes, readers, strict=True):
        assert await queue.lift(*box.pair, "run") is True
        await reader.until("a")


@CASES.case(136)
async def a_hold_is_its_client_s_alone(bench: Bench) -> None:
    """Another member of the group keeps reading."""
    one = await bench.mailbox()
    two = await one.peer()
    first = await one.subscribe()
    second = await two.subscribe()
    await one.queue.hold(*one.pair, "run")
    await one.send("a", "b")
    await second.until("a", "b")
    assert first.names == []


@CASES.case(65, 136)
async def a_hold_lets_the_running_handler_finish(bench: Bench) -> None:
    """The outcome of the running handler applies, and the next messages wait."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b")
    await reader.until("a")
    await box.queue.hold(*box.pair, "run")
    reader.release("a")
    await reader.until_ended(1)
    await box.settled_to(waiting=1, in_flight=0)
    assert reader.names == ["a"]
    await box.queue.lift(*box.pair, "run")
    await reader.until("b")


@CASES.case(70)
async def hold_does_not_resurrect_what_was_deleted(bench: Bench) -> None:
    """A hold on a deleted mailbox creates neither the mailbox nor its reader."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader)
    assert await box.queue.delete(*box.pair) is True
    await box.queue.hold(*box.pair, "run")
    assert await box.queue.quiesce(*box.pair) is False
    await box.queue.lift(*box.pair, "run")
    assert await box.queue.unquiesce(*box.pair) is False
    assert await box.state() is None
    async with raises(NoMailbox):
        await box.send("refused")
    await box.queue.ensure(*box.pair)
    await box.send("kept")
    await bench.silence()
    assert reader.names == ["control"]
    again = await box.subscribe()
    await again.until("kept")
    assert again.names == ["kept"]


@CASES.case(68)
async def two_pairs_of_a_client_are_braked_apart(bench: Bench) -> None:
    """A seat's control mailbox is served while its inbox is held."""
    name = bench.name()
    inbox = MailboxFixture(bench, await bench.queue(), topics.inbox_of(name))
    control = MailboxFixture(bench, inbox.queue, topics.control_of(name))
    first = await inbox.subscribe()
    second = await control.subscribe()
    await inbox.queue.quiesce(*inbox.pair)
    await inbox.send("a")
    await control.flows(second)
    assert first.names == []
    await inbox.queue.unquiesce(*inbox.pair)
    await first.until("a")
