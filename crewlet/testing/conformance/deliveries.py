"""Cases for fetches: which messages arrive, in which order and with which counts.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from typing import Final

from actors.delivery import MAX_DELIVERIES, Done, Requeue, Retry
from crewlet.testing.conformance.harness import (
    SOON_S,
    Harness,
    Table,
    bodies,
    counts,
    now,
    pass_time,
    seat,
    settled_to,
    state,
)

CASES: Final = Table()


@CASES.case(34)
async def a_fetch_waits_for_the_first_message(harness: Harness) -> None:
    box = await seat(harness)
    fetch = asyncio.create_task(box.fetch(5))
    await pass_time(harness.quiet_s)
    assert not fetch.done()
    await box.send("a")
    assert bodies(await fetch) == ["a"]


@CASES.case(34, 35)
async def a_fetch_with_nothing_to_bring_is_empty_in_time(harness: Harness) -> None:
    box = await seat(harness)
    began = now()
    assert await box.fetch(5, 0.3) == []
    assert 0.2 <= now() - began <= 0.3 + max(harness.slack_s, 0.01)
    await box.send("a")
    assert bodies(await box.fetch()) == ["a"]


@CASES.case(34)
async def a_fetch_takes_what_is_there_at_once_and_no_more_than_asked(harness: Harness) -> None:
    box = await seat(harness)
    await box.send(*"abcde")
    began = now()
    assert bodies(await box.fetch(3)) == ["a", "b", "c"]
    assert bodies(await box.fetch(20)) == ["d", "e"]
    assert now() - began < SOON_S / 2, "a fetch kept waiting although it had messages"
    await settled_to(box.client, box.mailbox, waiting=0, held=5)


@CASES.case(34)
async def nothing_is_pushed_ahead_of_a_fetch(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b")
    await pass_time(harness.quiet_s)
    await settled_to(box.client, box.mailbox, waiting=2, held=0)
    await box.fetch(1)
    await settled_to(box.client, box.mailbox, waiting=1, held=1)


@CASES.case(42)
async def a_message_handed_out_is_nobody_else_s(harness: Harness) -> None:
    one = await seat(harness)
    two = await seat(harness, mailbox=one.mailbox)
    await one.send("a", "b")
    assert bodies(await one.fetch(1)) == ["a"]
    assert bodies(await two.fetch(5)) == ["b"]
    assert await two.fetch(5, harness.quiet_s) == []


@CASES.case(42, needs="virtual_time")
async def the_ack_window_is_thirty_minutes(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b")
    await box.done((await box.take(2))[1:])
    await pass_time(1799)
    assert await box.fetch(5, 0.5) == []
    back = await box.fetch(5, 1)
    assert (bodies(back), counts(back)) == (["a"], [2])


@CASES.case(36)
async def done_takes_the_message_out(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b")
    await box.done(await box.take(1))
    await settled_to(box.client, box.mailbox, waiting=1, held=0)
    await box.done(await box.take(1))
    await settled_to(box.client, box.mailbox, waiting=0, held=0)
    assert await box.fetch(5, harness.quiet_s) == []


@CASES.case(36)
async def a_partial_settle_leaves_the_rest_held(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b", "c")
    a, b, c = await box.take(3)
    await box.done([b])
    await settled_to(box.client, box.mailbox, waiting=0, held=2)
    await box.client.settle([(c, Requeue()), (a, Done())])
    assert bodies(await box.fetch()) == ["c"]
    await settled_to(box.client, box.mailbox, waiting=0, held=1)


@CASES.case(36)
async def settling_nothing_is_nothing(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a")
    await box.client.settle([])
    await settled_to(box.client, box.mailbox, waiting=1, held=0)


@CASES.case(37, 38)
async def a_retry_goes_behind_waiting_mail_and_comes_back_on_time(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b")
    began = now()
    delay_s = 0.6 + harness.slack_s
    await box.client.settle([(one, Retry(delay_s)) for one in await box.take(1)])
    assert bodies(await box.fetch(5)) == ["b"]
    assert now() - began < delay_s, "the broker was too slow for this case to mean anything"
    back = await box.fetch(5)
    assert -0.01 <= now() - began - delay_s <= max(harness.slack_s, 0.01)
    assert (bodies(back), counts(back)) == (["a"], [2])


@CASES.case(37)
async def a_retry_that_waits_is_in_flight(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a")
    await box.client.settle([(one, Retry(30.0)) for one in await box.take(1)])
    await settled_to(box.client, box.mailbox, waiting=0, held=1)
    assert await box.fetch(5, harness.quiet_s) == []
    await box.send("b")
    assert bodies(await box.fetch(5)) == ["b"]


@CASES.case(38)
async def a_retry_that_is_due_precedes_new_mail(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a")
    await box.client.settle([(one, Retry(0.1)) for one in await box.take(1)])
    await box.send("b")
    await pass_time(0.1 + max(harness.slack_s, 0.01))
    assert bodies(await box.take(2)) == ["a", "b"]


@CASES.case(38)
async def retries_come_back_in_the_order_they_are_due(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a", "b", "c")
    step_s = 0.2 + harness.slack_s / 2
    delays = {"a": 3 * step_s, "b": step_s, "c": 2 * step_s}
    await box.client.settle([(one, Retry(delays[one.body.decode()])) for one in await box.take(3)])
    assert bodies(await box.take(3)) == ["b", "c", "a"]


@CASES.case(39, 40, 41)
async def a_hand_back_is_confirmed_at_the_head(harness: Harness) -> None:
    """A requeue is confirmed, so a fetch right after it always gets that message first."""
    box = await seat(harness)
    rounds = [f"{n:02}" for n in range(40)]
    await box.send(*rounds, "last")
    for body in rounds:
        (first,) = await box.fetch(1)
        await box.client.settle([(first, Requeue())])
        (again,) = await box.fetch(1)
        assert (bodies([again]), again.count) == ([body], 2)
        assert again.position == first.position
        assert again.message_id == first.message_id
        await box.done([again])
    assert bodies(await box.fetch()) == ["last"]


@CASES.case(39)
async def hand_backs_return_first_in_by_arrival(harness: Harness) -> None:
    box = await seat(harness)
    await box.send(*"abcd", "later")
    taken = {one.body.decode(): one for one in await box.take(4)}
    await box.client.settle(
        [(taken["c"], Requeue()), (taken["b"], Done()), (taken["d"], Requeue())]
    )
    await box.client.settle([(taken["a"], Requeue())])
    assert bodies(await box.take(4)) == ["c", "d", "a", "later"]


@CASES.case(38, 39)
async def a_deferral_is_ahead_of_waiting_mail_and_a_failure_behind(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("failed", "deferred", "waiting")
    failed, deferred = await box.take(2)
    await box.client.settle([(failed, Retry(0.5 + harness.slack_s)), (deferred, Requeue())])
    assert bodies(await box.take(3)) == ["deferred", "waiting", "failed"]


@CASES.case(40, 51)
async def the_count_rises_by_one_and_outlives_the_client(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("a")
    for count in (1, 2, 3):
        (one,) = await box.fetch()
        assert one.count == count
        await box.client.settle([(one, Requeue())])
    await box.client.stop()
    peer = await seat(harness, mailbox=box.mailbox)
    (one,) = await peer.fetch()
    assert one.count == 4
    await peer.client.settle([(one, Retry(0.05))])
    assert counts(await peer.fetch()) == [5]


@CASES.case(43)
async def the_broker_bounds_deliveries_above_the_budget(harness: Harness) -> None:
    """The broker's own limit is finite and above the runtime's delivery limit."""
    box = await seat(harness)
    await box.send("poison", "next")
    reached = 0
    while True:
        (one,) = await box.fetch(1)
        if one.body == b"next":
            break
        assert one.count == reached + 1
        reached += 1
        assert reached <= 2 * MAX_DELIVERIES, "nothing bounds the deliveries"
        await box.client.settle([(one, Requeue())])
    assert reached > MAX_DELIVERIES
    assert await box.fetch(1, harness.quiet_s) == []
    found = await state(box.client, box.mailbox)
    assert found is not None and found.waiting == 0


@CASES.case(42)
async def an_ack_of_an_older_delivery_destroys_the_message(harness: Harness) -> None:
    """The broker checks no fence. The caller must check its lease before it settles."""
    one = await seat(harness)
    await one.send("a", "b")
    (stale,) = await one.fetch(1)
    await one.client.settle([(stale, Requeue())])
    two = await seat(harness, mailbox=one.mailbox)
    (fresh,) = await two.fetch(1)
    assert (fresh.body, fresh.count) == (b"a", 2)
    await one.done([stale])
    await settled_to(two.client, two.mailbox, waiting=1, held=0)
    await two.client.settle([(fresh, Requeue())])
    assert bodies(await two.fetch(5)) == ["b"]


@CASES.case(6, 40, needs="restart")
async def mail_and_counts_outlive_the_broker(harness: Harness) -> None:
    """A killed broker may lose the order of its redelivery queue, which a reclaim restores, and the
    counts of its last moment."""
    box = await seat(harness)
    await box.send("a", "b")
    (one,) = await box.fetch(1)
    await box.client.settle([(one, Requeue())])
    await box.client.stop()
    await pass_time(harness.quiet_s)
    await harness.restart()
    back = await seat(harness, mailbox=box.mailbox)
    await back.client.reclaim(back.mailbox)
    taken = await back.take(2)
    seen = (bodies(taken), counts(taken))
    assert seen == (["a", "b"], [2, 1]), str(seen)
