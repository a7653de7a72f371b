"""Cases for publishing: an event reaches each group once, and waits while there is no reader.

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.

`flows(reader)` sends one message, by default named "control", and waits until the reader has it.
That shows that the reader works, so a message that it lacks was really not delivered.
"""

import asyncio
from typing import Final

from actors.delivery import Mailbox
from actors.ports import NoMailbox
from crewlet import topics
from crewlet.testing.conformance.harness import raises
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader, event, name_of

CASES: Final = Table()


@CASES.case(1, 34, 48)
async def publish_subscribe(bench: Bench) -> None:
    """An event arrives complete, stamped with its node, and is settled."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    (published,) = await box.send("a", key="k")
    await reader.until("a")
    (batch,) = reader.calls
    assert batch.event == published.event
    assert batch.event.node == "node-1"
    assert (batch.headroom, batch.headrooms) == (24, {batch.event.id: 24})
    await box.emptied()


@CASES.case(34)
async def an_ordinary_subscription_takes_one_at_a_time(bench: Bench) -> None:
    """Nothing is fetched ahead of the handler."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b", "c")
    await reader.until("a")
    await box.settled_to(waiting=2, in_flight=1)
    reader.release("a")
    await reader.until("a", "b", "c")
    assert reader.batches == [["a"], ["b"], ["c"]]
    await box.emptied()


@CASES.case(16)
async def multiple_subscribers_different_topics(bench: Bench) -> None:
    """Two topics on one client do not mix."""
    one = await bench.mailbox()
    two = MailboxFixture(bench, one.queue, topics.inbox_of(bench.name()))
    first = await one.subscribe()
    second = await two.subscribe()
    await one.send("a")
    await two.send("b")
    await first.until("a")
    await second.until("b")
    await one.emptied()
    await two.emptied()
    assert (first.names, second.names) == (["a"], ["b"])


@CASES.case(60)
async def multiple_groups_receive_same_event(bench: Bench) -> None:
    """Each group of a topic gets its own copy."""
    one = await bench.mailbox()
    two = one.sibling("two")
    first = await one.subscribe()
    second = await two.subscribe()
    await one.send("a", "b")
    await first.until("a", "b")
    await second.until("a", "b")
    assert first.names == second.names == ["a", "b"]


@CASES.case(23, 61)
async def distinct_pairs_never_share_a_subscription(bench: Bench) -> None:
    """Mailboxes stay apart even if replacing dots by underscores would merge their names."""
    queue = await bench.queue()
    name = bench.name()
    topic = topics.event(f"{name}.x")
    dotted = MailboxFixture(bench, queue, Mailbox(topic, f"{name}.y"))
    underscored = MailboxFixture(bench, queue, Mailbox(topic, f"{name}_y"))
    first = await dotted.subscribe()
    second = await underscored.subscribe()
    await dotted.send("a")
    await first.until("a")
    await second.until("a")
    assert await queue.delete(*dotted.pair) is True
    await underscored.flows(second)
    assert first.names == ["a"]


@CASES.case(60)
async def consumer_group_competing(bench: Bench) -> None:
    """Each message reaches one of two members of a group, and none is left over."""
    one = await bench.mailbox()
    two = await one.peer()
    first = await one.subscribe()
    second = await two.subscribe()
    wanted = [f"{n:02}" for n in range(20)]
    await one.send(*wanted)
    await one.emptied()
    assert sorted(first.names + second.names) == wanted


@CASES.case(34, 60)
async def members_of_a_group_compete(bench: Bench) -> None:
    """While one member works, the other gets the next messages."""
    one = await bench.mailbox()
    two = await one.peer()
    reader = Reader()
    for name in "ab":
        reader.hold(name)
    await one.subscribe(reader)
    await two.subscribe(reader)
    await one.send("a", "b")
    await reader.until("a", "b")
    assert (one.queue.in_flight_count, two.queue.in_flight_count) == (1, 1)
    reader.release("a")
    reader.release("b")
    await one.emptied()
    assert reader.names in (["a", "b"], ["b", "a"])


@CASES.case(58)
async def subscribe_after_start(bench: Bench) -> None:
    """A subscription can be made at any time and creates its mailbox."""
    box = await bench.mailbox(ensured=False)
    assert await box.state() is None
    reader = await box.subscribe()
    await box.flows(reader)
    other = MailboxFixture(bench, box.queue, topics.inbox_of(bench.name()))
    await other.flows(await other.subscribe())
    assert await box.queue.ensure(*box.pair) is False


@CASES.case(58, 133)
async def an_unowned_subscription_holds_its_mail(bench: Bench) -> None:
    """A mailbox without a reader keeps its messages in order, also after its creator stops."""
    box = await bench.mailbox()
    await box.send("a", "b", "c")
    await box.queue.stop()
    heir = await box.peer()
    await heir.settled_to(waiting=3, in_flight=0)
    reader = await heir.subscribe()
    await reader.until("a", "b", "c")
    assert reader.names == ["a", "b", "c"]


@CASES.case(27)
async def publishing_to_no_subscription_retains_nothing(bench: Bench) -> None:
    """The publish succeeds and later subscribers never see it. On a seat's topic it is refused."""
    seat = await bench.mailbox(ensured=False)
    async with raises(NoMailbox):
        await seat.send("refused")
    assert await seat.state() is None
    name = bench.name()
    box = MailboxFixture(bench, seat.queue, Mailbox(topics.event(name), name))
    await box.send("before")
    reader = await box.subscribe()
    await box.flows(reader)
    await bench.silence()
    assert reader.names == ["control"]


@CASES.case(58)
async def ensure_subscription_reports_creation(bench: Bench) -> None:
    """True for the call that created the mailbox, and False afterwards on any node. Of two racing
    calls, at least one returns True."""
    box = await bench.mailbox(ensured=False)
    peer = await box.peer()
    asked = await asyncio.gather(*(one.queue.ensure(*box.pair) for one in (box, peer)))
    assert True in asked
    for one in (box, peer):
        assert await one.queue.ensure(*box.pair) is False
    state = await box.state()
    assert state is not None and state.waiting == state.in_flight == 0


@CASES.case(69)
async def delete_subscription_discards_retained_mail(bench: Bench) -> None:
    """A new mailbox with the same name begins empty."""
    box = await bench.mailbox()
    await box.send("a", "b")
    await box.settled_to(waiting=2)
    assert await box.queue.delete(*box.pair) is True
    assert await box.queue.delete(*box.pair) is False
    reader = await box.subscribe()
    await box.flows(reader)
    await bench.silence()
    assert reader.names == ["control"]


@CASES.case(48)
async def the_same_event_published_twice_is_stored_once(bench: Bench) -> None:
    """A publish is repeated under its id until it is confirmed, and is stored once."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    once = event(box.topic, "a")
    first = await box.queue.publish(box.topic, once)
    again = await box.queue.publish(box.topic, once)
    assert (first.receipt.duplicate, again.receipt.duplicate) == (False, True)
    await box.flows(reader)
    assert reader.names == ["a", "control"]
    assert name_of(first.event) == "a"
