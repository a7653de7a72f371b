"""Servers with an operator's configuration, and a proxy between a server and its clients."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.ports import Unavailable
from crewlet.broker.jetstream.client import PROBE_S, JetStreamBroker
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server import files as server_files
from tests.broker.real import started, until

JETSTREAM = 'max_payload: 8650752\njetstream { store_dir: "store" }'
"""The least configuration that docs/reference/broker.md asks of a server."""


@contextlib.asynccontextmanager
async def plain_server(folder: Path, config: str) -> AsyncIterator[Address]:
    """A nats-server with this configuration, on a free port, without credentials."""
    (folder / server_files.RUN).mkdir(exist_ok=True)
    path = folder / "plain.conf"
    path.write_text(f'listen: "127.0.0.1:-1"\nports_file_dir: "{server_files.RUN}"\n{config}\n')
    child = await asyncio.create_subprocess_exec(
        server_files.find_program(),
        *("-c", path),
        cwd=folder,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.DEVNULL,
    )
    try:
        await until(lambda: server_files.read_port(folder, child.pid))
        yield Address((f"nats://127.0.0.1:{server_files.read_port(folder, child.pid)}",))
    finally:
        child.kill()
        await child.wait()


def time_out_late_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the repeats of a client's JetStream probe time out after 0.1 s.

    On a slow link this happens to the last repeat, which has only milliseconds left.
    """
    request = NatsConnection.request

    async def slow(self, subject, body=b"", *, wait_s, headers=None):
        if subject == "$JS.API.INFO" and wait_s < PROBE_S - 0.1:
            raise Unavailable("the broker did not answer")
        return await request(self, subject, body, wait_s=wait_s, headers=headers)

    monkeypatch.setattr(NatsConnection, "request", slow)


class Proxy:
    """A loopback proxy that a test can hold, cut, delay or limit to `bytes_per_s` each way."""

    def __init__(self, target: str, bytes_per_s: float = 0.0, delay_s: float = 0.0) -> None:
        self.target = target
        self._bytes_per_s, self._delay_s = bytes_per_s, delay_s
        self._server: asyncio.Server | None = None
        self._writers: list[asyncio.StreamWriter] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._open = asyncio.Event()
        self._open.set()
        self.connections = 0
        self.passed = 0
        self.passed_before = 0
        """What had passed when the latest connection began."""

    async def start(self) -> str:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        return f"nats://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"

    def cut(self) -> None:
        """Abort every connection."""
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    def say(self, data: bytes) -> None:
        """Insert bytes into the stream to every client."""
        for writer in self._writers[::2]:
            writer.write(data)

    def hold(self) -> None:
        """Stop forwarding and keep the connections open."""
        self._open.clear()

    def let_go(self) -> None:
        self._open.set()

    async def stop(self) -> None:
        assert self._server is not None
        self._server.close()
        self.let_go()
        self.cut()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        self.passed_before = self.passed
        try:
            port = int(self.target.rpartition(":")[2])
            there, back = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            writer.transport.abort()
            return
        self._writers += [writer, back]
        for source, sink in ((reader, back), (there, writer)):
            task = asyncio.create_task(self._copy(source, sink))
            self._tasks.add(task)

    async def _copy(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        loop, free_at = asyncio.get_running_loop(), 0.0
        with contextlib.suppress(OSError):
            while data := await source.read(65536):
                if self._delay_s:
                    await asyncio.sleep(self._delay_s)
                await self._open.wait()
                sink.write(data)
                self.passed += len(data)
                await sink.drain()
                if self._bytes_per_s:
                    free_at = max(free_at, loop.time() - 0.05) + len(data) / self._bytes_per_s
                    await asyncio.sleep(free_at - loop.time())
        sink.transport.abort()


@contextlib.asynccontextmanager
async def proxied(
    address: Address, bytes_per_s: float = 0.0
) -> AsyncIterator[tuple[Proxy, JetStreamBroker]]:
    """A started client that reaches the server through a proxy."""
    proxy = Proxy(address.servers[0], bytes_per_s)
    client = JetStreamBroker(replace(address, servers=(await proxy.start(),)))
    try:
        async with started(client):
            yield proxy, client
    finally:
        await proxy.stop()
