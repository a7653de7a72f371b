"""What the shortcuts of a turn need from a broker, in memory and on a real server."""

import asyncio

import pytest
from msgspec.structs import replace

from actors.delivery import Done, Mailbox
from actors.fleet.lease import Fence
from actors.system import run_virtual
from crewlet import topics
from crewlet.broker.coordination.store import LEASES, LEDGER
from crewlet.broker.jetstream import topic_groups
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.mailbox import MemoryMailbox
from tests.broker.real import eventually, serving, started, until

INBOX = topics.inbox_of("dev")


@pytest.fixture(params=["memory", "real"])
def on_two_clients(request, tmp_path):
    async def main(test):
        if request.param == "memory":
            broker = MemoryBroker()
            async with started(broker.client("a")) as one, started(broker.client("b")) as other:
                return await test(one, other)
        async with serving(tmp_path, memory=True) as real:
            async with started(real.client("a")) as one, started(real.client("b")) as other:
                return await test(one, other)

    return lambda test: asyncio.run(main(test))


@pytest.mark.real
@pytest.mark.parametrize("own", [topics.inbound(), topics.reflect_of("dev")], ids=str)
def test_a_broadcast_is_not_stored_and_another_group_is_noticed(on_two_clients, own, monkeypatch):
    monkeypatch.setattr(topic_groups, "CACHE_S", 600.0)  # only the server's report ends it

    async def test(one, other):
        heard = []
        await one.ensure(own)
        await other.subscribe(own.topic, lambda topic, body: heard.append(body))
        one.broadcast(own.topic, b"only heard")
        await one.publish(own.topic, b"stored", message_id="1")
        await until(lambda: heard == [b"only heard", b"stored"])
        assert [found.body for found in await one.peek(own, 9)] == [b"stored"]
        assert await one.is_only_mailbox(own)
        await other.ensure(Mailbox(own.topic, "audit"))

        async def noticed():
            return not await one.is_only_mailbox(own)

        await eventually(noticed)

    on_two_clients(test)


@pytest.mark.real
def test_a_key_listing_has_deleted_keys_and_a_limit(on_two_clients):
    async def test(one, other):
        store = one.store
        for key in ("dev.a", "dev.b", "devops.c"):
            await store.create(LEDGER, key, b"1")
        await store.delete(LEDGER, "dev.b")
        fence = Fence("seat:dev", 1, await store.create(LEASES, "seat.dev", b"1"))
        assert await store.keys(LEDGER, "dev.", fence, 2) == {"dev.a", "dev.b"}
        assert await store.keys(LEDGER, "dev.", fence, 1) is None
        assert await store.keys(LEDGER, "ops.", fence, 1) == set()
        if one.backend == "jetstream":  # the answer of a server that lacks the lease
            ahead = replace(fence, revision=fence.revision + 1)
            assert await store.keys(LEDGER, "dev.", ahead, 2) is None

    on_two_clients(test)


@pytest.mark.real
@pytest.mark.certifies(288)
def test_an_own_message_does_not_overtake_that_of_another_client(on_two_clients):
    async def test(one, other):
        await one.ensure(INBOX)
        attachment, got, stored = await one.attach(INBOX, 1), [], {}

        async def read():
            while len(got) < 60:
                got.extend(found.position for found in await one.fetch(attachment, 5, 5.0))

        async def send(client, id):
            stored[id] = (await client.publish(INBOX.topic, b"", message_id=id)).position

        reading = asyncio.create_task(read())
        for n in range(30):
            await asyncio.gather(send(other, f"other {n}"), send(one, f"own {n}"))
            await asyncio.sleep(0.002)
        await asyncio.wait_for(reading, 10)
        assert got == sorted(stored.values())

    on_two_clients(test)


@pytest.mark.certifies(284)
@pytest.mark.parametrize(("limit", "left"), [(25, 1), (1, 0)])
def test_a_busy_inbox_is_purged_once_a_second_and_a_last_attempt_at_once(limit, left):
    async def main():
        broker = MemoryBroker()
        async with started(broker.client("a")) as client:
            await client.ensure(INBOX)
            attachment, sizes = await client.attach(INBOX, 1), []
            for id in "12":
                await client.publish(INBOX.topic, b"", message_id=id)
                (delivery,) = await client.fetch(attachment, 1, 1.0)
                client.say([(replace(delivery, limit=limit), Done())])
                await asyncio.sleep(0.01)
                sizes.append(broker.find(INBOX).size)
            await asyncio.sleep(1)
            assert [*sizes, broker.find(INBOX).size] == [0, left, 0]

    run_virtual(main)


@pytest.mark.certifies(284)
def test_many_busy_inboxes_are_purged_less_often_and_each_within_five_seconds(monkeypatch):
    boxes = [topics.inbox_of(f"s{number}") for number in range(60)]
    purges = []
    remove = MemoryMailbox.remove
    monkeypatch.setattr(MemoryMailbox, "remove", lambda *args: purges.append(remove(*args)))

    async def main():
        broker = MemoryBroker()

        async def work(client, mailbox):
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            for number in range(75):
                await client.publish(mailbox.topic, b"", message_id=f"{mailbox.topic}{number}")
                client.say([(one, Done()) for one in await client.fetch(attachment, 1, 1.0)])
                await asyncio.sleep(0.4)
                assert broker.find(mailbox).size <= 14
            await asyncio.sleep(5)
            assert broker.find(mailbox).size == 0

        async with started(broker.client("a")) as client:
            await asyncio.gather(*(work(client, mailbox) for mailbox in boxes))

    run_virtual(main)
    assert 60 * 6 <= len(purges) <= 60 * 10  # once a second would make 60 * 30
