"""Emulates history and listings of keys for a store that has only the basic methods.

A user's own broker may have such a store. This builds `Archive` from the methods of `Store`.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from msgspec.structs import replace

from actors.fleet.lease import Fence
from crewlet.broker.coordination.archive import Archive, selects
from crewlet.broker.coordination.store import (
    Bucket,
    Conflict,
    Entry,
    Heard,
    Store,
    Watch,
    delete_unchanged,
)


def archive_of(store: Store) -> Archive:
    return store if isinstance(store, Archive) else PlainArchive(store)


class PlainArchive:
    """Each value of a bucket with history has a copy in a second bucket, at `KEY.REVISION`.

    `names` and `following` read all values that they select, so listings are slower. A `selection`
    is one key, a prefix with a final dot, or "" for all keys. A `sequence` is a revision here.
    """

    def __init__(self, store: Store) -> None:
        self._store = store

    async def get(self, bucket: Bucket, key: str) -> Entry | None:
        return await self._store.get(bucket, key)

    async def create(self, bucket: Bucket, key: str, value: bytes) -> int:
        revision = await self._store.create(bucket, key, value)
        return await self._copy(bucket, Entry(key, value, revision))

    async def update(self, bucket: Bucket, key: str, value: bytes, revision: int) -> int:
        if bucket.history and (replaced := await self._store.get(bucket, key)) is not None:
            await self._copy(bucket, replaced)  # its writer may have died before the copy
        revision = await self._store.update(bucket, key, value, revision)
        return await self._copy(bucket, Entry(key, value, revision))

    async def put(self, bucket: Bucket, key: str, value: bytes) -> int:
        revision = await self._store.put(bucket, key, value)
        return await self._copy(bucket, Entry(key, value, revision))

    async def delete(self, bucket: Bucket, key: str) -> None:
        await self._store.delete(bucket, key)

    async def list(self, bucket: Bucket, prefix: str = "") -> Sequence[Entry]:
        return await self._store.list(bucket, prefix)

    async def watch(self, bucket: Bucket, prefix: str, heard: Heard) -> Watch:
        return await self._store.watch(bucket, prefix, heard)

    async def record(self, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence) -> None:
        await self._store.record(bucket, rows, fence)

    def sequence_of(self, revision: int) -> int:
        return revision

    async def names(self, bucket: Bucket, prefix: str) -> Sequence[str]:
        return [entry.key for entry in await self._store.list(bucket, prefix)]

    async def following(self, bucket: Bucket, selection: str, sequence: int) -> Entry | None:
        copies = _copies_of(bucket)
        is_key = selection[-1:] not in ("", ".")
        if is_key and (copy := await self._store.get(copies, f"{selection}.{sequence}")):
            return _original(copy)
        latest = await self._store.list(bucket, selection)
        values = [*latest, *map(_original, await self._store.list(copies, selection))]
        later = (one for one in values if selects(selection, one.key) and one.revision >= sequence)
        return min(later, key=lambda one: one.revision, default=None)

    async def erase(self, bucket: Bucket, selection: str, through: int) -> None:
        """Only for a bucket without history. It leaves tombstones."""
        for entry in await self._store.list(bucket, selection):
            if selects(selection, entry.key) and entry.revision <= through:
                await delete_unchanged(self._store, bucket, entry.key, entry.revision)

    async def _copy(self, bucket: Bucket, entry: Entry) -> int:
        """Keep a copy of the entry if its bucket has history. Return the entry's revision."""
        if bucket.history:
            key = f"{entry.key}.{entry.revision}"
            with suppress(Conflict):
                await self._store.create(_copies_of(bucket), key, entry.value)
        return entry.revision


def _copies_of(bucket: Bucket) -> Bucket:
    return replace(bucket, name=f"{bucket.name}_copies", history=False)


def _original(copy: Entry) -> Entry:
    key, _, revision = copy.key.rpartition(".")
    return Entry(key, copy.value, int(revision))
