"""Retirement of removed seats on whole nodes, over days of virtual time."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack

import pytest

from actors.delivery import Mailbox
from actors.fleet.lease import SEAT
from actors.fleet.local_seat import acquired_lease
from actors.machines.timing import Timing, scaled
from actors.system import run_virtual
from crewlet import topics
from crewlet.broker.coordination.store import CONFIG, SEATS
from crewlet.broker.memory.client import MemoryClient
from crewlet.errors import StoreUnavailable
from crewlet.node.retire import OWNER, SWEEP_S
from crewlet.node.revisions.retirement import SeatRecord
from crewlet.node.revisions.revision import revision_of
from crewlet.turn import Suspend, Turn
from tests.node.operated import Operated
from tests.node.revised import DEV, FIRST, OPS, Fleet, Handler, done, text

pytestmark = pytest.mark.slow

HOUR_S = 3600.0
DAY_S = 24 * HOUR_S

WITHOUT = text(DEV)
"""The company without ops."""

SLOW: Timing = scaled(ttl_s=3600.0)
"""Long leases: renewals every five seconds would dominate days of virtual time."""


@pytest.fixture(autouse=True)
def _hourly_scheduler(monkeypatch: pytest.MonkeyPatch) -> None:
    """No company here has a schedule. The scheduler's poll would be 86,400 timers a day."""
    monkeypatch.setattr("crewlet.features.work.schedule.scheduler.TICK_S", HOUR_S)


def over_days(
    test: Callable[[Fleet], Coroutine[object, object, None]], *ids: str, handler: Handler = done
) -> None:
    async def main() -> None:
        async with AsyncExitStack() as stack:
            fleet = Fleet(stack, handler, lease=SLOW)
            for id in ids or ("n1",):
                await fleet.add(id)
            await fleet.owned("dev", "ops")
            await test(fleet)

    run_virtual(main)


async def record(node: Operated, handle: str) -> SeatRecord:
    known = await node.node.reconcile.roster.of(handle)
    assert known is not None
    return known.record


async def boxes(node: Operated, handle: str) -> set[Mailbox]:
    states = await node.node.broker.list(topics.AGENT)
    return {s.mailbox for s in states if topics.handle_of(s.mailbox.topic) == handle}


async def left_behind(fleet: Fleet, mail: int = 3) -> Operated:
    """Remove ops while messages wait in its inbox."""
    one = next(iter(fleet.nodes.values()))
    await one.one("seat.pause", handle="ops")
    for n in range(mail):
        await one.node.send("ops", f"left {n}")
    await one.one("apply", text=WITHOUT)
    await asyncio.sleep(60)
    assert one.node.fleet.owner_of("ops") is None
    return one


@pytest.mark.certifies(148)
def test_a_seat_is_registered_before_its_mailbox_is_created():
    async def test(fleet: Fleet) -> None:
        made: list[tuple[str, str]] = []
        one = fleet["n1"]
        broker = one.node.broker
        assert isinstance(broker, MemoryClient)
        ensure = broker.ensure

        async def noted(mailbox: Mailbox) -> bool:
            handle = topics.handle_of(mailbox.topic) or ""
            made.append((handle, (await record(one, handle)).state))
            return await ensure(mailbox)

        broker.ensure = noted  # type: ignore[method-assign]
        await one.one("apply", text=text(DEV, OPS, "  - {name: Qa, handle: qa}\n"))
        await fleet.owned("qa")
        assert ("qa", "present") in made

    over_days(test)


@pytest.mark.certifies(149)
def test_a_removed_seat_is_retired_after_a_day():
    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        assert (await one.ask("why", handle="ops"))[0]["code"] == "removed"
        await asyncio.sleep(SWEEP_S)
        assert (await record(one, "ops")).state == "absent"
        await asyncio.sleep(DAY_S - SWEEP_S - 120)
        assert len(await boxes(one, "ops")) == 3, "not before the day is over"
        await asyncio.sleep(SWEEP_S + 120)
        assert await boxes(one, "ops") == set()
        last = await record(one, "ops")
        assert (last.state, last.mail) == ("retired", 0)
        (why,) = await one.ask("why", handle="ops")
        assert "it was retired with 0 messages" in why["text"]
        assert one.node.fleet.owner_of("ops") is None, "its lease is free"
        assert len(await boxes(one, "dev")) == 3 and (await record(one, "dev")).state == "present"

    over_days(test)


@pytest.mark.certifies(149)
def test_retirement_fails_the_runs_of_the_seat():
    async def suspends(turn: Turn) -> Suspend:
        return Suspend("run-1")

    async def test(fleet: Fleet) -> None:
        one = fleet["n1"]
        await one.node.send("ops", "a long one")
        await asyncio.sleep(60)
        await one.one("apply", text=WITHOUT)
        await asyncio.sleep(DAY_S - SWEEP_S)
        assert not (await one.node.runs.get("ops", "run-1")).over
        await one.one("seat.retire", handle="ops", yes="ops")
        run = await one.node.runs.get("ops", "run-1")
        assert (run.state.value, run.told) == ("failed", True)
        (failed,) = await one.recorded("sandbox_run_failed")
        assert "has no agent ops any more" in failed.value("text", str, "")
        assert await boxes(one, "ops") == set()

    over_days(test, handler=suspends)


@pytest.mark.certifies(151)
def test_a_seat_added_again_within_a_day_keeps_its_messages():
    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet)
        await asyncio.sleep(DAY_S - HOUR_S)
        assert (await record(one, "ops")).state == "absent"
        await one.one("apply", text=FIRST)
        assert (await record(one, "ops")).state == "present", "at once, not at the next sweep"
        await fleet.owned("ops")
        await one.one("seat.resume", handle="ops")
        await asyncio.sleep(60)
        assert [body for _, seat, body in fleet.worked if seat == "ops"] == [
            f"left {n}" for n in range(3)
        ]
        await one.one("apply", text=WITHOUT)
        await asyncio.sleep(DAY_S - SWEEP_S)
        assert len(await boxes(one, "ops")) == 3

    over_days(test)


@pytest.mark.certifies(149, 151)
def test_a_retired_seat_can_be_added_again():
    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        await asyncio.sleep(DAY_S + 2 * SWEEP_S)
        assert await boxes(one, "ops") == set()
        await one.one("apply", text=FIRST)
        await fleet.owned("ops")
        await one.one("seat.resume", handle="ops")
        await one.node.send("ops", "hello again")
        await asyncio.sleep(60)
        assert [body for _, seat, body in fleet.worked if seat == "ops"] == ["hello again"]
        assert len(await boxes(one, "ops")) == 3

    over_days(test)


# -- nothing is retired on missing information --------------------------------------------


@pytest.mark.certifies(150)
def test_a_node_behind_the_active_revision_retires_nothing():
    """The node runs the singleton and does not know that a later revision has the seat again."""

    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        await asyncio.sleep(SWEEP_S)
        node = one.node
        await node.reconcile.stop()
        active = await node.reconcile.revisions.active()
        company = node.reconcile.checked(FIRST, "later")
        assert active is not None
        revision = revision_of(company, after=active.revision, by="bob", at=node.clock.now())
        await node.reconcile.revisions.activate(revision, active)  # no notification
        await asyncio.sleep(3 * DAY_S)
        assert len(await boxes(one, "ops")) == 3
        assert (await record(one, "ops")).state == "absent"

    over_days(test)


@pytest.mark.certifies(150)
@pytest.mark.parametrize("bucket", [CONFIG, SEATS], ids=lambda bucket: bucket.name)
def test_an_unreadable_roster_retires_nothing(bucket: object):
    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        await asyncio.sleep(SWEEP_S)
        await one.node.reconcile.stop()
        store = one.node.broker.store
        get, listed = store.get, store.list

        async def silent_get(asked: object, key: str) -> object:
            if asked is bucket:
                raise StoreUnavailable("it does not answer")
            return await get(asked, key)  # type: ignore[arg-type]

        async def silent_list(asked: object, prefix: str = "") -> object:
            if asked is bucket:
                raise StoreUnavailable("it does not answer")
            return await listed(asked, prefix)  # type: ignore[arg-type]

        store.get, store.list = silent_get, silent_list  # type: ignore[method-assign, assignment]
        await asyncio.sleep(3 * DAY_S)
        store.get, store.list = get, listed  # type: ignore[method-assign]
        assert len(await boxes(one, "ops")) == 3
        await asyncio.sleep(2 * SWEEP_S)
        assert await boxes(one, "ops") == set(), "its absence was seen a while ago"

    over_days(test)


def test_a_record_of_a_later_version_is_left_alone():
    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        await one.node.broker.store.put(SEATS, "ops", b'{"state": "on leave"}')
        await asyncio.sleep(3 * DAY_S)
        assert len(await boxes(one, "ops")) == 3

    over_days(test)


# -- the broker's own list ----------------------------------------------------------------


@pytest.mark.certifies(152)
def test_an_unregistered_mailbox_is_retired_after_a_day():
    async def test(fleet: Fleet) -> None:
        one = fleet["n1"]
        await one.node.broker.ensure(topics.inbox_of("ghost"))
        await asyncio.sleep(SWEEP_S + 60)
        assert (await record(one, "ghost")).state == "absent"
        await asyncio.sleep(DAY_S - SWEEP_S)
        assert await boxes(one, "ghost") == {topics.inbox_of("ghost")}
        await asyncio.sleep(2 * SWEEP_S)
        assert await boxes(one, "ghost") == set()

    over_days(test)


# -- ownership and interruptions ----------------------------------------------------------


@pytest.mark.certifies(153)
def test_a_seat_that_a_node_still_runs_is_not_retired():
    """One node stays at the old revision and keeps the seat. The other runs the singleton."""

    async def test(fleet: Fleet) -> None:
        one, two = fleet["n1"], await fleet.add("n2", roles=("seats",))
        while (await fleet.owned("ops"))["ops"] != "n2":
            await one.ask("seat.move", handle="ops", node="n2")
            await asyncio.sleep(10)
        await two.node.reconcile.stop()
        await one.one("apply", text=WITHOUT)
        for _ in range(int(2 * DAY_S / SWEEP_S)):  # a seat without mailboxes is slow to simulate
            await asyncio.sleep(SWEEP_S)
            assert one.node.fleet.owner_of("ops") == "n2"
        assert len(await boxes(one, "ops")) == 3

    over_days(test)


@pytest.mark.certifies(153)
def test_an_interrupted_retirement_is_finished_later():
    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        broker = one.node.broker
        assert isinstance(broker, MemoryClient)
        delete, tries = broker.delete, []

        async def dies(mailbox: Mailbox) -> bool:
            tries.append(mailbox)
            if len(tries) == 2:
                raise asyncio.CancelledError  # the process ends between two mailboxes
            return await delete(mailbox)

        broker.delete = dies  # type: ignore[method-assign]
        await asyncio.sleep(DAY_S - SWEEP_S)
        while len(tries) < 2:
            await asyncio.sleep(1)
        assert (await record(one, "ops")).state == "retiring"
        assert len(await boxes(one, "ops")) == 2
        await asyncio.sleep(2 * SWEEP_S)
        assert (await record(one, "ops")).state == "retired"
        assert await boxes(one, "ops") == set()

    over_days(test)


@pytest.mark.certifies(153)
def test_a_seat_added_during_its_retirement_has_its_mailboxes():
    async def test(fleet: Fleet) -> None:
        one, two = fleet["n1"], fleet["n2"]
        await left_behind(fleet, mail=0)
        for each in (one, two):
            slow_down(each, 5.0)
        await asyncio.sleep(DAY_S - SWEEP_S)
        while (await record(one, "ops")).state != "retiring":
            await asyncio.sleep(1)
        await two.one("apply", text=FIRST)
        await fleet.owned("ops")
        await asyncio.sleep(120)
        assert len(await boxes(one, "ops")) == 3
        assert (await record(one, "ops")).state == "present"
        await one.one("seat.resume", handle="ops")
        await two.node.send("ops", "welcome back")
        await asyncio.sleep(60)
        assert fleet.worked[-1][1:] == ("ops", "welcome back")

    over_days(test, "n1", "n2")


def slow_down(node: Operated, seconds: float) -> None:
    """Delay each mailbox deletion by `seconds`."""
    broker = node.node.broker
    assert isinstance(broker, MemoryClient)
    delete = broker.delete

    async def slow(mailbox: Mailbox) -> bool:
        await asyncio.sleep(seconds)
        return await delete(mailbox)

    broker.delete = slow  # type: ignore[method-assign]


def test_a_lease_left_by_an_earlier_retirement_is_released():
    """Its holder lost the connection before it could release the lease."""

    async def test(fleet: Fleet) -> None:
        one = await left_behind(fleet, mail=0)
        cache = one.node.parts.lease_cache
        session = cache.row("worker:retirement")
        assert session is not None
        row = cache.row(SEAT + "ops")
        await one.node.parts.leases.write(
            acquired_lease("ops", row, owner=f"n1{OWNER}", node="n1", session=session.session)
        )
        await asyncio.sleep(1)
        assert one.node.fleet.owner_of("ops") == "n1"
        await asyncio.sleep(SWEEP_S)
        assert one.node.fleet.owner_of("ops") is None

    over_days(test)
