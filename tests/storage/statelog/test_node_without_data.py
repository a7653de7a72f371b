"""A seat that a change wakes sees that change, on a node without data and on one that lags."""

import asyncio

import pytest

from actors.system import LoopClock, run_virtual
from crewlet.company import NodeIdentity, NodeSettings
from crewlet.node import Node
from tests.features.work.wakes.scene import COMPANY, Scene
from tests.node.operated import Operated

ON_EDGE = COMPANY.replace("{name: Dev}", "{name: Dev, placement: {node: edge}}")


async def look_and_finish(scene, turn):
    key = turn.events[-1].metadata["key"]
    floor = scene.edge.state_logs.floors.of("CREWLET_TRACKER_LOG")
    item = await turn.work.get(key)
    await turn.pages.create("Notes", f"About {key}")
    hits = await turn.pages.search("notes")
    await turn.work.update(key, state="done")
    scene.seen.append((turn.events[-1].trigger_position, str(floor), item["title"], hits["level"]))


async def start(scene, id, roles=()):
    node = Node(
        scene.company,
        turn=scene._turn,
        settings=NodeSettings(node=NodeIdentity(id=id, roles=roles)),
        broker=scene.broker.client(id),
        clock=LoopClock(asyncio.get_running_loop()),
        web=False,
        admin=False,
    )
    return await scene.stack.enter_async_context(node)


@pytest.mark.certifies(245)
@pytest.mark.parametrize("roles", [("seats",), ("seats", "data")], ids=["no_data", "lagging"])
def test_a_woken_seat_sees_its_trigger(roles):
    async def main():
        scene = Scene(ON_EDGE, look_and_finish)
        scene.seen = []
        async with scene.stack:
            scene.nodes.append(Operated(await start(scene, "home")))
            scene.edge = await start(scene, "edge", roles)
            client = scene.edge.broker
            await asyncio.sleep(3)
            assert len(client.logs._followers) == (2 if "data" in roles else 0)
            for follower in client.logs._followers:
                follower.pause()
            position = str((await scene.new(assignee="dev", wait_s=60)).position)
            assert scene.seen == [(position, position, "Fix it", "stale")]
            assert (await scene.item()).state == "done"

    run_virtual(main)
