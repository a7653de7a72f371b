"""A connection that has died while the machine slept is not waited for."""

import asyncio
import time
from contextlib import asynccontextmanager

import httpx2
import pytest

from crewlet.agents.gateway.exchange import Refusal
from crewlet.agents.gateway.upstream import Upstream
from crewlet.agents.models.connections import Connections

pytestmark = [pytest.mark.real, pytest.mark.quick]


class Server:
    """Answers only on the connections that were opened since the last sleep."""

    def __init__(self, monkeypatch):
        self._monkeypatch = monkeypatch
        self.sleeps = 0
        self.connections = 0
        self.ignored = asyncio.Event()

    def sleep(self):
        self.sleeps += 1
        now = time.time
        self._monkeypatch.setattr(time, "time", lambda: now() + 9 * 3600)

    async def serve(self, reader, writer):
        self.connections += 1
        sleeps = self.sleeps
        try:
            while head := await reader.readuntil(b"\r\n\r\n"):
                if sleeps == self.sleeps and b"/slow" not in head:
                    writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok")
                else:
                    self.ignored.set()
        except asyncio.IncompleteReadError:
            writer.close()


@asynccontextmanager
async def of_a_model():
    async with Connections().client() as client:

        async def get(url):
            return (await client.get(url)).content

        yield get


@asynccontextmanager
async def of_a_program():
    upstream = Upstream()

    async def get(url):
        async with upstream.request("GET", url, {}, None) as response:
            return await response.aread()

    yield get
    await upstream.aclose()


@pytest.mark.parametrize("connections", [of_a_model, of_a_program])
def test_idle_and_waiting_connections_are_closed_after_a_sleep(connections, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr("crewlet.agents.waking_pool.SLEEP_CHECK_S", 0.01)

    async def main():
        server = Server(monkeypatch)
        listening = await asyncio.start_server(server.serve, "127.0.0.1", 0)
        url = f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}"
        async with listening, connections() as get, asyncio.timeout(20):
            assert await get(url) == await get(url) == b"ok" and server.connections == 1
            server.sleep()
            assert await get(url) == b"ok"

            waiting = asyncio.ensure_future(get(f"{url}/slow"))
            await server.ignored.wait()
            server.sleep()
            with pytest.raises((httpx2.TransportError, Refusal)):
                await waiting
            assert await get(url) == b"ok"

    asyncio.run(main())
