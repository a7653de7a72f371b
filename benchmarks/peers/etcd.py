"""etcd, alone or as three members, and the least of gRPC that its `Range` and `Put` need.

etcd syncs each write by default. Its JSON gateway or a full gRPC library would cost it more than
crewlet's own client costs the broker.
"""

import asyncio
import itertools
import shutil
import struct
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

import httpx2

from benchmarks.peers.servers import HOST, POLL_S, READY_S, free_port, serving

PROGRAM: Final = "etcd"

_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _WINDOW = 0, 1, 3, 4, 6, 8
_END_STREAM = _ACK = 1
_END_HEADERS: Final = 4


def find_etcd() -> str | None:
    return shutil.which(PROGRAM)


class Client:
    """One HTTP/2 connection. A call has succeeded if its reply has a message."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._streams = itertools.count(1, 2)
        self._replies: dict[int, asyncio.Future[bytes]] = {}
        writer.write(_PREFACE + _frame(_SETTINGS, 0, 0, b""))
        writer.write(_frame(_WINDOW, 0, 0, struct.pack(">I", 2**30)))
        self._reading = asyncio.create_task(self._read())

    async def get(self, key: str) -> None:
        """A linearizable read, which is etcd's default."""
        if key.encode() not in await self._call(b"Range", _field(1, key.encode())):
            raise RuntimeError(f"etcd has no {key}")

    async def put(self, key: str, value: bytes) -> None:
        await self._call(b"Put", _field(1, key.encode()) + _field(2, value))

    def close(self) -> None:
        self._reading.cancel()
        self._writer.close()

    def _call(self, method: bytes, message: bytes) -> asyncio.Future[bytes]:
        # HPACK: POST and http from the static table, then literal path, authority and content type.
        path = b"/etcdserverpb.KV/" + method
        head = b"\x83\x86\x04%c%b\x01\x04etcd\x0f\x10\x10application/grpc" % (len(path), path)
        stream, body = next(self._streams), struct.pack(">BI", 0, len(message)) + message
        self._writer.write(
            _frame(_HEADERS, _END_HEADERS, stream, head) + _frame(_DATA, _END_STREAM, stream, body)
        )
        reply = self._replies[stream] = asyncio.get_running_loop().create_future()
        return reply

    async def _read(self) -> None:
        try:
            while True:
                head, flags, stream = struct.unpack(">IBI", await self._reader.readexactly(9))
                self._on_frame(head & 255, flags, stream, await self._reader.readexactly(head >> 8))
        finally:
            for reply in self._replies.values():
                if not reply.done():
                    reply.set_exception(ConnectionError("etcd closed the connection"))

    def _on_frame(self, kind: int, flags: int, stream: int, body: bytes) -> None:
        if kind in (_SETTINGS, _PING) and not flags & _ACK:
            self._writer.write(_frame(kind, _ACK, 0, body if kind == _PING else b""))
        elif stream in self._replies and kind == _DATA:
            self._replies.pop(stream).set_result(body)
        elif stream in self._replies and (kind == _RESET or flags & _END_STREAM):
            self._replies.pop(stream).set_exception(RuntimeError(f"etcd refused: {body!r}"))


def _frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    return struct.pack(">IBI", len(body) << 8 | kind, flags, stream) + body


def _field(number: int, value: bytes) -> bytes:
    """A protobuf field of fewer than 16,384 bytes."""
    size = len(value)
    return (
        bytes((number << 3 | 2, *((size,) if size < 128 else (size & 127 | 128, size >> 7))))
        + value
    )


@asynccontextmanager
async def open_etcd(folder: Path, members: int) -> AsyncIterator[Client]:
    """Run the members, and yield a client of their leader."""
    ports = [free_port() for _ in range(members)]
    peers = [f"http://{HOST}:{free_port()}" for _ in ports]
    cluster = ",".join(f"etcd-{at}={peer}" for at, peer in enumerate(peers))
    async with AsyncExitStack() as stack:
        for at, (port, peer) in enumerate(zip(ports, peers, strict=True)):
            url = f"http://{HOST}:{port}"
            command = (
                *(PROGRAM, "--name", f"etcd-{at}", "--data-dir", str(folder / f"etcd-{at}")),
                *("--listen-client-urls", url, "--advertise-client-urls", url),
                *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
                *("--initial-cluster", cluster),
            )
            await stack.enter_async_context(serving(command, port))
        client = Client(*await asyncio.open_connection(HOST, await _leader(ports)))
        stack.callback(client.close)
        yield client


async def _leader(ports: list[int]) -> int:
    """A member answers only once the cluster has formed."""
    async with asyncio.timeout(READY_S), httpx2.AsyncClient(timeout=None, trust_env=False) as http:
        while True:
            for port in ports:
                metrics = await http.get(f"http://{HOST}:{port}/metrics")
                if "\netcd_server_is_leader 1" in metrics.text:
                    return port
            await asyncio.sleep(POLL_S)
