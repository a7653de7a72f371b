"""A fleet on a broker that keeps a consumer for every mailbox."""

import asyncio

import pytest

from actors.consumer.gateway import SWEEP_S, SWEEP_SPREAD
from actors.delivery import Ack
from actors.machines.retry_policy import PROCESS_DIED
from actors.runtime import NodeSpec, SeatRuntime
from actors.system import run_virtual
from crewlet import topics
from tests.actors.fleet.fleet_bench import TIMING, Fleet


class UnleasedBroker:
    """The in-memory broker with a consumer for every mailbox: what a dead node held stays hidden
    until it is reclaimed."""

    def __init__(self, client):
        self._client = client

    def __getattr__(self, name):
        return getattr(self._client, name)

    async def attach(self, mailbox, epoch):
        return await self._client.attach(mailbox, 0)


async def unleased_fleet(run=None):
    fleet = Fleet(1, run)
    client = fleet.broker.client
    fleet.broker.client = lambda node: UnleasedBroker(client(node))
    await fleet.ready()
    return fleet


@pytest.mark.certifies(291)
def test_a_takeover_reclaims_the_messages_in_flight_in_order_and_with_their_counts():
    attempts = []

    async def run(node, partition):
        attempts.append((node, partition.key, partition.attempt))
        await asyncio.sleep(3600 if node == "a" else 1)
        return Ack()

    async def main():
        fleet = await unleased_fleet(run)
        await fleet.join("a")
        await fleet.join("b")
        await fleet.send("s0", "first")
        await fleet.send("s0", "second")
        await asyncio.sleep(5)
        await fleet.crash("a")
        await asyncio.sleep(TIMING.ttl_s + 10)
        assert attempts == [("a", "first", 1), ("b", "first", 2), ("b", "second", 1)]
        assert fleet.completed == {"first": "b", "second": "b"}
        await fleet.stop()

    run_virtual(main)


@pytest.mark.certifies(291)
def test_attaching_again_under_the_same_lease_does_not_reclaim_a_running_turn():
    async def run(node, partition):
        await asyncio.sleep(60)
        return Ack()

    async def main():
        fleet = await unleased_fleet(run)
        runtime = await fleet.join("a")
        await fleet.send("s0", "running")
        await asyncio.sleep(5)
        await runtime.detach("s0", "inbox")
        await runtime.attach("s0", "inbox", fleet._seat("a", "s0").inbox)
        inbox = await fleet.setup.attach(topics.inbox_of("s0"), 0)
        assert await fleet.setup.fetch(inbox, 1, 0.0) == []
        await fleet.stop()

    run_virtual(main)


@pytest.mark.certifies(291)
def test_a_message_that_the_broker_gave_up_on_is_swept_into_the_dead_letters():
    async def main():
        fleet = await unleased_fleet()
        await fleet.send("s0", "stranded")
        inbox = await fleet.setup.attach(topics.inbox_of("s0"), 0)
        while await fleet.setup.fetch(inbox, 1, 0.0):
            await fleet.setup.reclaim(inbox.mailbox)
        await fleet.setup.release(inbox)
        await fleet.join("a")
        await asyncio.sleep(SWEEP_S + SWEEP_SPREAD + 1)
        (letter,) = await fleet.setup.dead_letters(10)
        assert (letter.body, letter.reason, fleet.turns) == (b"stranded", PROCESS_DIED, [])
        await fleet.stop()

    run_virtual(main)


def test_a_broker_that_leases_is_not_asked_to_reclaim_or_sweep(monkeypatch):
    asked = []

    async def record(client, mailbox):
        asked.append(mailbox)

    async def main():
        fleet = Fleet(1)
        await fleet.ready()
        for verb in ("reclaim", "outstanding", "sweep"):
            monkeypatch.setattr(type(fleet.setup), verb, record)
        await fleet.join("a")
        await fleet.join("b")
        await fleet.crash("a")
        await asyncio.sleep(TIMING.ttl_s + 120)
        assert (fleet.held(), asked) == ({"b": ["s0"]}, [])
        await fleet.stop()

    run_virtual(main)


def test_a_takeover_reclaims_a_seats_mailbox_that_the_broker_does_not_lease(monkeypatch):
    """A program may give its seats mailboxes on topics of its own, which keep a consumer."""
    monkeypatch.setattr("crewlet.broker.memory.client.is_seat_mailbox", lambda mailbox: False)
    attempts = []

    async def run(node, partition):
        attempts.append((node, partition.attempt))
        await asyncio.sleep(3600 if node == "a" else 1)
        return Ack()

    async def main():
        fleet = Fleet(1, run)
        await fleet.ready()
        await fleet.join("a")
        await fleet.join("b")
        await fleet.send("s0", "first")
        await asyncio.sleep(5)
        await fleet.crash("a")
        await asyncio.sleep(TIMING.ttl_s + 10)
        assert attempts == [("a", 1), ("b", 2)]
        await fleet.stop()

    run_virtual(main)


@pytest.mark.certifies(291)
def test_a_broker_without_begin_is_refused_with_the_remedy():
    with pytest.raises(TypeError, match=r"object lacks `async def begin.*forward it"):
        SeatRuntime(NodeSpec(object()))
