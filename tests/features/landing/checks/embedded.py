"""A shop whose node runs in a thread of the test, where mutants and patches reach it."""

import asyncio
import contextlib
import threading

import pytest

from actors.system import SystemClock
from crewlet import Node
from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.broker.memory import MemoryBroker
from crewlet.framework.feature import Parts
from tests.features.landing.checks import shop


class EmbeddedShop(shop.Shop):
    def start(self):
        self.log.touch()
        ready = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._serve(ready)), daemon=True)
        self._thread.start()
        assert ready.wait(shop.WITHIN_S)

    async def _serve(self, ready):
        self._loop = asyncio.get_running_loop()
        self._stopped = asyncio.Event()
        broker = MemoryBroker(now=SystemClock().now).client("n1")
        node = Node(self.folder / "company.yaml", broker=broker, data=self.data, web=False)
        node.features.append(self._take_host)
        self.node = node
        async with node:
            ready.set()
            await self._stopped.wait()

    async def _take_host(self, host):
        self.host = host
        return Parts()

    def on_node(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(shop.WITHIN_S)

    def stop(self):
        self._loop.call_soon_threadsafe(self._stopped.set)
        self._thread.join(shop.WITHIN_S)


@contextlib.contextmanager
def embedded(seats, **top):
    """On a machine without a sandbox, the seats do without one."""
    if why_unavailable():
        seats = {name: {"sandbox": "off", **keys} for name, keys in seats.items()}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(shop, "Shop", EmbeddedShop)
        with shop.running(seats, **top) as one:
            yield one


in_a_process = pytest.mark.parametrize("start", [shop.running], ids=["process"])
"""For a test that kills or restarts the node. It replaces the fixture `start`."""


@pytest.fixture
def start():
    return embedded
