"""Takes a fleet under load from a release to today's code."""

import asyncio
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.chaos.processes import NodeProcess, until
from tests.released.checkout import checkout, environment

ON_RELEASE_S = 10.0
FAILPOINT = "upgrade_after_step:1=kill"

MAKE_STREAMS = """
import asyncio, sys
# The module that defines Address differs between releases, but each one's client imports it.
from crewlet.broker.jetstream.client import Address, JetStreamBroker

async def main(*urls):
    broker = JetStreamBroker(Address(urls, name="release"), replicas=len(urls), patience_s=60)
    await broker.start()
    await broker.stop()

asyncio.run(main(*sys.argv[1:]))
"""


async def begin_on(
    commit: str, folder: Path, nodes: Sequence[NodeProcess], urls: Sequence[str]
) -> None:
    """Let the nodes run the release. It makes the streams, since it refuses those of today."""
    env = environment(checkout(folder, commit))
    for node in nodes:
        node.environment = env
    child = await asyncio.create_subprocess_exec(sys.executable, "-c", MAKE_STREAMS, *urls, env=env)
    assert await child.wait() == 0


async def upgrade(nodes: Sequence[NodeProcess]) -> None:
    """After some work, one node drains and the others are killed. Then all start together, and
    each one that takes the migration is killed once, after its first step."""
    await asyncio.sleep(ON_RELEASE_S)
    assert await nodes[0].stop(30) == 0, nodes[0].words()
    await asyncio.gather(*(node.kill() for node in nodes[1:]))
    for node in nodes:
        node.environment = {}
        node.start(FAILPOINT)
    killed = []

    async def is_up(node: NodeProcess) -> bool:
        if not node.running:
            life = node.lives[-1]
            assert life.failpoint and life.code == -signal.SIGKILL, node.words()
            killed.append(node.start())
        return await node.call("status", patience_s=2.0) is not None

    await asyncio.gather(*(until(lambda one=one: is_up(one), 180, one.name) for one in nodes))
    assert killed, "no node has migrated"
    for node in nodes:
        node.lives[-1].failpoint = ""
