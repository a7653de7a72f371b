"""The check for older nodes at a start, in virtual time."""

import asyncio

import pytest
from structlog.testing import capture_logs

from actors.fleet.lease import Lease
from actors.machines.timing import Timing
from actors.system import LoopClock, run_virtual
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.protocol import refuse_older_nodes
from crewlet.broker.coordination.store import LEASES
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.coordination import BUCKETS
from crewlet.errors import NodeRefused
from crewlet.node import Node
from tests.node.operated import COMPANY

pytestmark = pytest.mark.certifies(283)

TIMING = Timing()


async def done(turn):
    return "done"


def make_node(broker, node_id, protocol, company=COMPANY, **options):
    node = Node(
        parse_company(company),
        turn=done,
        settings=NodeSettings(node=NodeIdentity(id=node_id)),
        broker=broker.client(node_id),
        clock=LoopClock(asyncio.get_running_loop()),
        web=False,
        admin=False,
        **options,
    )
    node.protocol = protocol
    return node


async def store_with_dead_node(broker):
    """A store with the row of a killed node that states no protocol."""
    client = broker.client("test")
    await client.start()
    row = Lease(resource="node:dead", owner="dead:1", node="dead", epoch=1, session=1)
    await BucketLeases(client.store).write(row)
    return client.store


def test_a_start_beside_a_live_older_node_is_refused_and_stores_nothing():
    async def keys(store):
        return [(each.name, entry.key) for each in BUCKETS for entry in await store.list(each)]

    async def main():
        broker = MemoryBroker()
        async with make_node(broker, "old", 1) as old:
            await asyncio.sleep(30)
            store = await store_with_dead_node(broker)
            before = await keys(store), await store.get(LEASES, "node.dead")
            bigger = COMPANY + "  - {name: Qa, handle: qa}\n"
            with pytest.raises(NodeRefused) as refused:
                await make_node(broker, "new", 2, bigger, apply=True).start()
            assert (await keys(store), await store.get(LEASES, "node.dead")) == before
            assert old.company.seat("qa") is None
        assert str(refused.value) == (
            "this node's protocol 2 cannot share a fleet with the running node old (protocol 1); "
            "stop the older node: on its host, send SIGTERM to the process whose id is in "
            "`node.lock` of its data folder, then start this node again"
        )

    run_virtual(main)


def test_a_dead_older_node_delays_the_start_by_one_ttl():
    async def main():
        broker, loop = MemoryBroker(), asyncio.get_running_loop()
        await store_with_dead_node(broker)
        began = loop.time()
        async with make_node(broker, "new", 2) as node:
            assert TIMING.ttl_s <= loop.time() - began < TIMING.ttl_s + 1
            assert node.fleet.owner_of("dev") == "new"

    with capture_logs() as logs:
        run_virtual(main)
    waits = [line for line in logs if line["event"] == "waiting_for_older_lease"]
    assert [line["at_most_s"] for line in waits] == [20, 15, 10, 5]
    assert waits[0]["nodes"] == {"dead": 1}


def test_a_renewal_just_before_the_release_refuses_the_start():
    async def main():
        store = await store_with_dead_node(MemoryBroker())

        class RenewedFirst:
            list = store.list

            async def update(self, bucket, key, value, revision):
                await store.put(bucket, key, (await store.get(bucket, key)).value)
                return await store.update(bucket, key, value, revision)

        with pytest.raises(NodeRefused, match=r"dead \(protocol 1\)"):
            await refuse_older_nodes(RenewedFirst(), 2)

    run_virtual(main)
