"""A restore numbers the messages anew that came during a backup. No mailbox may skip one."""

import asyncio
import contextlib
import os

import pytest

from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.backups import restore, snapshots
from crewlet.broker.jetstream.backups.snapshot_file import Chunk
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.snapshots import RESTORE_FOLDER
from tests.broker.cluster import Cluster, answered, client_of
from tests.broker.real import bodies, eventually, send, shared, started, work
from tests.broker.test_snapshots import running, stage

pytestmark = pytest.mark.real

BUSY, IDLE = shared("busy"), shared("idle")


@contextlib.asynccontextmanager
async def on_cluster(data):
    cluster = Cluster(data)
    try:
        await cluster.start()
        client = client_of(cluster.servers[0], "node-1", staged=data / RESTORE_FOLDER)
        async with started(client) as broker:
            yield broker
    finally:
        await cluster.stop()


async def handle(broker, reader, *texts):
    """Send and settle messages, which leaves a gap in the stream's numbers."""

    async def are_gone():
        return not await broker.peek(BUSY, 10)

    await send(broker, BUSY, *texts)
    await work(broker, reader, len(texts))
    await eventually(are_gone)


@pytest.mark.certifies(4641)
@pytest.mark.parametrize("has_consumers", [True, False])
@pytest.mark.parametrize("serve", [running, pytest.param(on_cluster, marks=pytest.mark.long)])
def test_a_mailbox_gets_each_open_message_once(serve, has_consumers, tmp_path, monkeypatch):
    write, call, headers = snapshots._write, Api.call, restore.Restore._headers

    def with_new_id(*args):
        return headers(*args) | {restore.ID_HEADER: os.urandom(8).hex()}

    async def without_consumers(api, verb, body=None, *rest, **more):
        if verb.startswith("STREAM.SNAPSHOT."):
            body = {**body, "no_consumers": True}
        return await call(api, verb, body, *rest, **more)

    async def back_up(broker):
        moments = ["snapshot"]

        async def go_on(path, frames):
            if path.stem == names.NOTIFICATIONS and moments and isinstance(frames[0], Chunk):
                moments.clear()
                await handle(broker, reader, "during 1", "during 2", "during 3")
                await send(broker, BUSY, "in flight")
                assert bodies(await broker.fetch(reader, 1, 10)) == ["in flight"]
                await send(broker, BUSY, "waiting")
            await write(path, frames)

        await answered(lambda: broker.ensure(BUSY))
        await answered(lambda: broker.ensure(IDLE))
        for number in range(40):  # more than the server reads ahead
            await broker.publish(IDLE.topic, os.urandom(200_000), message_id=str(number))
        reader = await broker.attach(BUSY, 0)
        await handle(broker, reader, "before 1", "before 2")
        monkeypatch.setattr(snapshots, "_write", go_on)
        await stage(broker, tmp_path / "new")

    async def test():
        async with serve(tmp_path / "old") as broker:
            await back_up(broker)
        async with serve(tmp_path / "new") as broker:
            await send(broker, BUSY, "after")
            reader = await broker.attach(BUSY, 0)
            assert await work(broker, reader, 3) == ["in flight", "waiting", "after"]
            assert len(await broker.peek(IDLE, 100)) == 40

    # A real restore comes after the broker has forgotten the ids, so they hide no repeat.
    monkeypatch.setattr(restore.Restore, "_headers", with_new_id)
    if not has_consumers:
        monkeypatch.setattr(Api, "call", without_consumers)
        monkeypatch.setattr(restore, "CONSUMER_VISIBLE_S", 0)
    asyncio.run(test())
