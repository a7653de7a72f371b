"""A dead node's webhook deliveries are routed when its session ends."""

import asyncio
import json

import pytest

from actors.machines.timing import Timing
from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.events import Trace
from crewlet.node import Node
from tests.end_to_end.harness import comment

COMPANY = """
name: T
integrations: {github: {secret: "${SECRET}"}}
roles: [{name: Dev, handle: dev, contact: {github_login: octo-dev}}]
"""

LEASE = Timing(ttl_s=4, renew_s=1, margin_s=0.5, confirm_s=2)


@pytest.mark.field("D8")
@pytest.mark.parametrize("dies", [True, False])
def test_a_delivery_is_taken_over_only_from_a_node_that_died(*, dies: bool) -> None:
    async def main() -> None:
        broker, turns = MemoryBroker(), []

        async def turn(turn):
            turns.append(turn)

        def node(id: str, *roles: str) -> Node:
            return Node(
                parse_company(COMPANY, env={"SECRET": "only-for-tests"}),
                turn=turn,
                settings=NodeSettings(
                    node=NodeIdentity(id=id, roles=roles),
                    lease=LEASE,
                    stream=StreamSettings(type="nats", url="nats://unused"),
                ),
                broker=broker.client(id),
                clock=LoopClock(asyncio.get_running_loop()),
                web=False,
                admin=False,
            )

        first = node("a", "workers")
        await first.start()
        headers = {"x-github-event": "issue_comment", "x-github-delivery": "d1"}
        body = json.dumps(comment(1, "@octo-dev hello")).encode()
        await first.edge.accept("github", headers, body, Trace.root())
        reader = broker.client("reader")
        await reader.start()
        assert await reader.fetch(await reader.attach(topics.inbound(), 0), 1, 1.0)
        async with node("b"), node("c"):
            await asyncio.sleep(1)
            assert not turns
            first.failed = dies  # a failed node stops without ending its session
            await first.stop()
            await asyncio.sleep(LEASE.ttl_s + 2)
            assert len(turns) == dies
        await reader.stop()

    run_virtual(main)
