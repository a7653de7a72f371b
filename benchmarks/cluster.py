"""NATS servers for a benchmark: one, or three that form a cluster."""

import asyncio
import secrets
import socket
import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import psutil

from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import ClusterSettings, Sync, membership

FORMED_S: Final = 60.0
NAMES: Final = ("server-1", "server-2", "server-3")


class Servers:
    """Running servers, each of which stores every message. `urls` contain credentials."""

    def __init__(self, servers: Sequence[EmbeddedServer]) -> None:
        self._servers = servers
        self.urls = [_url_of(server) for server in servers]
        self.replicas = len(servers)

    @property
    def url(self) -> str:
        """All servers, in the form of `stream.url`."""
        return ",".join(self.urls)

    @property
    def processes(self) -> list[psutil.Process]:
        return [psutil.Process(server.pid) for server in self._servers]

    @asynccontextmanager
    async def broker(self) -> AsyncIterator[JetStreamBroker]:
        """A started client. Its start waits for the cluster and creates the streams."""
        address = Address(tuple(self.urls), name="benchmark")
        broker = JetStreamBroker(address, replicas=self.replicas, patience_s=FORMED_S)
        await broker.start()
        try:
            yield broker
        finally:
            await broker.stop()

    async def kill(self, name: str) -> None:
        """Kill a member of the cluster with SIGKILL. It is not restarted."""
        server = self._servers[NAMES.index(name)]
        psutil.Process(server.pid).kill()
        await server.stop()


@asynccontextmanager
async def open_servers(number: int, sync: Sync) -> AsyncIterator[Servers]:
    """Start 1 or 3 servers on temporary folders."""
    with tempfile.TemporaryDirectory() as folder:
        made = (
            _cluster(Path(folder), sync)
            if number > 1
            else [EmbeddedServer(Path(folder) / "server", sync=sync)]
        )
        try:
            await asyncio.gather(*(server.start() for server in made))
            yield Servers(made)
        finally:
            await asyncio.gather(*(server.stop() for server in made))


def _url_of(server: EmbeddedServer) -> str:
    address = server.address
    return address.servers[0].replace("//", f"//{address.user}:{address.password}@")


def _cluster(folder: Path, sync: Sync) -> list[EmbeddedServer]:
    ports, secret = _free_ports(6), secrets.token_hex(16)
    peers = tuple(f"127.0.0.1:{port}" for port in ports[:3])
    made = []
    for at, name in enumerate(NAMES):
        settings = ClusterSettings(
            name="benchmark",
            port=ports[at],
            client_port=ports[3 + at],
            peers=peers,
            secret=secret,
        )
        made.append(EmbeddedServer(folder / name, sync=sync, member=membership(settings, name)))
    return made


def _free_ports(number: int) -> list[int]:
    """Ports that were free a moment ago. Members need each other's ports before they start."""
    sockets = [socket.socket() for _ in range(number)]
    try:
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [int(one.getsockname()[1]) for one in sockets]
    finally:
        for one in sockets:
            one.close()
