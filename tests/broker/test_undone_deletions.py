"""A killed nats-server 2.15.1 undoes deletions that it has confirmed.

It writes no tombstones when it empties a file that it keeps for other tombstones. The tests fill
such a file, and check that the server did bring something back.
"""

import asyncio
import contextlib
import shutil
from functools import partial
from unittest.mock import AsyncMock

import pytest

from actors.delivery import Dead, Delivery, Done, Retry
from crewlet.broker.coordination.store import MEMORY, PAUSES, TOKENS, TOOL_LOGINS
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.seats.cleanup import SeatCleanup
from crewlet.broker.logs import LogSpec
from tests.broker.cluster import Cluster, answered, publish_all
from tests.broker.real import (
    bodies,
    box,
    emptied,
    eventually,
    send,
    serving,
    started,
    stored,
    until,
    work,
)
from tests.broker.servers import JETSTREAM, plain_server

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

MB = b"x" * 10**6
DEV, QA = box("dev"), box("qa")

on_one_and_three = pytest.mark.parametrize("servers", [1, pytest.param(3, marks=pytest.mark.long)])


@contextlib.asynccontextmanager
async def broker(folder, servers=1):
    """Yield a function that makes a client, and one that kills all servers and awaits them."""
    if servers == 1:
        async with serving(folder) as real:
            yield real.client, real.restart
        return
    cluster = Cluster(folder)

    async def kill():
        for at in range(3):
            cluster.kill(at)
        await cluster.recovered()

    await cluster.start()
    try:
        yield partial(cluster.client, 0), kill
    finally:
        await cluster.stop()


async def fill(client):
    """Give DEV 20 MB, with the tombstone of an earlier message in their middle."""
    for mailbox in (DEV, QA):
        await client.ensure(mailbox)
    await send(client, QA, "early")
    for number in range(20):
        await client.publish(DEV.topic, b"%d" % number + MB, message_id=f"{number}")
        if number == 9:
            attachment = await client.attach(QA, 1)
            await work(client, attachment, 1)
            await client.release(attachment)


async def settle(client, verdicts):
    """Run a turn for each of the next messages, and wait for their removal."""
    attachment = await client.attach(DEV, 1)
    for verdict in verdicts:
        (delivery,) = await client.fetch(attachment, 1, 30.0)
        await client.begin([delivery])
        await client.settle([(delivery, verdict)])
    await until(lambda: not attachment.box.order.settled, 30.0)
    return attachment


async def delete(client):
    await client.delete(DEV)
    await client.ensure(DEV)


WAYS = {
    "completed": partial(settle, verdicts=[Done()] * 20),
    "dead": partial(settle, verdicts=[Dead("failed")] * 20),
    "deleted": delete,
}


@pytest.fixture
def no_cleanup(monkeypatch):
    """The owner alone must keep what has come back from running."""
    monkeypatch.setattr(SeatCleanup, "look_for_returned", lambda cleanup: None, raising=False)


async def first_after_a_new_message(client, attachment):
    await publish_all(client, DEV, ["new"])
    (delivery,) = await client.fetch(attachment, 1, 60.0)
    await client.settle([(delivery, Done())])
    return delivery.body[:3]


@pytest.mark.certifies(1100)
@on_one_and_three
@pytest.mark.parametrize("way", WAYS)
def test_the_next_owner_gets_no_message_that_was_settled(tmp_path, no_cleanup, servers, way):
    async def play():
        async with broker(tmp_path, servers) as (client, kill):
            async with started(client()) as first:
                await fill(first)
                if servers == 3:  # a cluster has not been seen to undo a deletion by itself
                    first._seats.remove_from = AsyncMock()
                await WAYS[way](first)
                if way != "completed":  # which needs the release, or a node's ledger
                    first._leased.close()  # as in a crash, it hands nothing over
            await kill()
            async with started(client()) as second:
                assert await stored(second, DEV.topic)
                attachment = await second.attach(DEV, 2)
                assert await first_after_a_new_message(second, attachment) == b"new"
                await emptied(second, DEV.topic)

    asyncio.run(play())


@pytest.mark.certifies(1100)
@on_one_and_three
@pytest.mark.parametrize("way", WAYS)
def test_a_seat_that_fetches_nothing_is_listed_as_empty_again(tmp_path, servers, way):
    async def play():
        async with broker(tmp_path, servers) as (client, kill), started(client()) as owner:
            await fill(owner)
            await WAYS[way](owner)
            await kill()

            async def is_empty():
                (state,) = await answered(partial(owner.list, DEV.topic))
                return state.waiting + state.in_flight == 0

            await eventually(is_empty, 30.0)

    asyncio.run(play())


@pytest.mark.certifies(1100)
def test_what_was_settled_behind_a_retry_stays_settled_and_the_retry_stays(tmp_path, no_cleanup):
    async def play():
        async with broker(tmp_path) as (client, kill):
            async with started(client()) as first:
                await fill(first)
                await settle(first, [Retry(600.0), *[Dead("failed")] * 19])
                first._leased.close()
            await kill()
            async with started(client()) as second:
                assert await stored(second, DEV.topic) > 1
                attachment = await second.attach(DEV, 2)
                assert await first_after_a_new_message(second, attachment) == b"new"
                await second.release(attachment)
                assert [one.body[:2] for one in await second.peek(DEV, 9)] == [b"0x"]

    asyncio.run(play())


@pytest.mark.certifies(1100)
def test_a_running_owner_gets_nothing_that_another_node_deleted(tmp_path, no_cleanup):
    async def play():
        async with broker(tmp_path) as (client, kill), started(client()) as owner:
            await fill(owner)
            attachment = await settle(owner, [Done()])
            async with started(client()) as other:
                await delete(other)
            await kill()
            assert await answered(partial(stored, owner, DEV.topic))
            await until(lambda: attachment.box.reader.maybe_deleted)
            assert await first_after_a_new_message(owner, attachment) == b"new"

    asyncio.run(play())


@pytest.mark.certifies(1100)
def test_the_messages_of_a_mailbox_that_is_gone_leave_the_broker_again(tmp_path):
    async def play():
        async with broker(tmp_path) as (client, kill):
            async with started(client()) as first:
                await fill(first)
                await first.delete(DEV)
            await kill()
            async with started(client()) as second:
                await emptied(second, DEV.topic)

    asyncio.run(play())


@pytest.mark.certifies(288, 1100)
@pytest.mark.parametrize("before_the_open", [1, 6])
def test_the_record_covers_no_new_message_at_a_reused_position(tmp_path, before_the_open):
    """A power failure takes the end of the seats' stream, and leaves the record of it."""
    stream = tmp_path / "store/jetstream/$G/streams" / names.AGENT
    new = [f"new-{number}" for number in range(6)]

    async def play():
        async with plain_server(tmp_path, JETSTREAM) as at, started(JetStreamBroker(at)) as first:
            await first.ensure(DEV)
            shutil.copytree(stream, tmp_path / "synced", ignore=shutil.ignore_patterns("*.tmp"))
            await send(first, DEV, *"abcd")
            await settle(first, [Dead("failed")] * 4)
        shutil.rmtree(stream)
        (tmp_path / "synced").rename(stream)
        async with plain_server(tmp_path, JETSTREAM) as at, started(JetStreamBroker(at)) as second:
            await send(second, DEV, *new[:before_the_open])
            attachment = await second.attach(DEV, 2)
            taken = bodies(await second.fetch(attachment, 1, 5.0))
            await send(second, DEV, *new[before_the_open:])
            assert taken + await work(second, attachment, 5) == new

    asyncio.run(play())


@contextlib.asynccontextmanager
async def before_a_kill(folder):
    """Yield a client, and a function that kills its server and awaits the reconnect."""
    async with serving(folder) as real, started(real.client()) as client:

        async def kill():
            await real.restart()
            await answered(partial(client._api.call, "INFO"))

        yield client, kill


@pytest.mark.certifies(1101)
@pytest.mark.parametrize("bucket", [TOKENS, TOOL_LOGINS, PAUSES, MEMORY], ids=lambda one: one.name)
def test_a_deleted_row_stays_deleted(tmp_path, bucket):
    async def play():
        async with before_a_kill(tmp_path) as (client, kill):
            await client.store.put(bucket, "kept", b"1")
            for _ in range(20):
                await client.store.put(bucket, "revoked", MB)
            await client.store.put(bucket, "revoked", b"1")
            await client.store.put(bucket, "later", b"1")
            await client.store.delete(bucket, "revoked")
            await expire(client, bucket, "revoked")
            await kill()
            assert [one.key for one in await client.store.list(bucket)] == ["kept", "later"]

    asyncio.run(play())


async def expire(client, bucket, key):
    """If the key's tombstone would expire, remove it now."""
    stream, subject = names.bucket(names.log_of(bucket)), names.keys_of(bucket, key)
    tombstone = await client._api.message(stream, {"last_by_subj": subject})
    if "Nats-TTL" in tombstone.headers:
        await client._api.call(f"STREAM.PURGE.{stream}", {"filter": subject})


@pytest.mark.certifies(1101)
def test_dropped_dead_letters_stay_dropped(tmp_path):
    async def play():
        async with before_a_kill(tmp_path) as (client, kill):
            for number in range(1, 21):
                await client._dead_letters.store(Delivery(DEV, MB, 1, number, ""), "failed")
                if number == 10:
                    await client.drop_dead_letter("2")
            for number in range(3, 21):
                await client.drop_dead_letter(f"{number}")
            await kill()
            assert [one.id for one in await client.dead_letters(20)] == ["1"]

    asyncio.run(play())


@pytest.mark.certifies(1101)
def test_the_trimmed_records_of_a_state_log_stay_trimmed(tmp_path):
    spec = LogSpec(stream="LOG", subjects="log.>", max_bytes=2**28, max_record_bytes=2**20)

    async def play():
        async with before_a_kill(tmp_path) as (client, kill):
            await client.logs.ensure(spec)
            await client.logs.append("LOG", "log.barrier", b"")
            for number in range(20):
                await client.logs.append("LOG", "log.purged", MB)
                if number == 9:
                    await client.logs.purge("LOG", below=2, subject="log.barrier")
            kept = await client.logs.append("LOG", "log.kept", b"1")
            await client.logs.purge("LOG", below=kept.seq)
            await kill()
            assert await client.logs.last("LOG", "log.purged") is None

    asyncio.run(play())
