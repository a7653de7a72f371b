"""The optional `Archive` part of the store is the same in memory and on a real server."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS, newest_first
from crewlet.broker.coordination.store import LEDGER, Conflict
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.memory import MemoryBroker
from tests.end_to_end.commands import nats_server

pytestmark = pytest.mark.real


async def history(store):
    first = await store.create(TRANSCRIPTS, "a.x", b"0")
    revision = first
    for number in range(1, 40):  # more than a shared log keeps of a key
        revision = await store.update(TRANSCRIPTS, "a.x", b"%d" % number, revision)
        await store.put(TRANSCRIPTS, "ab.x" if number % 2 else "a.xy", b"other")
    with pytest.raises(Conflict):
        await store.update(TRANSCRIPTS, "a.x", b"late", first)
    assert (await store.following(TRANSCRIPTS, "a.x", store.sequence_of(first))).value == b"0"
    assert await store.following(TRANSCRIPTS, "a.x", store.sequence_of(revision) + 1) is None
    values = [int(one.value) async for one in newest_first(store, TRANSCRIPTS, "a.x")]
    assert values == list(range(39, -1, -1))
    assert {one.key async for one in newest_first(store, TRANSCRIPTS, "a.")} == {"a.x", "a.xy"}


async def erasure(store):
    keys = ("a.1", "a.10", "ab.1", "a.2", "a.3")
    revisions = {key: await store.put(OPEN_TURNS, key, b"x") for key in keys}
    await store.put(LEDGER, "a.1", b"x")
    await store.erase(OPEN_TURNS, "", 0)
    await store.erase(OPEN_TURNS, "a.1", revisions["a.3"])
    assert set(await store.names(OPEN_TURNS, "")) == set(keys[1:])
    await store.erase(OPEN_TURNS, "a.", revisions["a.2"])
    assert set(await store.names(OPEN_TURNS, "")) == {"ab.1", "a.3"}
    assert await store.get(LEDGER, "a.1") is not None
    await store.create(OPEN_TURNS, "a.2", b"again")


async def ages(store):
    await store.put(replace(TRANSCRIPTS, age_s=1), "b.x", b"short")
    await store.put(replace(TRANSCRIPTS, age_s=600), "b.x", b"long")
    while (await store.following(TRANSCRIPTS, "b.x", 1)).value == b"short":
        await asyncio.sleep(0.1)


@pytest.mark.certifies(400)
def test_both_brokers_keep_history_and_erase_alike(tmp_path):
    async def check(broker):
        await broker.start()
        try:
            for case in (history, erasure, ages):
                await case(broker.store)
        finally:
            await broker.stop()

    async def main(url):
        brokers = (MemoryBroker().client("n1"), JetStreamBroker(Address((url,), name="n1")))
        await asyncio.gather(*map(check, brokers))

    with nats_server(tmp_path) as url:
        asyncio.run(main(url))
