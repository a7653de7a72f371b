"""When a durable elects a new leader, its pulls are sent again and nothing is requeued.

The test publishes the server's advisory itself, on one server. `test_cluster.py` kills leaders.
"""

import asyncio
from pathlib import Path

import pytest

from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.reconnect import ELECTED
from tests.broker.real import bodies, send, serving, shared, until

pytestmark = pytest.mark.real

ELECTION = f"{ELECTED}.{names.stream_for(shared())}.{names.consumer(shared())}"


@pytest.mark.certifies(9)
def test_an_election_renews_the_pull_and_leaves_a_peers_message_alone(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path, memory=True) as real:
            reader, peer = real.client("reader"), real.client("peer")
            await reader.start()
            await peer.start()
            await reader.ensure(shared())
            await send(reader, shared(), "in flight")
            taken = await peer.fetch(await peer.attach(shared(), 0), 1, 5.0)
            assert bodies(list(taken)) == ["in flight"]

            pull = await reader.attach(shared(), 0)
            fetch = asyncio.create_task(reader.fetch(pull, 5, 20.0))
            await until(lambda: pull._inbox)
            before = pull._inbox
            reader._connection.send(ELECTION, b"{}")
            await until(lambda: pull._inbox != before)
            await send(reader, shared(), "new")
            assert bodies(list(await fetch)) == ["new"]
            await reader.stop()
            await peer.stop()

    asyncio.run(asyncio.wait_for(play(), 30))
