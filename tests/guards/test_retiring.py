"""One sweep deletes a removed seat's messages, unless anything is in doubt.

The seat's absence is dated back. tests/node/test_retirement.py lives through the days.
"""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from functools import partial
from types import SimpleNamespace

import pytest

from actors.fleet.lease import SEAT
from actors.fleet.local_seat import acquired_lease
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.coordination.store import SEATS
from crewlet.events import Event, Trace
from crewlet.node.retire import OWNER, Retirement
from crewlet.node.revisions.retirement import absent, present
from crewlet.node.revisions.revision import revision_of
from tests.guards.virtual import virtual
from tests.node.revised import FIRST, Fleet, done
from tests.node.test_retirement import SLOW, boxes, left_behind, record

pytestmark = pytest.mark.certifies(149, 150, 153)


class Removed:
    """The seat ops, which holds nothing. `lease` is that of the singleton."""

    def __init__(self, one, retirement, lease):
        self.one = one
        self.node = one.node
        self.retirement = retirement
        self.lease = SimpleNamespace(
            may_start=lease.may_start,
            may_settle=lease.may_settle,
            session_epoch=lease.session_epoch,
        )

    async def write(self, new):
        roster = self.node.reconcile.roster
        await roster.write("ops", new, await roster.of("ops"))

    async def sweep(self):
        """Return the seat's state and the number of its mailboxes."""
        await self.retirement.sweep(self.lease)
        await asyncio.sleep(1)
        return (await record(self.one, "ops")).state, len(await boxes(self.one, "ops"))

    async def take_seat(self, owner):
        parts = self.node.parts
        row = parts.lease_cache.row(SEAT + "ops")
        session = self.lease.session_epoch
        await parts.leases.write(
            acquired_lease("ops", row, owner=owner, node="n1", session=session)
        )
        await asyncio.sleep(1)

    async def add_again_elsewhere(self):
        reconcile = self.node.reconcile
        await reconcile.stop()
        active = await reconcile.revisions.active()
        company = reconcile.checked(FIRST, "later")
        revision = revision_of(company, after=active.revision, by="kim", at=self.node.clock.now())
        await reconcile.revisions.activate(revision, active)


@pytest.fixture
def removed(monkeypatch):
    started = []

    async def run(retirement, lease):
        started.extend((retirement, lease))
        await asyncio.Future()

    @asynccontextmanager
    async def removed():
        async with AsyncExitStack() as stack:
            fleet = Fleet(stack, done, lease=SLOW)
            await fleet.add("n1")
            await fleet.owned("dev", "ops")
            ops = Removed(await left_behind(fleet, mail=0), *started)
            await ops.write(absent(ops.node.clock.now() - timedelta(hours=25)))
            yield ops

    monkeypatch.setattr(Retirement, "run", run)
    return removed


def once_before(owner, name, happen):
    original = getattr(owner, name)

    async def call(*arguments):
        setattr(owner, name, original)
        await happen()
        return await original(*arguments)

    setattr(owner, name, call)


@virtual
async def test_the_deletion_is_announced_once_and_recorded(removed):
    async with removed() as ops:

        async def warnings_after(new):
            before = len(await ops.one.recorded("seat_retirement_scheduled"))
            await ops.write(new)
            assert await ops.sweep() == ("absent", 3)
            return len(await ops.one.recorded("seat_retirement_scheduled")) - before

        now = ops.node.clock.now()
        assert await warnings_after(present(now)) == 1
        assert await warnings_after(absent(now - timedelta(hours=22))) == 0
        assert await warnings_after(absent(now - timedelta(hours=23.5))) == 0
        await ops.write(absent(now - timedelta(hours=24)))
        assert await ops.sweep() == ("retired", 0)
        assert await ops.sweep() == ("retired", 0)
        (retired,) = await ops.one.recorded("seat_retired")
        assert retired.value("mail", int, -1) == 0
        assert ops.node.fleet.owner_of("ops") is None
        assert len(await boxes(ops.one, "dev")) == 3


@pytest.mark.parametrize(("right", "state"), [("may_start", "absent"), ("may_settle", "retiring")])
@virtual
async def test_a_singleton_without_its_lease_deletes_nothing(removed, right, state):
    async with removed() as ops:
        setattr(ops.lease, right, lambda now: False)
        assert await ops.sweep() == (state, 3)


@pytest.mark.parametrize(
    ("owner", "after"), [("n1", ("absent", 3)), (f"n1{OWNER}", ("retired", 0))]
)
@virtual
async def test_an_owner_keeps_the_seat_unless_it_is_a_dead_retirement(removed, owner, after):
    async with removed() as ops:
        await ops.take_seat(owner)
        await ops.sweep()
        assert await ops.sweep() == after


@virtual
async def test_a_node_that_falls_behind_the_revision_deletes_nothing(removed):
    async with removed() as ops:
        once_before(ops.node.reconcile.roster, "all", ops.add_again_elsewhere)
        assert await ops.sweep() == ("absent", 3)
        assert await ops.sweep() == ("absent", 3)


@virtual
async def test_a_seat_that_returns_during_the_deletion_has_its_mailboxes(removed):
    async with removed() as ops:
        once_before(ops.node.broker, "delete", lambda: ops.write(present(ops.node.clock.now())))
        assert await ops.sweep() == ("present", 3)


@virtual
async def test_the_next_sweep_finishes_a_failed_deletion(removed):
    async def fail():
        raise Unavailable("no leader")

    async with removed() as ops:
        once_before(ops.node.broker, "delete", fail)
        with pytest.raises(Unavailable):
            await ops.sweep()
        await asyncio.sleep(1)
        assert await ops.sweep() == ("retired", 0)


@virtual
async def test_an_unreadable_record_stays_and_a_lost_inbox_returns(removed):
    async with removed() as ops:
        store = ops.node.broker.store
        await store.put(SEATS, "ops", b'{"state": "on leave"}')
        await ops.node.broker.delete(topics.inbox_of("dev"))
        await ops.retirement.sweep(ops.lease)
        assert b"on leave" in (await store.get(SEATS, "ops")).value
        assert [len(await boxes(ops.one, seat)) for seat in ("ops", "dev")] == [3, 3]


@virtual
async def test_a_refused_lease_or_a_deletion_that_hangs_leaves_the_seat_to_a_later_sweep(removed):
    async def fail():
        raise Unavailable("no leader")

    async with removed() as ops:
        once_before(ops.node.parts.leases, "write", fail)
        assert await ops.sweep() == ("absent", 3)
        once_before(ops.node.broker, "delete", asyncio.Future)
        assert await ops.sweep() == ("retiring", 3)
        assert await ops.sweep() == ("retired", 0)


@virtual
async def test_a_message_that_arrives_before_the_lease_is_acquired_keeps_the_seat(removed):
    async with removed() as ops:
        event = Event.new("task_assigned", at=ops.node.clock.now(), trace=Trace.root())
        late = partial(ops.node.queue.publish, topics.inbox("ops"), event)
        once_before(ops.node.parts.leases, "write", late)
        assert await ops.sweep() == ("absent", 3)
