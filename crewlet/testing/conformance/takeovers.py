"""Cases for a fenced reader of a shared mailbox: it writes nothing, and a successor reclaims.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from typing import Final

from actors.delivery import Requeue, Retry
from actors.ports import NotLive
from crewlet import topics
from crewlet.testing.conformance.harness import (
    SOON_S,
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

ROUNDS: Final = 30
"""Repetitions of a race, each with the two sides one loop iteration further apart."""


@CASES.case(280)
async def an_abandoned_fetch_ends_empty_and_swallows_nothing(harness: Harness) -> None:
    box = await seat(harness)
    fetch = asyncio.create_task(box.fetch())
    await pass_time(harness.quiet_s)
    began = now()
    await box.client.abandon(box.attachment)
    assert await fetch == []
    assert now() - began < SOON_S / 2
    await box.client.abandon(box.attachment)
    async with raises(NotLive):
        await box.fetch(1, 0.05)
    await box.send("a", "b")
    await pass_time(harness.quiet_s)
    await settled_to(box.client, box.mailbox, waiting=2, held=0)
    heir = await seat(harness, mailbox=box.mailbox)
    taken = await heir.take(2)
    assert (bodies(taken), counts(taken)) == (["a", "b"], [1, 1])


@CASES.case(280)
async def an_abandon_that_races_mail_leaves_it_to_the_successor(harness: Harness) -> None:
    """Messages that were sent to the fetch stay in flight until they are reclaimed."""
    box = await seat(harness)
    for iterations in range(ROUNDS):
        fetch = asyncio.create_task(box.fetch())
        await pass_time(0.002)
        expected = [f"{iterations:02}-a", f"{iterations:02}-b"]
        sending = asyncio.create_task(box.send(*expected))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await box.client.abandon(box.attachment)
        fetched = await fetch
        await sending
        box = Seat(box.client, box.mailbox, await box.client.attach(box.mailbox, epoch=0))
        if fetched:  # the fetch returned before the abandon
            await box.done(fetched)
        await box.client.reclaim(box.mailbox)
        rest = await box.take(2 - len(fetched))
        assert bodies([*fetched, *rest]) == expected
        await box.done(rest)
        await settled_to(box.client, box.mailbox, waiting=0, held=0)


@CASES.case(280)
async def what_an_abandoned_holder_held_is_its_successor_s(harness: Harness) -> None:
    """Neither the abandon nor the release and stop after it requeue anything."""
    fenced = await seat(harness)
    await fenced.send("a", "b", "c")
    await fenced.take(2)
    await fenced.client.abandon(fenced.attachment)
    await fenced.client.release(fenced.attachment)
    await fenced.client.stop()
    heir = await seat(harness, mailbox=fenced.mailbox)
    await settled_to(heir.client, heir.mailbox, waiting=1, held=2)
    taken = await heir.take(1)
    assert (bodies(taken), counts(taken)) == (["c"], [1])
    assert await heir.client.reclaim(heir.mailbox, keep={taken[0].position}) == 2
    back = await heir.take(2)
    assert (bodies(back), counts(back)) == (["a", "b"], [2, 2])


@CASES.case(280)
async def a_cancelled_fetch_of_an_abandoned_holder_hands_nothing_back(harness: Harness) -> None:
    """The fetch is cancelled just before or after the abandon, while a message is on its way."""
    box = await seat(harness)
    for iterations in range(ROUNDS):
        fetch = asyncio.create_task(box.fetch())
        await pass_time(0.002)
        sending = asyncio.create_task(box.send(f"{iterations:02}"))
        for _ in range(iterations):
            await asyncio.sleep(0)
        abandon = asyncio.create_task(box.client.abandon(box.attachment))
        if iterations % 2:
            await asyncio.sleep(0)
        fetch.cancel()
        await asyncio.wait({fetch, abandon})
        await sending
        fetched = [] if fetch.cancelled() else await fetch
        box = Seat(box.client, box.mailbox, await box.client.attach(box.mailbox, epoch=0))
        if not fetched:
            await box.client.reclaim(box.mailbox)
            fetched = await box.take(1)
        assert bodies(fetched) == [f"{iterations:02}"]
        await box.done(fetched)
        await settled_to(box.client, box.mailbox, waiting=0, held=0)


@CASES.case(280, needs="restart")
async def a_hand_back_is_not_said_again_after_an_abandon(harness: Harness) -> None:
    """A killed broker forgets its redelivery queue. A client repeats its requeues unless it has
    abandoned the mailbox, so the control gets its message without a reclaim."""
    fenced = await seat(harness)
    owner = await seat(harness)
    for box in (fenced, owner):
        await box.send("a")
        (a,) = await box.take(1)
        await box.client.settle([(a, Requeue())])
    await fenced.client.abandon(fenced.attachment)
    await harness.restart()
    assert bodies(await owner.take(1)) == ["a"]
    heir = await seat(harness, mailbox=fenced.mailbox)
    assert await heir.fetch(5, harness.quiet_s) == []
    assert await heir.client.reclaim(heir.mailbox) == 1
    assert bodies(await heir.fetch()) == ["a"]


@CASES.case(281)
async def reclaim_leaves_alone_what_the_caller_keeps(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b", "c")
    taken = await box.take(3)
    assert await box.client.reclaim(box.mailbox, keep={taken[1].position}) == 2
    back = await box.take(2)
    assert (bodies(back), counts(back)) == (["a", "c"], [2, 2])
    assert await box.fetch(5, harness.quiet_s) == []
    await box.done([*back, taken[1]])
    await settled_to(box.client, box.mailbox, waiting=0, held=0)


@CASES.case(281)
async def outstanding_are_the_positions_that_are_out(harness: Harness) -> None:
    box = await seat(harness)
    outstanding = box.client.outstanding
    assert await outstanding(box.mailbox) == frozenset()
    await box.send("a", "b", "c", "d")
    assert await outstanding(box.mailbox) == frozenset(), "waiting messages are not outstanding"
    a, b, c = await box.take(3)
    assert await outstanding(box.mailbox) == {a.position, b.position, c.position}
    await box.client.settle([(b, Retry(30.0)), (c, Requeue())])
    await box.done([a])
    await settled_to(box.client, box.mailbox, waiting=1, held=2)
    assert await outstanding(box.mailbox) == {b.position, c.position}
    peer = await harness.client()
    assert await peer.outstanding(box.mailbox) == {b.position, c.position}


@CASES.case(281)
async def outstanding_of_no_mailbox_is_empty_and_makes_none(harness: Harness) -> None:
    client = await harness.client()
    mailbox = topics.inbox_of(harness.name())
    assert await client.outstanding(mailbox) == frozenset()
    assert await client.ensure(mailbox) is True, "the request created the mailbox"


@CASES.case(281)
async def only_strays_are_handed_back(harness: Harness) -> None:
    """The owner keeps working, and reclaims only what was sent to the fetch of a dead process."""
    dead = await seat(harness)
    await dead.send("a", "b", "c")
    (a,) = await dead.fetch(1)
    await dead.client.stop()
    heir = await seat(harness, mailbox=dead.mailbox)
    b, c = await heir.take(2)
    await heir.client.settle([(c, Retry(30.0))])
    outstanding = await heir.client.outstanding(heir.mailbox)
    assert outstanding == {a.position, b.position, c.position}
    orphans = outstanding - {b.position, c.position}
    assert await heir.client.reclaim(heir.mailbox, only=orphans) == 1
    back = await heir.fetch()
    assert (bodies(back), counts(back)) == (["a"], [2])
    assert await heir.client.reclaim(heir.mailbox, only=orphans) == 0, (
        "this client has it in flight"
    )
    assert await heir.fetch(5, harness.quiet_s) == []


@CASES.case(278, needs="virtual_time")
async def what_a_dead_router_held_comes_back_by_itself(harness: Harness) -> None:
    """Several nodes read the router's mailbox, so none may reclaim; its ack window is short."""
    dead = await seat(harness, mailbox=topics.inbound())
    await dead.send("a", "b")
    assert bodies(await dead.fetch(1)) == ["a"]
    await dead.client.stop()
    peer = await seat(harness, mailbox=topics.inbound())
    await peer.done(await peer.take(1))
    began = now()
    back = await peer.fetch(5, 30.0)
    assert (bodies(back), counts(back)) == (["a"], [2])
    assert 19.0 <= now() - began <= 20.0
