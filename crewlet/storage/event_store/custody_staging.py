"""Keeps the batches of events that a data node has received and not yet put into its event store.

They come from nodes without a disk of their own (see custody.py).
"""

import asyncio
from pathlib import Path
from typing import Protocol

from crewlet.common import disk


class Staging(Protocol):
    """Batches by id. Every call may raise OSError."""

    async def put(self, id: str, body: bytes) -> None:
        """Return once the batch would survive a power loss."""

    async def all(self) -> dict[str, bytes]: ...

    async def remove(self, id: str) -> None: ...


class StagingInMemory:
    """For a node without a data folder, whose event store is in memory too."""

    def __init__(self) -> None:
        self._bodies: dict[str, bytes] = {}

    async def put(self, id: str, body: bytes) -> None:
        self._bodies[id] = body

    async def all(self) -> dict[str, bytes]:
        return dict(self._bodies)

    async def remove(self, id: str) -> None:
        self._bodies.pop(id, None)


class StagingFolder:
    """One file for each batch. The disk is used from threads."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def put(self, id: str, body: bytes) -> None:
        await asyncio.to_thread(self._write, id, body)

    async def all(self) -> dict[str, bytes]:
        return await asyncio.to_thread(
            lambda: {path.stem: path.read_bytes() for path in sorted(self._folder.glob("*.json"))}
        )

    async def remove(self, id: str) -> None:
        await asyncio.to_thread((self._folder / f"{id}.json").unlink, missing_ok=True)

    def _write(self, id: str, body: bytes) -> None:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        with disk.replacing(self._folder / f"{id}.json") as file:
            file.write(body)
