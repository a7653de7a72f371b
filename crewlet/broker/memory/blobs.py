"""Blobs on the in-memory broker."""

import asyncio
from collections.abc import Callable

from crewlet.broker.blobs import MAX_BLOB_BYTES, STREAM, check_blob
from crewlet.broker.logs import LogFull, LogMissing, LogUnreachable


class StoredBlobs:
    """What the clients share. `max_bytes` is None until the store is created."""

    def __init__(self) -> None:
        self.max_bytes: int | None = None
        self.bytes = 0
        self.data: dict[str, bytes] = {}


class MemoryBlobs:
    """Implements `crewlet.broker.blobs.Blobs`."""

    piece_bytes = MAX_BLOB_BYTES

    def __init__(self, stored: StoredBlobs, connected: Callable[[], bool]) -> None:
        self._stored = stored
        self._connected = connected

    async def ensure(self, max_bytes: int) -> None:
        await self._reach(creating=True)
        if max_bytes >= self._stored.bytes:
            self._stored.max_bytes = max_bytes

    async def put(self, id: str, data: bytes) -> None:
        check_blob(id, len(data))
        stored = await self._reach()
        if id in stored.data:
            return
        if stored.bytes + len(data) > (stored.max_bytes or 0):
            raise LogFull(f"the log {STREAM} is full")
        stored.data[id] = data
        stored.bytes += len(data)

    async def get(self, id: str) -> bytes | None:
        check_blob(id)
        return (await self._reach()).data.get(id)

    async def has(self, id: str) -> bool:
        return await self.get(id) is not None

    async def ids(self) -> frozenset[str]:
        return frozenset((await self._reach()).data)

    async def delete(self, id: str) -> None:
        check_blob(id)
        stored = await self._reach()
        stored.bytes -= len(stored.data.pop(id, b""))

    async def _reach(self, *, creating: bool = False) -> StoredBlobs:
        await asyncio.sleep(0)
        if not self._connected():
            raise LogUnreachable("the node has no connection to the broker")
        if self._stored.max_bytes is None and not creating:
            raise LogMissing(f"the stream {STREAM} does not exist")
        return self._stored
