"""No message is stranded when a fetch is cancelled or recalled, or when the server dies."""

import asyncio
import os
import random
import signal
import time
from pathlib import Path

import pytest

from actors.delivery import Delivery, Done, Mailbox, Requeue, Retry
from actors.ports import NoMailbox, Unavailable
from crewlet.broker.jetstream import client as jetstream
from crewlet.broker.jetstream import pull
from crewlet.broker.jetstream.client import JetStreamBroker
from tests.broker.real import (
    Real,
    bodies,
    both_kinds,
    connected,
    done,
    eventually,
    freeze,
    send,
    serving,
    shared,
    started,
    until,
)
from tests.broker.servers import proxied

pytestmark = pytest.mark.real


async def _empty(client: JetStreamBroker, mailbox: Mailbox) -> bool:
    (state,) = await client.list(mailbox.topic)
    return (state.waiting, state.in_flight) == (0, 0)


@pytest.mark.certifies(34, 35)
@both_kinds
def test_a_fetch_cancelled_at_any_moment_strands_nothing(mailbox: Mailbox, tmp_path: Path) -> None:
    number = 600

    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            dice, taken = random.Random(7), []
            sending = asyncio.create_task(
                send(client, mailbox, *(f"{at:04}" for at in range(number)))
            )
            while len(taken) < number:
                fetch = asyncio.create_task(client.fetch(attachment, 20, 5.0))
                await asyncio.wait({fetch}, timeout=dice.uniform(0, 0.004))
                if fetch.cancel():
                    await asyncio.wait({fetch})
                if not fetch.cancelled():
                    got = fetch.result()
                    await client.settle(done(list(got)))
                    taken += bodies(list(got))
                elif sending.done() and len(taken) < number:
                    got = await client.fetch(attachment, 20, 0.0)
                    await client.settle(done(list(got)))
                    taken += bodies(list(got))
            await sending
            assert sorted(taken) == [f"{at:04}" for at in range(number)]
            await eventually(lambda: _empty(client, mailbox))

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.certifies(34, 40)
@both_kinds
def test_recalls_that_race_mail_keep_every_message_and_the_order(
    mailbox: Mailbox, tmp_path: Path
) -> None:
    number = 400

    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            dice, taken, recalled, longest_s = random.Random(3), [], 0, 0.004
            sending = asyncio.create_task(
                send(client, mailbox, *(f"{at:04}" for at in range(number)))
            )
            while len(taken) < number:
                fetch = asyncio.create_task(client.fetch(attachment, 20, 5.0))
                await asyncio.wait({fetch}, timeout=dice.uniform(0, longest_s))
                recalled += not fetch.done()
                await client.recall(attachment)
                got = await fetch
                longest_s = 0.004 if got else 2 * longest_s  # a recall also cancels a read
                await client.settle(done(list(got)))
                taken += bodies(list(got))
            await sending
            assert taken == [f"{at:04}" for at in range(number)]
            assert recalled, "no recall met a fetch: the case shows nothing"
            await eventually(lambda: _empty(client, mailbox))

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.certifies(34)
@both_kinds
def test_a_waiting_fetch_continues_after_a_server_restart(mailbox: Mailbox, tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            client, peer = real.client("a"), real.client("b")
            await client.start()
            await peer.start()
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            fetch = asyncio.create_task(client.fetch(attachment, 20, 25.0))
            await asyncio.sleep(0)
            await real.restart()
            await until(lambda: client.connected and peer.connected)
            began = time.monotonic()
            await send(peer, mailbox, "after")
            (delivery,) = await fetch
            assert (delivery.body, delivery.count) == (b"after", 1)
            assert time.monotonic() - began < 10, "it waited for its lost pull to expire"
            await client.stop()
            await peer.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


async def _publish_all(client: JetStreamBroker, mailbox: Mailbox, number: int) -> int:
    """Repeat each publish under its id until it succeeds. Returns the number of failed tries."""
    unknown = 0
    for at in range(number):
        while True:
            try:
                await client.publish(mailbox.topic, b"%04d" % at, message_id=f"id-{at}")
                break
            except Unavailable:
                unknown += 1
                await asyncio.sleep(0.01)
    return unknown


@pytest.mark.certifies(4, 6, 36)
@both_kinds
def test_kill_9_of_the_server_under_load_loses_nothing(mailbox: Mailbox, tmp_path: Path) -> None:
    number = 1500

    async def play() -> None:
        async with serving(tmp_path) as real:
            producer, worker = real.client("p"), Exclusive(real)
            await producer.start()
            await worker.client.start()
            await worker.client.ensure(mailbox)
            producing = asyncio.create_task(_publish_all(producer, mailbox, number))
            working = asyncio.create_task(worker.work(mailbox, number))
            for _ in range(3):
                enough = len(worker.taken) + 100
                await until(lambda at=enough: len(worker.taken) > at or working.done())
                await real.restart()
                await until(lambda: producer.connected and worker.client.connected)
            await producing
            await asyncio.wait_for(working, 20)
            assert set(worker.taken) == {b"%04d" % at for at in range(number)}
            await eventually(lambda: _empty(worker.client, mailbox))
            await producer.stop()
            await worker.client.stop()

    asyncio.run(asyncio.wait_for(play(), 60))


class Exclusive:
    """A worker whose client is the server's only reader, as with a single embedded server."""

    def __init__(self, real: Real) -> None:
        self.client = JetStreamBroker(real.server.address, exclusive=True)
        self.taken: list[bytes] = []

    async def work(self, mailbox: Mailbox, number: int) -> None:
        attachment = await self.client.attach(mailbox, 1)
        while len(set(self.taken)) < number:
            for delivery in await self.client.fetch(attachment, 20, 2.0):
                self.taken.append(delivery.body)
                await self._ack(delivery)

    async def _ack(self, delivery: Delivery) -> None:
        while True:
            try:
                return await self.client.settle([(delivery, Done())])
            except Unavailable:
                await asyncio.sleep(0.01)


@pytest.mark.certifies(35, 83)
def test_a_release_requeues_the_message_on_its_way(tmp_path: Path) -> None:
    async def play() -> None:
        async with (
            serving(tmp_path) as real,
            proxied(real.server.address) as (proxy, reader),
            started(real.client("peer")) as peer,
        ):
            await reader.ensure(shared())
            attachment = await reader.attach(shared(), 0)
            fetch = asyncio.create_task(reader.fetch(attachment, 5, 20.0))

            async def has(field: str) -> int:
                return (await peer._mailboxes.info(shared()))[field]

            await eventually(lambda: has("num_waiting"))
            proxy.hold()
            await send(peer, shared(), "a")
            await eventually(lambda: has("num_ack_pending"))
            proxy.let_go()
            await reader.release(attachment)
            assert await fetch == []
            assert bodies(list(await peer.fetch(await peer.attach(shared(), 0), 5, 5.0))) == ["a"]

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.certifies(39, 40)
def test_requeues_are_confirmed_before_the_next_fetch(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(shared())
            attachment = await client.attach(shared(), 1)
            await send(client, shared(), *"abcdef")
            for turn in range(1, 15):
                got = await client.fetch(attachment, 3, 5.0)
                assert bodies(list(got)) == ["a", "b", "c"]
                assert {delivery.count for delivery in got} == {turn}
                await client.settle([(delivery, Requeue()) for delivery in got])

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.certifies(36)
@both_kinds
def test_a_server_that_is_frozen_is_unavailable_and_serves_again(
    mailbox: Mailbox, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:

    async def play() -> None:
        async with serving(tmp_path) as real:
            client = real.client()
            await client.start()
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            pid = real.server.pid
            assert pid is not None
            await freeze(pid)
            monkeypatch.setattr(pull, "GRACE_S", 0.3)
            monkeypatch.setattr(pull, "BARRIER_TIMEOUT_S", 0.3)
            try:
                with pytest.raises(Unavailable):
                    await client.publish(mailbox.topic, b"x", message_id="x", within_s=1.0)
                began = time.monotonic()
                assert await client.fetch(attachment, 1, 0.05) == []
                assert time.monotonic() - began < 5
            finally:
                monkeypatch.undo()
                os.kill(pid, signal.SIGCONT)
            await client.publish(mailbox.topic, b"x", message_id="x")
            got = [await client.fetch(attachment, 5, 5.0) for _ in range(1)]
            assert bodies(list(got[0])) == ["x"]
            await client.stop()

    asyncio.run(asyncio.wait_for(play(), 40))


@pytest.mark.certifies(42)
@both_kinds
def test_deleting_a_mailbox_ends_its_fetch_with_no_mailbox(
    mailbox: Mailbox, tmp_path: Path
) -> None:
    async def play() -> None:
        async with serving(tmp_path, memory=True) as real:
            client, peer = real.client("a"), real.client("b")
            await client.start()
            await peer.start()
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            fetch = asyncio.create_task(client.fetch(attachment, 1, 10.0))
            await asyncio.sleep(0.05)  # let the fetch start waiting; it fails either way
            await peer.delete(mailbox)
            with pytest.raises(NoMailbox):
                await fetch
            with pytest.raises(NoMailbox):
                await client.fetch(attachment, 1, 10.0)
            await client.stop()
            await peer.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.certifies(37)
@both_kinds
def test_a_retry_that_the_server_never_read_is_still_redelivered(
    mailbox: Mailbox, tmp_path: Path
) -> None:
    """The verdict is written to a server that is killed before it reads it."""

    async def play() -> None:
        async with serving(tmp_path) as real:
            worker = Exclusive(real)
            client = worker.client
            await client.start()
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            await send(client, mailbox, "a")
            (delivery,) = await client.fetch(attachment, 1, 5.0)
            pid = real.server.pid
            assert pid is not None
            await freeze(pid)  # the server never reads the next write
            client.say([(delivery, Retry(0.2))])
            client._connection.flush()
            await real.restart()
            (again,) = await client.fetch(attachment, 1, 10.0)
            assert (again.body, again.position) == (b"a", delivery.position)
            await client.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


def test_pulls_that_expire_together_are_renewed_in_one_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A separate write for each pull would be a third of the cost of idle shared mailboxes."""
    monkeypatch.setattr(jetstream, "SHARED_EXPIRY_S", (0.2, 0.25))

    async def play() -> None:
        async with connected(tmp_path) as client:
            boxes = [shared(f"s{at}") for at in range(40)]
            pulls = []
            for one in boxes:
                await client.ensure(one)
                pulls.append(await client.attach(one, 1))
            fetches = [asyncio.create_task(client.fetch(pull, 5, 30.0)) for pull in pulls]
            await until(lambda: all(pull._number >= 2 for pull in pulls))
            before = sum(pull._number for pull in pulls)
            transport, writes = client._connection._client._transport, []
            plain = transport.write
            monkeypatch.setattr(
                transport, "write", lambda data: (writes.append(data.count(b"PUB ")), plain(data))
            )
            await until(lambda: all(pull._number >= 6 for pull in pulls))
            sent = sum(pull._number for pull in pulls) - before
            await until(lambda: sum(writes) >= sent)  # the last pulls may still be buffered
            assert sent > 5 * len(writes)
            await send(client, boxes[7], "mail")
            (delivery,) = await fetches[7]
            assert delivery.body == b"mail"

    asyncio.run(asyncio.wait_for(play(), 30))
