"""A cluster of three embedded servers on the loopback interface."""

import asyncio
import functools
import os
import signal
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from actors.delivery import Mailbox
from actors.ports import Unavailable
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import ClusterSettings, Sync, TlsSettings, membership
from tests.broker.ports import free_ports
from tests.broker.real import eventually, send, started, until

SECRET = "a-secret-that-all-members-share"
FORMS_S = 60.0


class Cluster:
    """The members `node-1` to `node-3`, with folders below `folder`. `signed` returns a member's
    TLS settings, and `leaf_secret` makes the members accept leaves."""

    def __init__(
        self,
        folder: Path,
        signed: Callable[[str], TlsSettings] | None = None,
        leaf_secret: str = "",
        sync: Sync = "interval",
    ) -> None:
        ports = free_ports(9)
        self.folder = folder
        self.peers = tuple(f"127.0.0.1:{port}" for port in ports[:3])
        self.client_ports = ports[3:6]
        self.leaf_ports = ports[6:]
        self.leaf_secret = leaf_secret
        self.signed = signed
        self.sync = sync
        self._killed: set[int] = set()
        self.servers = [self.server(f"node-{at + 1}", at) for at in range(3)]

    def server(self, name: str, at: int) -> EmbeddedServer:
        port = int(self.peers[at].rpartition(":")[2])
        leaf_port = self.leaf_ports[at] if self.leaf_secret else 0
        return self.other(name, port, SECRET, self.client_ports[at], leaf_port)

    def other(
        self, name: str, port: int, secret: str, client_port: int = 0, leaf_port: int = 0
    ) -> EmbeddedServer:
        """A server that has the members as its peers."""
        settings = ClusterSettings(
            name="test",
            port=port,
            client_port=client_port,
            peers=self.peers,
            secret=secret,
            leaf_port=leaf_port,
            leaf_secret=self.leaf_secret,
            tls=self.signed(name) if self.signed is not None else None,
        )
        member = membership(settings, name)
        return EmbeddedServer(self.folder / name, sync=self.sync, member=member)

    async def start(self) -> None:
        await asyncio.gather(*(server.start() for server in self.servers))

    async def stop(self) -> None:
        await asyncio.gather(*(server.stop() for server in self.servers))

    def client(self, at: int) -> JetStreamBroker:
        """A client of the server at this index."""
        return client_of(self.servers[at], f"node-{at + 1}")

    async def leader_of(self, client: JetStreamBroker, stream: str) -> int:
        return leader_in(await client._api.call(f"STREAM.INFO.{stream}"))

    def kill(self, at: int) -> None:
        """Kill the server with SIGKILL. Its supervisor starts a new one."""
        pid = self.servers[at].pid
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        self._killed.add(pid)

    async def recovered(self) -> None:
        """Wait until killed servers are back and every stream has a leader and current replicas."""
        if not self._killed:
            return
        await until(
            lambda: all(one.ready and one.pid not in self._killed for one in self.servers), FORMS_S
        )
        async with started(self.client(0)) as client:

            async def current() -> bool:
                listed = await answered(lambda: client._api.call("STREAM.LIST"))
                groups = [stream.get("cluster", {}) for stream in listed["streams"]]
                return not listed.get("missing") and all(
                    group.get("leader") and all(one["current"] for one in group.get("replicas", ()))
                    for group in groups
                )

            await eventually(current, FORMS_S)
        self._killed.clear()


def leader_in(info: dict) -> int:
    """The index of the server that leads the stream or consumer."""
    return int(info["cluster"]["leader"].removeprefix("node-")) - 1


def client_of(
    server: EmbeddedServer, name: str, *, patience_s: float = FORMS_S, staged: Path | None = None
) -> JetStreamBroker:
    address = server.address
    return JetStreamBroker(
        Address(address.servers, name=name, user=address.user, password=address.password),
        replicas=3,
        patience_s=patience_s,
        staged=staged,
    )


async def stop_all(clients: Sequence[JetStreamBroker]) -> None:
    await asyncio.gather(*(client.stop() for client in clients))


async def answered[T](ask: Callable[[], Awaitable[T]], within_s: float = 40.0) -> T:
    """Repeat a call while it raises Unavailable, as it may during an election."""
    async with asyncio.timeout(within_s):
        while True:
            try:
                return await ask()
            except Unavailable:
                await asyncio.sleep(0.05)


async def publish_all(client: JetStreamBroker, mailbox: Mailbox, bodies: Sequence[str]) -> None:
    """Publish in order, and repeat each message under its id until the broker has it."""
    for body in bodies:
        await answered(functools.partial(send, client, mailbox, body))
