"""Cases for one owner of a leased mailbox: the delivery order, and what other clients see.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from typing import Final

from actors.delivery import MAX_DELIVERIES, Done, Mailbox, Requeue, Retry
from actors.ports import NoMailbox
from crewlet.testing.conformance.harness import (
    Harness,
    Seat,
    Table,
    bodies,
    counts,
    now,
    pass_time,
    raises,
    seat,
    settled_to,
)

CASES: Final = Table()


@CASES.case(285)
async def a_due_retry_waits_behind_a_hundred_new_messages(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("failed", "requeued")
    failed, requeued = await box.take(2)
    await box.client.settle([(failed, Retry(0.01))])
    new = [f"{n:03}" for n in range(100)]
    await box.send(*new)
    await box.client.settle([(requeued, Requeue())])
    await pass_time(harness.quiet_s)
    taken = [*await box.take(1), *await box.take(50), *await box.take(51)]
    assert bodies(taken) == ["requeued", *new, "failed"]
    assert counts(taken) == [2, *[1] * 100, 2]


@CASES.case(285)
async def a_fetch_brings_the_retries_of_one_failed_turn(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a1", "a2", "b")
    a1, a2, b = await box.take(3)
    await box.client.settle([(a1, Retry(0.02)), (a2, Retry(0.02))])
    await box.client.settle([(b, Retry(0.05))])
    await box.send("new")
    await pass_time(harness.quiet_s)
    assert [bodies(await box.fetch()) for _ in range(3)] == [["new"], ["a1", "a2"], ["b"]]


@CASES.case(285, needs="virtual_time")
async def one_overdue_retry_a_minute_goes_before_new_messages(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b", *(f"{n:03}" for n in range(200)))
    a, b = await box.take(2)
    began = now()
    await box.client.settle([(a, Retry(0.5)), (b, Retry(1.5))])
    retried_at = {}
    for _ in range(150):
        await pass_time(1)
        (one,) = await box.fetch(1)
        if one.count == 2:
            retried_at[one.body] = now() - began
        await box.done([one])
    assert list(retried_at) == [b"a", b"b"]
    assert 60.5 <= retried_at[b"a"] <= 62
    assert 60 <= retried_at[b"b"] - retried_at[b"a"] <= 62


@CASES.case(284, needs="virtual_time")
async def a_message_in_flight_has_no_ack_window(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a")
    (one,) = await box.take(1)
    assert await box.fetch(5, 2 * 3600) == []
    await box.client.settle([(one, Requeue())])
    assert counts(await box.fetch()) == [2]


@CASES.case(284)
async def the_broker_has_no_delivery_limit_of_its_own(harness: Harness) -> None:
    """The runtime makes the dead letter. Without a sweep, the broker must not hide a message."""
    box = await seat(harness)
    await box.send("poison")
    for count in range(1, MAX_DELIVERIES + 10):
        (one,) = await box.take(1)
        assert one.count == count
        await box.client.settle([(one, Requeue())])


@CASES.case(36, 284)
async def a_repeated_or_outdated_verdict_changes_nothing(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b")
    old, b = await box.take(2)
    await box.client.settle([(old, Requeue()), (old, Requeue()), (b, Done()), (b, Requeue())])
    again = await box.fetch()
    assert (bodies(again), counts(again)) == (["a"], [2])
    await box.client.settle([(old, Requeue()), (b, Done())])
    assert await box.fetch(5, harness.quiet_s) == []
    await settled_to(box.client, box.mailbox, waiting=0, held=1)


@CASES.case(287)
async def a_waiting_fetch_gets_the_messages_of_another_client(harness: Harness) -> None:
    box = await seat(harness)
    peer = await harness.client()
    for body in "abc":
        fetch = asyncio.create_task(box.fetch())
        await pass_time(0.01)
        await Seat(peer, box.mailbox, box.attachment).send(body)
        taken = await fetch
        assert bodies(taken) == [body]
        await box.done(taken)


@CASES.case(287, needs="restart")
async def an_owner_continues_after_a_restart_of_the_broker(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("in flight", "requeued", "waiting")
    in_flight, requeued = await box.take(2)
    await box.client.settle([(requeued, Requeue())])
    await harness.restart()
    peer = await harness.client()
    await Seat(peer, box.mailbox, box.attachment).send("later")
    taken = await box.take(3)
    assert (bodies(taken), counts(taken)) == (["requeued", "waiting", "later"], [2, 1, 1])
    await box.done([in_flight, *taken])
    await settled_to(peer, box.mailbox, waiting=0, held=0)


@CASES.case(16, 284)
async def an_attached_owner_reads_a_mailbox_that_was_created_again(harness: Harness) -> None:
    box = await seat(harness)
    peer = await harness.client()
    await box.send("in flight", "retried", "requeued", "waiting")
    in_flight, retried, requeued = await box.take(3)
    await box.client.settle([(retried, Retry(0.05)), (requeued, Requeue())])
    assert await peer.delete(box.mailbox) is True
    async with raises(NoMailbox):
        assert await box.fetch() == [], "a deleted message was delivered"
    assert await peer.ensure(box.mailbox) is True
    await Seat(peer, box.mailbox, box.attachment).send("new")
    await box.done([in_flight])
    taken = await box.take(1)
    assert (bodies(taken), counts(taken)) == (["new"], [1])
    assert await box.fetch(5, harness.quiet_s) == []
    await box.done(taken)
    await settled_to(peer, box.mailbox, waiting=0, held=0)


@CASES.case(33, 284)
async def another_client_lists_and_peeks_what_the_owner_recorded(harness: Harness) -> None:
    box = await seat(harness)
    peer = await harness.client()
    await box.send("running", "done", "retried", "waiting")
    await settled_to(peer, box.mailbox, waiting=4, held=0)
    running, done, retried = await box.take(3)
    for one in (running, done, retried):
        await box.begin([one])
    await settled_to(peer, box.mailbox, waiting=1, held=3)
    await box.client.settle([(retried, Retry(30.0))])
    await box.done([done])
    await settled_to(peer, box.mailbox, waiting=1, held=2)
    seen = [(one.body, one.handed_out) for one in await peer.peek(box.mailbox, 10)]
    assert seen == [(b"running", True), (b"retried", True), (b"waiting", False)]
    await box.done([running])
    await settled_to(peer, box.mailbox, waiting=1, held=1)
    taken = await box.take(1)
    assert (bodies(taken), counts(taken)) == (["waiting"], [1])


@CASES.case(16, 289)
async def another_group_gets_every_message_that_the_owner_settles(harness: Harness) -> None:
    owner = await seat(harness)
    audit = await seat(harness, mailbox=Mailbox(owner.mailbox.topic, "audit"))
    wanted = [f"{n:02}" for n in range(30)]

    async def settle_at_once() -> None:
        for _ in wanted:
            owner.client.say([(one, Done()) for one in await owner.take(1)])

    await asyncio.gather(settle_at_once(), *(audit.send(body) for body in wanted))
    await settled_to(audit.client, owner.mailbox, waiting=0, held=0)
    assert sorted(bodies(await audit.take(len(wanted)))) == wanted
    assert await audit.fetch(5, harness.quiet_s) == []


@CASES.case(16, 289)
async def what_another_group_settles_stays_for_the_owner(harness: Harness) -> None:
    owner = await seat(harness)
    audit = await seat(harness, mailbox=Mailbox(owner.mailbox.topic, "audit"))
    await owner.send("a", "b")
    await audit.done(await audit.take(2))
    await settled_to(audit.client, audit.mailbox, waiting=0, held=0)
    assert await audit.client.delete(audit.mailbox) is True
    taken = await owner.take(2)
    assert (bodies(taken), counts(taken)) == (["a", "b"], [1, 1])
