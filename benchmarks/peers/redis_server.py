"""A redis-server with an append-only log that is synced like the broker's, and a bare client."""

import asyncio
import shutil
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from benchmarks.peers.servers import HOST, free_port, serving
from crewlet.broker.settings import Sync

PROGRAM: Final = "redis-server"

FSYNC: Final = {"always": "always", "interval": "everysec"}
"""The closest Redis setting to each of the broker's."""


def find_redis() -> str | None:
    return shutil.which(PROGRAM)


@asynccontextmanager
async def redis_server(folder: Path, sync: Sync) -> AsyncIterator[str]:
    """Run a server and yield its URL."""
    port = free_port()
    command = (
        *(PROGRAM, "--port", str(port), "--bind", HOST, "--dir", str(folder)),
        *("--appendonly", "yes", "--appendfsync", FSYNC[sync], "--save", ""),
    )
    async with serving(command, port):
        yield f"redis://{HOST}:{port}/0"


class Client:
    """One connection, on which the calls of all callers are pipelined."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._replies: deque[asyncio.Future[None]] = deque()
        self._reading = asyncio.create_task(self._read())

    async def get(self, key: str) -> None:
        await self._call(b"GET", key.encode())

    async def put(self, key: str, value: bytes) -> None:
        await self._call(b"SET", key.encode(), value)

    def close(self) -> None:
        self._reading.cancel()
        self._writer.close()

    def _call(self, *words: bytes) -> asyncio.Future[None]:
        parts = (b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
        self._writer.write(b"*%d\r\n%b" % (len(words), b"".join(parts)))
        self._replies.append(asyncio.get_running_loop().create_future())
        return self._replies[-1]

    async def _read(self) -> None:
        while (line := await self._reader.readline()).startswith((b"+", b"$")) and line[
            1:2
        ] != b"-":
            if line.startswith(b"$"):
                await self._reader.readexactly(int(line[1:]) + 2)
            self._replies.popleft().set_result(None)
        for reply in self._replies:
            reply.set_exception(RuntimeError(f"redis answered {line!r}"))


@asynccontextmanager
async def open_redis(folder: Path) -> AsyncIterator[Client]:
    """Run a server that syncs each write, and yield a client."""
    async with redis_server(folder, "always") as url:
        client = Client(*await asyncio.open_connection(HOST, urlsplit(url).port))
        try:
            yield client
        finally:
            client.close()
