"""Cases for blobs: what is stored comes back whole, and a full store evicts nothing.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from random import Random
from typing import Final

from crewlet.broker.blobs import MAX_BLOB_BYTES, Blobs, HasBlobs
from crewlet.broker.logs import LogError, LogFull, RecordTooLarge
from crewlet.testing.conformance.harness import SOON_S, Harness, Table, now, raises

CASES: Final = Table()

ROOM: Final = 16 * MAX_BLOB_BYTES


async def _blobs(harness: Harness, *, empty: bool = False) -> Blobs:
    """A broker has one store, so a case that counts first deletes what earlier cases left."""
    client = await harness.client()
    assert isinstance(client, HasBlobs)
    await client.blobs.ensure(ROOM)
    for id in await client.blobs.ids() if empty else ():
        await client.blobs.delete(id)
    return client.blobs


def _id(harness: Harness) -> str:
    return harness.name().replace("_", "-")[-48:]


@CASES.case(235)
async def another_node_reads_a_blob_at_once_and_unchanged(harness: Harness) -> None:
    writer = await _blobs(harness)
    reader = await _blobs(harness)
    id = _id(harness)
    largest = Random(0).randbytes(MAX_BLOB_BYTES)  # noqa: S311
    assert await reader.get(id) is None
    assert not await reader.has(id)
    for n, data in enumerate((b"", b"\r\n\x00\xff", largest)):
        await writer.put(f"{id}-{n}", data)
        assert await reader.get(f"{id}-{n}") == data
        assert await reader.has(f"{id}-{n}")


@CASES.case(235)
async def a_deleted_blob_leaves_the_listing_and_the_others_stay(harness: Harness) -> None:
    blobs = await _blobs(harness, empty=True)
    id = _id(harness)
    ids = [f"{id}-{n}" for n in range(12)]
    await asyncio.gather(*(blobs.put(one, one.encode()) for one in ids))
    for _ in range(2):
        await blobs.delete(ids[1])
    assert await blobs.ids() == set(ids) - {ids[1]}
    assert (await blobs.get(ids[1]), await blobs.get(ids[10])) == (None, ids[10].encode())


@CASES.case(235)
async def a_full_store_refuses_until_a_blob_is_deleted_or_it_grows(harness: Harness) -> None:
    blobs = await _blobs(harness, empty=True)
    id = _id(harness)
    data = bytes(MAX_BLOB_BYTES)
    await blobs.ensure(5 * MAX_BLOB_BYTES // 2)
    for name in "ab":
        await blobs.put(f"{id}-{name}", data)
    async with raises(LogFull):
        await blobs.put(f"{id}-c", data)
    await blobs.ensure(MAX_BLOB_BYTES)
    assert await blobs.ids() == {f"{id}-a", f"{id}-b"}
    await blobs.delete(f"{id}-a")
    await blobs.put(f"{id}-d", data)
    await blobs.ensure(ROOM)
    await blobs.put(f"{id}-e", data)


@CASES.case(235)
async def an_invalid_id_or_too_many_bytes_are_refused(harness: Harness) -> None:
    blobs = await _blobs(harness)
    async with raises(RecordTooLarge):
        await blobs.put(_id(harness), bytes(MAX_BLOB_BYTES + 1))
    for id in ("", "*", ">", "a.b"):
        async with raises(ValueError):
            await blobs.delete(id)


@CASES.case(235, needs="restart")
async def a_blob_survives_a_restart(harness: Harness) -> None:
    blobs = await _blobs(harness)
    id = _id(harness)
    await blobs.put(id, b"kept")
    await harness.restart()
    deadline = now() + SOON_S
    while True:
        try:
            assert await blobs.get(id) == b"kept"
            return
        except LogError:
            assert now() < deadline
            await asyncio.sleep(0.05)
