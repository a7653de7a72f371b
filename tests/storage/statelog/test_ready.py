"""`/ready` on a node with state logs."""

import asyncio

import httpx2
import pytest

from crewlet.company.node_file import RetentionSettings
from crewlet.node import node as node_module
from tests.storage.statelog.served import LOG, on_fleet


@pytest.fixture
def start(monkeypatch):
    """Start a node whose web application is called without a socket, as virtual time needs."""
    apps = []

    async def keep(port, app):
        apps.append(app)

    monkeypatch.setattr(node_module.WebhookPort, "open", keep)

    async def started(fleet, **options):
        served = await fleet.start(web=True, **options)
        http = httpx2.AsyncClient(transport=httpx2.ASGITransport(apps[-1]), base_url="http://n")

        async def ready():
            reply = await http.get("/ready")
            return reply.status_code, reply.json().get("error")

        return served, ready

    return started


def test_a_copy_that_refuses_makes_the_node_unready_until_it_is_sound(start):
    async def test(fleet):
        node, ready = await start(fleet)
        older = fleet.logs.copy(LOG)
        await node.file_item()
        right = fleet.logs.copy(LOG)
        assert await ready() == (200, None)
        fleet.logs.restore(older)
        await asyncio.sleep(20)
        assert await ready() == (503, "wrong_stream")
        fleet.logs.restore(right)
        await asyncio.sleep(20)
        assert await ready() == (200, None)

    on_fleet(test)


def test_a_sound_copy_never_makes_the_node_unready(start):
    async def test(fleet):
        node, ready = await start(
            fleet, retention=RetentionSettings(min_age_days=0, wait_for_backup=False)
        )

        async def stays_ready(seconds):
            for _ in range(seconds):
                assert await ready() == (200, None)
                await asyncio.sleep(1)

        await stays_ready(1)
        for _ in range(3):
            await node.file_item()
            await node.read(read_level="linearizable")
        await stays_ready(150)  # heartbeats, and trims of records and barriers
        assert fleet.logs.get(LOG).state.first > 1
        fleet.logs.interrupt()
        await stays_ready(5)
        fleet.logs.quorum = False
        await stays_ready(40)
        fleet.logs.quorum = True
        await node.node.broker.logs.set_capacity(LOG, fleet.logs.get(LOG).bytes)
        await stays_ready(20)

    on_fleet(test)
