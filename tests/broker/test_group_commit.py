"""Writes that go as one batch on a slow disk. Each must get the answer that it would get alone."""

import asyncio
import shutil

import pytest

from actors.delivery import Mailbox
from actors.fleet.lease import Fence, Fenced
from actors.ports import Unavailable
from benchmarks import syncs
from crewlet.broker.coordination.store import (
    FOLLOWERS,
    LEASES,
    LEDGER,
    TASKS,
    Conflict,
    NewRows,
    lease_key,
)
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire import group_commit
from crewlet.broker.jetstream.wire.batches import BATCH
from crewlet.broker.server.embedded import EmbeddedServer
from tests.broker.real import box, connected, frozen, serving, started, work

pytestmark = [pytest.mark.real, pytest.mark.certifies(3904)]

DEV = box("dev")
TEXTS = [f"text {number}" for number in range(20)]


@pytest.fixture
def slow(monkeypatch):
    monkeypatch.setattr(group_commit.GroupCommit, "is_slow", True)


def send_all(client, texts):
    sends = (client.publish(DEV.topic, text.encode(), message_id=text[:20]) for text in texts)
    return asyncio.gather(*sends, return_exceptions=True)


async def is_batched(client, stream, sequence):
    return BATCH in (await client._api.message(stream, {"seq": sequence})).headers


@pytest.mark.quick
def test_a_batch_keeps_the_order_positions_and_repeats_of_its_messages(tmp_path, slow):
    async def play():
        async with connected(tmp_path, memory=False) as client:
            await client.ensure(DEV)
            await client.ensure(audit := Mailbox(DEV.topic, "audit"))
            first = [*TEXTS[:9], "large " * 5000, *TEXTS[9:]]
            receipts = await send_all(client, first)
            assert await is_batched(client, names.AGENT, receipts[0].position)
            stored = [(one.position, one.body.decode()) for one in await client.peek(DEV, 100)]
            assert stored == [
                (one.position, text) for one, text in zip(receipts, first, strict=True)
            ]

            second = [f"new {number}" for number in range(10)]
            receipts = await send_all(client, [*second[:5], TEXTS[3], *second[5:], second[0]])
            assert [at for at, one in enumerate(receipts) if one.duplicate] == [5, 11]
            for mailbox, epoch in ((audit, 0), (DEV, 1)):
                attachment = await client.attach(mailbox, epoch)
                assert await work(client, attachment, 31) == [*first, *second]

    asyncio.run(play())


@pytest.mark.parametrize("bucket", [TASKS, FOLLOWERS], ids=lambda bucket: bucket.name)
def test_a_conflict_fails_only_its_own_write(tmp_path, slow, bucket):
    async def play():
        async with connected(tmp_path, memory=False) as client:
            store = client.store
            await store.create(bucket, "taken", b"old")

            def create_all(keys):
                creates = (store.create(bucket, key, key.encode()) for key in keys)
                return asyncio.gather(*creates, return_exceptions=True)

            keys = [f"a{number}" for number in range(10)]
            revisions = await create_all(keys)
            assert await is_batched(client, names.bucket(names.log_of(bucket)), revisions[0])
            assert revisions == [(await store.get(bucket, key)).revision for key in keys]

            results = await create_all(["taken", *(f"b{number}" for number in range(10)), "b0"])
            assert [at for at, one in enumerate(results) if isinstance(one, Conflict)] == [0, 11]
            assert (await store.get(bucket, "taken")).value == b"old"
            assert len(await store.list(bucket)) == 21

    asyncio.run(play())


def test_a_former_owner_is_fenced_inside_a_batch(tmp_path, slow):
    async def play():
        async with connected(tmp_path, memory=False) as client:
            store, fences = client.store, []
            for number in range(10):
                key = f"seat.s{number}"
                revision = await store.create(LEASES, lease_key(f"seat:s{number}"), key.encode())
                fences.append(Fence(resource=f"seat:s{number}", epoch=1, revision=revision))

            def record_all(name):
                rows = (NewRows({f"s{at}.{name}": b"done"}) for at in range(10))
                records = map(store.record, [LEDGER] * 10, rows, fences, strict=True)
                return asyncio.gather(*records, return_exceptions=True)

            assert await record_all("a") == [None] * 10
            revision = (await store.get(LEDGER, "s0.a")).revision
            assert await is_batched(client, names.bucket(LEDGER.log), revision)

            await store.put(LEASES, lease_key("seat:s4"), b"another owner")
            results = await record_all("b")
            assert [at for at, one in enumerate(results) if isinstance(one, Fenced)] == [4]
            assert len(await store.list(LEDGER)) == 19 and not await store.get(LEDGER, "s4.b")

    asyncio.run(play())


def test_a_server_that_dies_with_a_batch_confirms_none_and_a_repeat_stores_each_once(
    tmp_path, slow
):
    async def play():
        async with serving(tmp_path) as real, started(real.client()) as client:
            await client.ensure(DEV)
            async with frozen(real.server):
                results = await send_all(client, TEXTS)
            assert all(isinstance(one, Unavailable) for one in results)
            await real.restart()
            for text in TEXTS:  # a send that has failed keeps its place only if the next one waits
                while isinstance((await send_all(client, [text]))[0], Unavailable):
                    await asyncio.sleep(0.1)
            assert all(one.duplicate for one in await send_all(client, TEXTS))
            assert [one.body.decode() for one in await client.peek(DEV, 100)] == TEXTS

    asyncio.run(play())


def test_a_stream_that_takes_no_batches_gets_single_writes(tmp_path, slow):
    async def play():
        async with connected(tmp_path, memory=False) as client:
            config = await client._topology.present(names.AGENT)
            await client._api.call(f"STREAM.UPDATE.{names.AGENT}", config | {"allow_atomic": False})
            await client.ensure(DEV)
            await send_all(client, TEXTS)
            assert [one.body.decode() for one in await client.peek(DEV, 100)] == TEXTS

    asyncio.run(play())


@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
def test_a_slow_disk_is_noticed(tmp_path):
    async def play():
        server = EmbeddedServer(tmp_path, sync="always")
        await server.start()
        try:
            async with started(JetStreamBroker(server.address)) as client:
                await client.ensure(DEV)
                receipts = await send_all(client, TEXTS)
                assert await is_batched(client, names.AGENT, receipts[0].position)
        finally:
            await server.stop()

    with syncs.slowed(0.03):
        asyncio.run(play())
