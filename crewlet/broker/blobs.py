"""The broker port for bytes: small immutable objects under ids that their writer chooses."""

import re
from typing import Final, Protocol, runtime_checkable

from crewlet.broker.logs import RecordTooLarge

STREAM: Final = "CREWLET_BLOBS"

MAX_BLOB_BYTES: Final = 2**20

_ID: Final = re.compile(r"[a-z0-9-]{1,64}")


class Blobs(Protocol):
    """One node's access to the fleet's bytes. A larger file is stored as several blobs.

    Every call may raise a `crewlet.broker.logs.LogError`, and raises LogMissing before the first
    `ensure` of any node."""

    @property
    def piece_bytes(self) -> int:
        """The size of blob that this node should write, so that no other request waits long."""

    async def ensure(self, max_bytes: int) -> None:
        """Create the store, or change its capacity. A store that holds more keeps its capacity."""

    async def put(self, id: str, data: bytes) -> None:
        """Store a blob under a new id. Raises LogFull if it does not fit; nothing is evicted."""

    async def get(self, id: str) -> bytes | None:
        """The blob, from the leader; None if there is none."""

    async def has(self, id: str) -> bool:
        """Like `get`, but it moves no bytes."""

    async def ids(self) -> frozenset[str]:
        """All ids. If blobs are deleted meanwhile, others may be missing."""

    async def delete(self, id: str) -> None:
        """Free a blob's bytes. Idempotent."""


@runtime_checkable
class HasBlobs(Protocol):
    """An optional part of the broker port. Both built-in brokers have it."""

    @property
    def blobs(self) -> Blobs: ...


def check_blob(id: str, size: int = 0) -> None:
    """Raise ValueError for an invalid id, and RecordTooLarge for too many bytes."""
    if _ID.fullmatch(id) is None:
        raise ValueError("a blob's id has 1 to 64 lower-case letters, digits and '-'")
    if size > MAX_BLOB_BYTES:
        raise RecordTooLarge.of(size, MAX_BLOB_BYTES, "a blob")
