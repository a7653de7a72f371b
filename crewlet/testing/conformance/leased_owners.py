"""Cases for a leased mailbox that changes its owner: hand-offs, crashes and takeovers.

A crash is played by `abandon`, which writes as little as a process that dies.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from actors.delivery import Delivery, Done, Requeue, Retry
from crewlet.testing.conformance.harness import (
    SOON_S,
    Harness,
    Seat,
    Table,
    bodies,
    counts,
    next_epoch,
    now,
    pass_time,
    seat,
    settled_to,
)

CASES: Final = Table()

CRASHES: Final = 3
"""Crashes in a row after which a message's turn is isolated: such turns run one at a time."""

ROUNDS: Final = 20
"""Repetitions of a race, each with the two sides one loop iteration further apart."""


@CASES.case(39)
async def requeued_messages_return_first_by_position(harness: Harness) -> None:
    box = await seat(harness)
    await box.send(*"abcd", "later")
    a, b, c, d = await box.take(4)
    await box.client.settle([(c, Requeue()), (b, Done()), (d, Requeue())])
    await box.client.settle([(a, Requeue())])
    assert bodies(await box.take(4)) == ["a", "c", "d", "later"]


@CASES.case(39, 40, 285)
async def requeue_order_and_counts_survive_a_hand_off(harness: Harness) -> None:
    old = await seat(harness)
    await old.send("a", "b", "c", "new")
    a, b, c = await old.take(3)
    await old.client.settle([(c, Requeue())])
    (c,) = await old.take(1)
    await old.client.settle([(b, Requeue()), (c, Requeue()), (a, Requeue())])
    await old.client.release(old.attachment)
    taken = await (await seat(harness, mailbox=old.mailbox)).take(4)
    assert (bodies(taken), counts(taken)) == (["a", "b", "c", "new"], [2, 2, 3, 1])


@CASES.case(37, 285)
async def a_backoff_survives_a_hand_off(harness: Harness) -> None:
    old = await seat(harness)
    client = await harness.client()
    await old.send("soon", "late", "new")
    soon, late = await old.take(2)
    began = now()
    delay_s = 0.4 + harness.slack_s
    old.client.say([(soon, Retry(delay_s)), (late, Retry(300.0))])
    await old.client.release(old.attachment)
    heir = await _attach(harness, Seat(client, old.mailbox, old.attachment))
    assert bodies(await heir.take(1)) == ["new"]
    back = await heir.fetch()
    assert (bodies(back), counts(back)) == (["soon"], [2])
    assert -0.01 <= now() - began - delay_s <= max(harness.slack_s, 0.01)
    await settled_to(heir.client, heir.mailbox, waiting=0, held=3)


@CASES.case(284)
async def messages_settled_out_of_order_do_not_reach_the_successor(harness: Harness) -> None:
    old = await seat(harness)
    await old.send(*"abcdef")
    a, b, c, d, e = await old.take(5)
    await old.client.settle([(b, Requeue()), (d, Requeue())])
    old.client.say([(e, Done()), (c, Done()), (a, Done())])
    await old.client.release(old.attachment)
    heir = await seat(harness, mailbox=old.mailbox)
    assert bodies(await heir.take(3)) == ["b", "d", "f"]
    assert await heir.fetch(5, harness.quiet_s) == []


@CASES.case(11, 284)
async def a_verdict_after_the_release_reaches_the_successor(harness: Harness) -> None:
    """The lease is released as soon as the last turn is settled."""
    old = await seat(harness)
    client = await harness.client()
    await old.send("done", "requeued", "new")
    done, requeued = await old.take(2)
    await old.begin([done, requeued])
    await old.client.release(old.attachment)
    await old.client.settle([(requeued, Requeue())])
    await old.done([done])
    taken = await (await _attach(harness, Seat(client, old.mailbox, old.attachment))).take(2)
    assert (bodies(taken), counts(taken)) == (["requeued", "new"], [2, 1])


@CASES.case(284)
async def a_node_that_gets_a_seat_back_knows_what_happened_meanwhile(harness: Harness) -> None:
    one = await seat(harness)
    await one.send("a", "b", "c")
    (a,) = await one.take(1)
    await one.client.release(one.attachment)
    two = await seat(harness, mailbox=one.mailbox)
    again, b = await two.take(2)
    await two.client.settle([(again, Done()), (b, Requeue())])
    await two.client.release(two.attachment)
    one = await _attach(harness, one)
    await one.client.settle([(a, Requeue())])
    taken = await one.take(2)
    assert (bodies(taken), counts(taken)) == (["b", "c"], [2, 1])


@CASES.case(284)
async def a_new_lease_on_the_same_node_repeats_nothing(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b")
    (a,) = await box.take(1)
    await box.client.release(box.attachment)
    box.client.say([(a, Done())])
    assert bodies(await (await _attach(harness, box)).take(1)) == ["b"]


@CASES.case(51, 286)
async def a_crash_counts_only_the_turns_that_began(harness: Harness) -> None:
    """The successor calls no `reclaim`: the messages of the dead owner are at the head."""
    box = await seat(harness)
    await box.send("begun", "fetched", "waiting")
    for count in (1, 2, 3):
        taken = await box.take(2)
        assert (bodies(taken), counts(taken)) == (["begun", "fetched"], [count, 1])
        box = await _crash(harness, box, taken[:1])
    taken = await box.take(3)
    assert (bodies(taken), counts(taken)) == (["begun", "fetched", "waiting"], [4, 1, 1])


@CASES.case(286)
async def a_crash_before_any_turn_costs_no_delivery(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("tried", "new")
    await box.client.settle([(one, Requeue()) for one in await box.take(1)])
    for _ in range(3):
        taken = await box.take(2)
        assert (bodies(taken), counts(taken)) == (["tried", "new"], [2, 1])
        await box.client.abandon(box.attachment)
        box = await _attach(harness, box)


@CASES.case(286)
async def turns_that_crashed_repeatedly_run_one_at_a_time(harness: Harness) -> None:
    first = await seat(harness)
    one = await _crashed(harness, first)
    two = await _crashed(harness, await _seat_on_same_client(harness, first))
    healthy = await _seat_on_same_client(harness, first)
    await healthy.send("healthy")
    running = await one.take(1)
    waiting = await two.take(1)
    async with asyncio.timeout(SOON_S):
        await one.begin(running)
        await one.begin(running)  # a repeated call does not wait for its own turn
        blocked = asyncio.create_task(two.begin(waiting))
        await healthy.begin(await healthy.take(1))
        await pass_time(harness.quiet_s)
        assert not blocked.done()
        await one.client.settle([(running[0], Requeue())])
        await blocked
        await one.begin(await one.take(1))  # its verdict ended the series of crashes


@CASES.case(286)
async def an_isolated_turn_that_crashes_does_not_repeat_the_one_before(harness: Harness) -> None:
    first = await seat(harness)
    good = await _crashed(harness, first)
    poison = await _crashed(harness, await _seat_on_same_client(harness, first))
    running = await good.take(1)
    waiting = await poison.take(1)
    await good.begin(running)
    blocked = asyncio.create_task(poison.begin(waiting))
    good.client.say([(running[0], Done())])
    await asyncio.wait_for(blocked, SOON_S)
    for box in (good, poison):
        await box.client.abandon(box.attachment)
    assert counts(await (await _attach(harness, poison)).take(1)) == [CRASHES + 2]
    assert await (await _attach(harness, good)).fetch(5, harness.quiet_s) == []


@CASES.case(280, 286)
async def an_abandoned_turn_does_not_block_the_next_isolated_one(harness: Harness) -> None:
    first = await seat(harness)
    one = await _crashed(harness, first)
    two = await _crashed(harness, await _seat_on_same_client(harness, first))
    await one.begin(await one.take(1))
    blocked = asyncio.create_task(two.begin(await two.take(1)))
    await pass_time(0.01)
    assert not blocked.done()
    await one.client.abandon(one.attachment)
    await asyncio.wait_for(blocked, SOON_S)


@CASES.case(280, 284)
async def an_owner_writes_nothing_after_an_abandon(harness: Harness) -> None:
    fenced = await seat(harness)
    await fenced.send("a", "b", "c")
    a, b, c = await fenced.take(3)
    await fenced.client.abandon(fenced.attachment)
    await fenced.begin([c])
    await fenced.client.settle([(a, Done()), (b, Retry(300.0)), (c, Requeue())])
    await fenced.client.release(fenced.attachment)
    await fenced.client.stop()
    taken = await (await seat(harness, mailbox=fenced.mailbox)).take(3)
    assert (bodies(taken), counts(taken)) == (["a", "b", "c"], [1, 1, 1])


@CASES.case(280)
async def an_abandon_that_races_a_publish_loses_nothing(harness: Harness) -> None:
    box = await seat(harness)
    for iterations in range(ROUNDS):
        fetch = asyncio.create_task(box.fetch())
        await pass_time(0.002)
        sending = asyncio.create_task(box.send(f"{iterations:02}"))
        for _ in range(iterations):
            await asyncio.sleep(0)
        await box.client.abandon(box.attachment)
        await asyncio.gather(fetch, sending)
        box = await _attach(harness, box)
        taken = await box.take(1)
        assert (bodies(taken), counts(taken)) == ([f"{iterations:02}"], [1])
        await box.done(taken)
        await box.client.release(box.attachment)
        box = await _attach(harness, box)


@CASES.case(16, 284)
async def a_mailbox_may_be_read_shared_then_leased_then_shared(harness: Harness) -> None:
    box = await seat(harness)
    await box.client.release(box.attachment)
    shared = Seat(box.client, box.mailbox, await box.client.attach(box.mailbox, epoch=0))
    await shared.send(*"abcde")
    a, b, c = await shared.take(3)
    await shared.client.release(shared.attachment)
    await shared.client.settle([(b, Requeue()), (a, Done()), (c, Done())])
    owner = await _attach(harness, box)
    taken = await owner.take(2)
    assert bodies(taken) == ["b", "d"]
    await owner.done(taken)
    await owner.client.release(owner.attachment)
    shared = Seat(box.client, box.mailbox, await box.client.attach(box.mailbox, epoch=0))
    assert bodies(await shared.take(1)) == ["e"]
    assert await shared.fetch(5, harness.quiet_s) == []


async def _attach(harness: Harness, box: Seat) -> Seat:
    """Attach the same client to the same mailbox under a new lease."""
    return Seat(box.client, box.mailbox, await box.client.attach(box.mailbox, next_epoch(harness)))


async def _seat_on_same_client(harness: Harness, box: Seat) -> Seat:
    """A new seat on the same client."""
    return await seat(harness, client=box.client)


async def _crash(harness: Harness, box: Seat, turn: Sequence[Delivery]) -> Seat:
    """Crash during a turn, and take the mailbox over. The turn has run long enough for its
    beginning to be stored, which the broker need not confirm."""
    await box.begin(turn)
    await box.client.abandon(box.attachment)
    await settled_to(box.client, box.mailbox, await _stored(box) - len(turn), held=len(turn))
    return await _attach(harness, box)


async def _stored(box: Seat) -> int:
    return len(await box.client.peek(box.mailbox, 10))


async def _crashed(harness: Harness, box: Seat) -> Seat:
    """Publish a message and crash in its turn until its next turn is isolated."""
    await box.send("crasher")
    for _ in range(CRASHES):
        box = await _crash(harness, box, await box.take(1))
    return box
