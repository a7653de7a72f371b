"""A caller that waits on the seat's connected owner reads nothing, and misses no end."""

import asyncio

import pytest

from crewlet import topics
from crewlet.events import types
from crewlet.node.tasks.answers import REREAD_S, Answers
from tests.node.operated import on_nodes

SETTLED_S = 2 * REREAD_S + 5

pytestmark = [pytest.mark.certifies(2902), pytest.mark.parametrize("id", [None, "7"])]


@pytest.fixture
def reads(monkeypatch):
    reads = []
    catch_up = Answers._catch_up

    async def counted(self, waiter, *args, **options):
        reads.append(waiter.event_id)
        await catch_up(self, waiter, *args, **options)

    monkeypatch.setattr(Answers, "_catch_up", counted)
    return reads


async def waiting(one, id, reads):
    """A call that has waited for a paused seat for some time."""
    await one.ask("seat.pause", handle="dev")
    call = asyncio.create_task(one.node.request("dev", "a", id=id))
    await asyncio.sleep(SETTLED_S)
    reads.clear()
    return call


def test_only_a_caller_on_another_node_than_the_owner_goes_on_reading(id, reads):
    async def test(*nodes):
        for each in nodes:
            call = await waiting(each, id and each.node.node_id, reads)
            await asyncio.sleep(10 * REREAD_S)
            is_owner = each.node.fleet.owner_of("dev") == each.node.node_id
            assert len(reads) == (0 if is_owner else 10)
            await each.ask("seat.resume", handle="dev")
            assert await call == "done"

    on_nodes(test, "n1", "n2")


def test_an_end_that_was_missed_during_a_short_outage_is_read(id, reads, monkeypatch):
    async def test(one):
        call = await waiting(one, id, reads)
        server = one.node.broker._broker
        tell = server.broadcast.tell
        lost = topics.event(types.AGENT_TURN_COMPLETED)
        monkeypatch.setattr(
            server.broadcast, "tell", lambda topic, body: topic == lost or tell(topic, body)
        )
        await one.ask("seat.resume", handle="dev")
        await asyncio.sleep(1)
        server.down = True
        server.down = False
        assert await asyncio.wait_for(call, REREAD_S + 1) == "done"

    on_nodes(test)


def test_a_caller_reads_again_when_its_node_has_given_up_the_seat(id, reads):
    async def test(*nodes):
        owner, other = sorted(nodes, key=lambda one: one.node.fleet.own_epoch("dev") is None)
        call = await waiting(owner, id, reads)
        await owner.ask("seat.move", handle="dev", node=other.node.node_id)
        await asyncio.sleep(4 * REREAD_S)
        assert len(reads) >= 3
        await owner.ask("seat.resume", handle="dev")
        assert await call == "done"

    on_nodes(test, "n1", "n2")
