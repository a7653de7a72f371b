"""A member that accepts leaves, and its leaves, all on the loopback interface."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

from msgspec.structs import replace

from crewlet.broker.factory import LeafBroker, open_broker
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import (
    ClusterSettings,
    LeafSettings,
    StreamSettings,
    TlsSettings,
    membership,
)
from tests.broker.cluster import FORMS_S, SECRET, free_ports
from tests.broker.real import until

LEAF_SECRET = "a-secret-that-only-leaves-have"


class Hub:
    """A cluster of one member, which keeps its ports across a restart."""

    def __init__(
        self, folder: Path, *, leaves: bool = True, tls: TlsSettings | None = None
    ) -> None:
        self.folder = folder
        self.port, self.leaf_port = free_ports(2)
        self.tls = tls
        self.server = self.made(leaves=leaves)

    def made(self, *, leaves: bool) -> EmbeddedServer:
        """The member's server, with or without a port for leaves."""
        settings = ClusterSettings(
            name="test",
            port=self.port,
            peers=(f"127.0.0.1:{self.port}",),
            secret=SECRET,
            leaf_port=self.leaf_port if leaves else 0,
            leaf_secret=LEAF_SECRET,
            tls=self.tls,
        )
        member = membership(settings, "node-1")
        return EmbeddedServer(self.folder / "node-1", sync="interval", member=member)

    def client(self, name: str = "node-1") -> JetStreamBroker:
        """A client of the member's server."""
        address = self.server.address
        return JetStreamBroker(
            replace(address, name=name),
            patience_s=FORMS_S,
        )

    async def leaf(
        self, name: str, *, port: int = 0, secret: str = LEAF_SECRET, ca: str = ""
    ) -> LeafBroker:
        """A started leaf of the member, or of a proxy on `port`."""
        leaf = LeafSettings(urls=(f"127.0.0.1:{port or self.leaf_port}",), secret=secret, ca=ca)
        broker = await open_broker(
            StreamSettings(leaf=leaf), node_id=name, data_dir=self.folder / name
        )
        assert isinstance(broker, LeafBroker)
        return broker

    async def kill(self, server: EmbeddedServer) -> None:
        """Kill the server and wait until its supervisor has started a new one."""
        pid = server.pid
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        await until(lambda: server.pid not in (None, pid) and server.ready, 30.0)


@contextlib.asynccontextmanager
async def hub_with(folder: Path, *names: str) -> AsyncIterator[tuple[Hub, list[JetStreamBroker]]]:
    """Start a member and one leaf for each name. Yields their clients in that order."""
    hub = Hub(folder)
    await hub.server.start()
    clients: list[JetStreamBroker] = []
    try:
        clients.append(hub.client())
        await clients[0].start()
        for name in names:
            clients.append(await hub.leaf(name))
        yield hub, clients
    finally:
        await asyncio.gather(*(client.stop() for client in reversed(clients)))
        await hub.server.stop()
