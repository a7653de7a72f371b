"""An abandoned attachment sends no more verdicts, not even those that waited for a connection."""

import asyncio
from pathlib import Path

import pytest

from actors.delivery import Done, Requeue, Retry, Verdict
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from tests.broker.real import Real, bodies, eventually, send, serving, shared, until
from tests.broker.servers import Proxy

pytestmark = pytest.mark.real


async def _behind(proxy: Proxy, real: Real) -> JetStreamBroker:
    """A started client that reaches the server through the proxy."""
    address = real.server.address
    client = JetStreamBroker(
        Address((await proxy.start(),), user=address.user, password=address.password)
    )
    await client.start()
    return client


@pytest.mark.certifies(280)
@pytest.mark.parametrize("verdict", [Done(), Retry(0.0)], ids=["done", "retry"])
@pytest.mark.parametrize("abandons", [True, False], ids=["abandoned", "held"])
def test_an_abandon_drops_verdicts_that_wait_for_a_connection(
    tmp_path: Path, verdict: Verdict, abandons: bool
) -> None:
    """Without the abandon, the verdict is sent after the reconnect."""

    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, peer = Proxy(real.server.url), real.client("peer")
            await peer.start()
            client = await _behind(proxy, real)
            await client.ensure(shared())
            attachment = await client.attach(shared(), 1)
            await send(client, shared(), "a")
            (one,) = await client.fetch(attachment, 5, 5.0)
            proxy.hold()
            proxy.cut()
            await until(lambda: not client.connected)
            client.say([(one, verdict)])
            if abandons:
                await client.abandon(attachment)
            proxy.let_go()
            await until(lambda: client.connected)
            await client._connection.barrier(5.0)

            async def applied() -> bool:
                (state,) = await peer.list(shared().topic)
                return (state.waiting, state.in_flight) == (0, int(abandons or verdict != Done()))

            await eventually(applied)
            successor = await peer.attach(shared(), 2)
            back = [] if abandons or verdict == Done() else ["a"]
            assert bodies(await peer.fetch(successor, 5, 10.0 if back else 0.3)) == back
            if abandons:
                assert await peer.reclaim(shared()) == 1
                assert bodies(await peer.fetch(successor, 5, 5.0)) == ["a"]
            await client.stop()
            await peer.stop()
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 40))


@pytest.mark.certifies(280)
def test_an_abandon_drops_an_unconfirmed_requeue(tmp_path: Path) -> None:
    """The connection was lost before the requeue was written, and the reconnect must not send
    it."""

    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, peer = Proxy(real.server.url), real.client("peer")
            await peer.start()
            client = await _behind(proxy, real)
            await client.ensure(shared())
            attachment = await client.attach(shared(), 1)
            await send(client, shared(), "a")
            (one,) = await client.fetch(attachment, 5, 5.0)
            proxy.hold()
            proxy.cut()
            await until(lambda: not client.connected)
            settling = asyncio.create_task(client.settle([(one, Requeue())]))
            await asyncio.sleep(0)
            await client.abandon(attachment)
            settling.cancel()
            await asyncio.wait({settling})
            proxy.let_go()
            await until(lambda: client.connected)
            await client._connection.barrier(5.0)
            successor = await peer.attach(shared(), 2)
            assert await peer.fetch(successor, 5, 0.3) == []
            assert await peer.outstanding(shared()) == {one.position}
            await client.stop()
            await peer.stop()
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 40))
