"""Cases for `list`: it returns every existing mailbox under its exact name, and nothing else.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

from typing import Final

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.queue import EventQueue
from crewlet.testing.conformance.harness import raises
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table

CASES: Final = Table()


async def _listed(queue: EventQueue, pattern: str, *names: str) -> list[Mailbox]:
    """The mailboxes of a pattern whose topic contains one of the names."""
    mailboxes = [state.mailbox for state in await queue.list(pattern)]
    assert len(mailboxes) == len(set(mailboxes)), "a mailbox is listed twice"
    return sorted(one for one in mailboxes if any(name in one.topic for name in names))


@CASES.case(62)
async def a_listing_names_what_is_attached_and_what_is_not(bench: Bench) -> None:
    """A mailbox is listed with or without a reader."""
    box = await bench.mailbox()
    idle = box.sibling("idle")
    await idle.queue.ensure(*idle.pair)
    await box.subscribe()
    assert await _listed(box.queue, box.topic, box.topic) == [box.mailbox, idle.mailbox]
    await box.queue.detach(*box.pair)
    assert await _listed(box.queue, box.topic, box.topic) == [box.mailbox, idle.mailbox]


@CASES.case(62)
async def a_listing_is_the_same_on_every_node(bench: Bench) -> None:
    """It does not matter which node created a mailbox, or whether that node still runs."""
    one = await bench.mailbox()
    two = await one.peer()
    peer_box = two.sibling("two")
    await peer_box.queue.ensure(*peer_box.pair)
    both = [one.mailbox, peer_box.mailbox]
    assert await _listed(one.queue, one.topic, one.topic) == both
    assert await _listed(two.queue, one.topic, one.topic) == both
    await one.queue.stop()
    assert await _listed(two.queue, one.topic, one.topic) == both


@CASES.case(61, 62, 64)
async def a_listing_names_pairs_exactly(bench: Bench) -> None:
    """Dots, underscores, dashes and capitals in topic and group are preserved."""
    queue = await bench.queue()
    name = bench.name()
    pairs = sorted(
        Mailbox(topics.event(f"{name}{tail}"), group)
        for tail, group in (
            (".a", f"{name}.g"),
            ("_a", f"{name}.g"),
            (".a", f"{name}_g"),
            (".A", f"{name} G/é"),
        )
    )
    for mailbox in pairs:
        assert await queue.ensure(mailbox.topic, mailbox.group) is True
    assert await _listed(queue, topics.EVENTS, name) == pairs


@CASES.case(62, 210)
async def a_listing_takes_wildcards(bench: Bench) -> None:
    """`*` matches one segment, `>` one or more at the end, and a plain topic itself."""
    queue = await bench.queue()
    name = bench.name()
    inbox = topics.inbox_of(name)
    control = topics.control_of(name)
    deep = Mailbox(topics.event(f"{name}.x.y"), "deep")
    for one in (inbox, control, deep):
        await queue.ensure(one.topic, one.group)
    stem = inbox.topic.removesuffix("inbox")
    event = topics.event(name)
    for pattern, wanted in (
        (inbox.topic, [inbox]),
        (topics.INBOXES, [inbox]),
        (f"{stem}*", [control, inbox]),
        (f"{stem}>", [control, inbox]),
        (topics.AGENT, [control, inbox]),
        (f"{event}.*", []),
        (f"{event}.*.y", [deep]),
        (f"{event}.>", [deep]),
        (f"{event}.x.y.>", []),
        (topics.NOTIFICATIONS, []),
        (">", sorted([inbox, control, deep])),
    ):
        assert await _listed(queue, pattern, name) == wanted, pattern


@CASES.case(62)
async def an_empty_pattern_is_refused(bench: Bench) -> None:
    """An empty pattern could mean all or nothing, so it is refused like an invalid one."""
    box = await bench.mailbox()
    for bad in ("", f"{box.topic}..x", f"{box.topic} x", f">.{box.topic}"):
        async with raises(ValueError):
            await box.queue.list(bad)
    assert await _listed(box.queue, box.topic, box.topic) == [box.mailbox]


@CASES.case(63, 73)
async def a_listing_leaves_out_what_only_listens(bench: Bench) -> None:
    """Stream subscriptions and responders are not mailboxes."""
    queue = await bench.queue()
    name = bench.name()
    event = MailboxFixture(bench, queue, Mailbox(topics.event(name), name))
    await queue.subscribe_stream(event.topic, lambda topic, heard: None)
    assert await _listed(queue, ">", name) == []
    await queue.ensure(*event.pair)
    assert await _listed(queue, ">", name) == [event.mailbox]


@CASES.case(63, 69)
async def a_listing_leaves_out_what_was_deleted(bench: Bench) -> None:
    """A deleted mailbox disappears at once, until it is created again."""
    box = await bench.mailbox()
    sibling = box.sibling("kept")
    await sibling.queue.ensure(*sibling.pair)
    await box.queue.delete(*box.pair)
    assert await _listed(box.queue, box.topic, box.topic) == [sibling.mailbox]
    await box.queue.ensure(*box.pair)
    assert await _listed(box.queue, box.topic, box.topic) == [box.mailbox, sibling.mailbox]


@CASES.case(35, 62)
async def a_listing_tells_waiting_mail_from_mail_in_hand(bench: Bench) -> None:
    """The two numbers show which mailbox is stuck."""
    box = await bench.mailbox()
    await box.settled_to(waiting=0, in_flight=0)
    await box.send("a", "b")
    await box.settled_to(waiting=2, in_flight=0)
    reader = await box.subscribe()
    await reader.until("a", "b")
    await box.settled_to(waiting=0, in_flight=0)
