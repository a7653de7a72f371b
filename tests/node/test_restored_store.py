"""Whole nodes, in virtual time, whose coordination store goes back in time while they run."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from actors.machines.timing import Timing
from actors.system import run_virtual
from crewlet import topics
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.memory.store import MemoryBuckets
from tests.broker.coordination.restorable import Restorable
from tests.node.revised import DEV, FIRST, OPS, QA, Fleet, text
from tests.upgrade.steps import mark_as_old

pytestmark = pytest.mark.slow

SEATS = ("dev", "ops")
TTL_S = Timing().ttl_s


class Restored(Fleet):
    """A message `slow` is worked on for a minute. `overlaps` has the seats with two turns."""

    def __init__(self, stack):
        super().__init__(stack, self._work)
        self.store = Restorable()
        self.running, self.overlaps, self.finished = [], [], []
        client_of = self.broker.client

        def client(name):
            made = client_of(name)
            made._store = self.store.client(name)
            return made

        self.broker.client = client

    async def _work(self, turn):
        seat, body = turn.seat.handle, turn.events[0].body
        if seat in self.running:
            self.overlaps.append(seat)
        self.running.append(seat)
        try:
            await asyncio.sleep(60 if body == "slow" else 0)
            self.finished.append((seat, body))
        finally:
            self.running.remove(seat)

    async def send(self, body):
        for seat in SEATS:
            await self["a"].node.send(seat, body)

    async def epochs(self):
        rows = await BucketLeases(self.store.clients["a"]).list()
        return {row.resource: row.epoch for row in rows}


def play(test):
    async def main():
        async with AsyncExitStack() as stack:
            fleet = Restored(stack)
            await fleet.add("a")
            await fleet.owned(*SEATS)
            await test(fleet)

    run_virtual(main, seed=1)


@pytest.mark.parametrize("empty", [False, True], ids=["older copy", "empty"])
@pytest.mark.parametrize("late", ["a", "b"])
@pytest.mark.parametrize("late_s", [12, 40])
def test_seats_get_one_owner_again_and_their_epochs_continue(empty, late, late_s):
    async def test(fleet):
        backup = MemoryBuckets() if empty else fleet.store.backup()
        await fleet.add("b")
        await asyncio.sleep(30)
        assert set((await fleet.owned(*SEATS)).values()) == {"a", "b"}
        await fleet.send("slow")
        await asyncio.sleep(1)
        before = await fleet.epochs()
        fleet.store.restore(backup)
        fleet.store.notices(*{"a", "b"} - {late})
        await asyncio.sleep(late_s)
        fleet.store.notices(late)
        await asyncio.sleep(130)
        await fleet.send("after")
        await asyncio.sleep(5)
        assert fleet.overlaps == []
        assert sorted(fleet.finished) == [(s, body) for s in SEATS for body in ("after", "slow")]
        assert set((await fleet.owned(*SEATS)).values()) == {"a", "b"}
        after = await fleet.epochs()
        assert [name for name in before if after[name] <= before[name]] == []
        assert not any(one.node.stopping.is_set() for one in fleet.nodes.values())

    play(test)


def test_a_lone_node_cancels_its_turns_at_once_and_waits_for_no_other_node():
    async def test(fleet):
        backup = fleet.store.backup()
        await asyncio.sleep(30)
        await fleet.send("slow")
        await asyncio.sleep(0.5)
        fleet.store.restore(backup)
        fleet.store.notices("a")
        await asyncio.sleep(0.1)
        assert fleet.running == []
        await asyncio.sleep(TTL_S / 4)
        assert sorted(fleet.running) == list(SEATS)

    play(test)


def test_the_nodes_return_to_the_restored_revision():
    async def test(fleet):
        node, backup = fleet["a"].node, fleet.store.backup()
        company = node.reconcile.checked(text(DEV, OPS, QA), "file")
        await node.reconcile.apply(company, await node.reconcile.revisions.active(), "boss")
        assert node.company.seat("qa") is not None
        fleet.store.restore(backup)
        fleet.store.notices("a")
        await asyncio.sleep(1)
        assert node.company.source_text == FIRST

    play(test)


@pytest.mark.certifies(2521)
@pytest.mark.parametrize("is_old", [False, True], ids=["empty", "from before the migration"])
def test_a_node_stops_if_its_broker_is_restored_to_data_that_needs_the_migration(is_old):
    async def test(fleet):
        node = fleet["a"].node
        if is_old:
            await mark_as_old(node.broker.store)
        fleet.store.restore(fleet.store.backup() if is_old else MemoryBuckets())
        fleet.store.notices("a")
        await asyncio.sleep(1)
        assert node.stopping.is_set() == ("start the node again" in node.failure) == is_old
        assert await node.parts.needs_migration() == is_old

    play(test)


def test_an_empty_broker_gets_the_running_company_and_its_inboxes():
    async def test(fleet):
        node = fleet["a"].node
        await node.broker.delete(topics.inbox_of("dev"))
        fleet.store.restore(MemoryBuckets())
        fleet.store.notices("a")
        await asyncio.sleep(1)
        assert (await node.reconcile.revisions.active()).revision.source_text == FIRST
        assert set(await node.reconcile.roster.all()) == set(SEATS)
        await fleet.send("after")
        await asyncio.sleep(2 * TTL_S)
        assert sorted(fleet.finished) == [(seat, "after") for seat in SEATS]

    play(test)
