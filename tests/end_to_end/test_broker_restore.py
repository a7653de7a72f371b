"""Nodes that keep running while their NATS servers are restored from a copy, or replaced."""

import asyncio

import pytest

from actors.machines.timing import scaled
from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker import JetStreamBroker
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.company import NodeSettings, parse_company
from crewlet.company.node_file import NodeIdentity
from crewlet.errors import CrewletError
from crewlet.node import Node
from tests.chaos.processes import until
from tests.chaos.servers import make_servers
from tests.chaos.snapshots import copy_stores, replace_stores

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

SEATS = ("s0", "s1", "s2", "s3")
COMPANY = "name: X\nroles:\n" + "".join(f"  - {{name: {seat}}}\n" for seat in SEATS)
WAIT_S = 60


class Fleet:
    """Nodes in this process. `overlaps` lists the seats that ran two turns at one time."""

    def __init__(self, servers):
        self.servers = servers
        self.nodes = []
        self.running = {}
        self.worked = []
        self.overlaps = []

    async def join(self, name):
        async def turn(given):
            seat, text = given.seat.handle, given.events[0].body
            if seat in self.running:
                self.overlaps.append((seat, self.running[seat], name))
            self.running[seat] = name
            try:
                if text == "endless":
                    await asyncio.Event().wait()
                self.worked.extend((seat, event.body) for event in given.events)
            finally:
                self.running.pop(seat, None)

        address = Address(tuple(server.url for server in self.servers), name=name)
        node = Node(
            parse_company(COMPANY),
            turn=turn,
            broker=JetStreamBroker(address, replicas=len(self.servers), patience_s=WAIT_S),
            settings=NodeSettings(node=NodeIdentity(id=name), lease=scaled(8.0)),
            web=False,
            admin=False,
        )
        await node.start()
        self.nodes.append(node)
        return node

    async def shared_evenly(self):
        """Whether the broker's rows give two seats to each node's current session."""
        try:
            rows = await BucketLeases(self.nodes[0].broker.store).list()
        except BrokerError:
            return False
        held = [row for row in rows if not row.released]
        sessions = {(row.node, row.epoch) for row in held if row.resource.startswith("node:")}
        seats = [row for row in held if row.resource.startswith("seat:")]
        owners = [row.node for row in seats if (row.node, row.session) in sessions]
        return sorted(owners) == ["a", "a", "b", "b"]

    async def work(self, text):
        for seat in SEATS:
            await until(lambda seat=seat: self._sent(seat, text), WAIT_S, f"{seat} takes mail")
        wanted = {(seat, text) for seat in SEATS}
        await until(lambda: wanted <= set(self.worked), WAIT_S, f"all seats work {text!r}")

    async def _sent(self, seat, text):
        try:
            return await self.nodes[0].send(seat, text)
        except BrokerError, CrewletError:
            return None


@pytest.mark.parametrize("count", [1, 3], ids=["one server", "cluster"])
@pytest.mark.parametrize("empty", [False, True], ids=["older copy", "empty"])
def test_running_nodes_go_on_after_the_broker_went_back(tmp_path, count, empty):
    async def main():
        servers = make_servers(tmp_path, count, None)
        fleet = Fleet(servers)
        try:
            await asyncio.gather(*(server.start() for server in servers))
            a = await fleet.join("a")
            await fleet.work("before")
            await copy_stores(servers)  # it gives all seats to a, and has no session of b
            await fleet.join("b")
            await until(fleet.shared_evenly, WAIT_S, "b has its share")
            for number in range(5):
                await fleet.work(f"lost {number}")
            await a.pauses.pause("s0", "boss")
            for seat in SEATS[1:]:
                await a.send(seat, "endless")
            await until(lambda: len(fleet.running) == 3, WAIT_S, "three turns run")

            await replace_stores(servers, empty=empty)

            await fleet.work("after")
            await until(fleet.shared_evenly, WAIT_S, "the nodes share the seats again")
            await fleet.work("later")
            assert fleet.overlaps == []
            assert (await a.reconcile.revisions.active()).revision.source_text == COMPANY
            await a.broker.publish(topics.INBOUND, b"not an event", message_id="junk")
            [router] = await a.broker.list(topics.INBOUND)
            await until(lambda: _is_empty(a, router.mailbox), WAIT_S, "the router reads")
        finally:
            await asyncio.gather(*(node.drain(0.1) for node in fleet.nodes))
            await asyncio.gather(*(node.stop() for node in fleet.nodes))
            await asyncio.gather(*(server.kill() for server in servers))

    asyncio.run(main())


async def _is_empty(node, mailbox):
    [state] = await node.broker.list(mailbox.topic)
    return not state.waiting and not state.in_flight
