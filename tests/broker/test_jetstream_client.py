"""The JetStream client: dead letters, history, and its behaviour without a connection."""

import asyncio
from pathlib import Path

import pytest

from actors.delivery import Dead, Delivery, Done, Mailbox
from actors.ports import NotLive, TooLarge, Unavailable
from crewlet import topics
from crewlet.broker.factory import open_broker
from crewlet.broker.jetstream import dead_letters
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import RECORD_BYTES, Address
from crewlet.broker.settings import StreamSettings
from tests.broker.real import (
    Real,
    bodies,
    both_kinds,
    box,
    connected,
    eventually,
    send,
    serving,
    shared,
    until,
)
from tests.broker.servers import Proxy


async def _through(real: Real, *, exclusive: bool = False) -> tuple[Proxy, JetStreamBroker]:
    """A started client that reaches the server through a proxy."""
    proxy = Proxy(real.server.url)
    address = real.server.address
    client = JetStreamBroker(
        Address((await proxy.start(),), user=address.user, password=address.password),
        exclusive=exclusive,
    )
    await client.start()
    return proxy, client


@pytest.mark.real
@pytest.mark.certifies(43, 44)
@both_kinds
def test_the_largest_message_is_delivered_and_dead_lettered_whole(
    mailbox: Mailbox,
    tmp_path: Path,
) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(mailbox)
            body = bytes(range(256)) * (RECORD_BYTES // 256)
            await client.publish(mailbox.topic, body, message_id="x" * 200)
            with pytest.raises(TooLarge, match=str(RECORD_BYTES)):
                await client.publish(mailbox.topic, body + b"x", message_id="y")
            (delivery,) = await client.fetch(await client.attach(mailbox, 1), 5, 10.0)
            assert delivery.body == body
            reason = "line\r\nCrewlet-Topic: forged\x00" + "é" * 5000
            await client.settle([(delivery, Dead(reason))])
            await client.settle([(delivery, Dead(reason))])
            (letter,) = await client.dead_letters(10)
            assert letter.body == body
            assert letter.mailbox == mailbox
            assert letter.message_id == "x" * 200
            assert "\r" not in letter.reason and "\n" not in letter.reason
            assert len(letter.reason.encode()) <= dead_letters.REASON_BYTES
            assert letter.reason.startswith("line Crewlet-Topic: forged")

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(43)
@both_kinds
def test_a_dead_letter_is_out_of_the_mailbox_only_when_it_is_stored(
    mailbox: Mailbox, tmp_path: Path
) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(mailbox)
            await send(client, mailbox, "a")
            (delivery,) = await client.fetch(await client.attach(mailbox, 1), 5, 5.0)
            await client._api.call("STREAM.DELETE.CREWLET_DLQ")
            with pytest.raises(Unavailable):
                await client._settler._dead_letters._api.ask(
                    topics.dead_letter(mailbox), b"", wait_s=0.1
                )
            settling = asyncio.create_task(client.settle([(delivery, Dead("reason"))]))
            (state,) = await client.list(mailbox.topic)
            assert state.in_flight == 1
            await client._topology.provision()
            await settling
            (state,) = await client.list(mailbox.topic)
            assert state.in_flight == 0
            assert len(await client.dead_letters(5)) == 1

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(43)
def test_dead_letters_are_read_in_order_across_gaps_and_dropped_once(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(box())
            await send(client, box(), *(f"{at}" for at in range(12)))
            got = await client.fetch(await client.attach(box(), 1), 20, 5.0)
            await client.settle([(one, Dead(one.body.decode())) for one in got])
            letters = await client.dead_letters(100)
            assert [letter.reason for letter in letters] == [f"{at}" for at in reversed(range(12))]
            for letter in letters[1:9]:
                assert await client.drop_dead_letter(letter.id) is True
                assert await client.drop_dead_letter(letter.id) is False
                assert await client.dead_letter(letter.id) is None
            left = await client.dead_letters(3)
            assert [letter.reason for letter in left] == ["11", "2", "1"]
            for wrong in ("", "0", "-1", "x", "9" * 30, "1e3", "²"):
                assert await client.dead_letter(wrong) is None
                assert await client.drop_dead_letter(wrong) is False

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(23, 43)
def test_two_groups_make_two_dead_letters_of_one_message(tmp_path: Path) -> None:
    """Outside the seats' stream, both groups see the message at the same position."""
    groups = {shared(), Mailbox(shared().topic, "others")}

    async def play() -> None:
        async with connected(tmp_path) as client:
            for group in groups:
                await client.ensure(group)
            await send(client, shared(), "a")
            for group in groups:
                (one,) = await client.fetch(await client.attach(group, 0), 5, 5.0)
                await client.settle([(one, Dead("reason"))])
            assert {letter.mailbox for letter in await client.dead_letters(5)} == groups

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(20)
def test_recent_finds_the_newest_of_a_rare_type_among_many(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            for at in range(400):
                kind = "rare" if at in (3, 150, 151) else "common"
                await client.publish(
                    topics.event(kind), f"{at}".encode(), message_id=f"{kind}-{at}"
                )
            rare = await client.recent(topics.event("rare"), 2)
            assert [body for _, body in rare] == [b"150", b"151"]
            assert [b for _, b in await client.recent(topics.event("rare"), 50)] == [
                b"3",
                b"150",
                b"151",
            ]
            newest = await client.recent(topics.EVENTS, 7)
            assert [body for _, body in newest] == [f"{at}".encode() for at in range(393, 400)]
            assert len(await client.recent(topics.EVENTS, 1000)) == 400
            assert await client.recent(topics.event("never"), 5) == []
            assert await client.recent(topics.EVENTS, 0) == []
            assert (await client._api.call("STREAM.INFO.CREWLET_EVENTS"))["state"][
                "consumer_count"
            ] == 0

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(3)
def test_an_interrupted_publish_fails_at_once_and_its_repeat_is_stored_once(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, client = await _through(real)
            await client.ensure(box())
            proxy.hold()
            publishing = asyncio.create_task(
                client.publish(box().topic, b"x", message_id="x", within_s=600.0)
            )
            await asyncio.sleep(0.01)
            proxy.cut()
            with pytest.raises(Unavailable):
                await asyncio.wait_for(publishing, 10)
            proxy.let_go()
            await until(lambda: client.connected)
            await client.publish(box().topic, b"x", message_id="x")
            again = await client.publish(box().topic, b"x", message_id="x")
            assert again.duplicate
            (state,) = await client.list(box().topic)
            assert state.waiting == 1
            await client.stop()
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(3, 34)
@both_kinds
def test_lost_connections_under_load_strand_no_message(mailbox: Mailbox, tmp_path: Path) -> None:
    """Deliveries are lost with the connection while the server keeps running. A shared mailbox gets
    them again at once only if the client is the server's only one."""
    number = 800

    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, client = await _through(real, exclusive=mailbox == shared())
            producer = real.client("p")
            await producer.start()
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            sending = asyncio.create_task(
                send(producer, mailbox, *(f"{at:04}" for at in range(number)))
            )
            taken: set[str] = set()
            cuts = 0
            while len(taken) < number:
                got = await client.fetch(attachment, 20, 2.0)
                taken |= set(bodies(list(got)))
                await client.settle([(one, Done()) for one in got])
                if len(taken) > 100 * (cuts + 1):
                    cuts += 1
                    proxy.cut()
            await sending
            assert cuts > 5

            async def settled() -> bool:
                await client.fetch(attachment, 20, 0.0)
                (state,) = await client.list(mailbox.topic)
                return (state.waiting, state.in_flight) == (0, 0)

            await eventually(settled)
            await client.stop()
            await producer.stop()
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.real
@pytest.mark.certifies(3)
@both_kinds
def test_the_client_redials_after_a_fatal_server_error(mailbox: Mailbox, tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, client = await _through(real)
            await client.ensure(mailbox)
            received: list[bytes] = []
            await client.subscribe(mailbox.topic, lambda _, body: received.append(body))
            fetch = asyncio.create_task(client.fetch(await client.attach(mailbox, 1), 5, 20.0))
            before = proxy.connections
            proxy.say(b"-ERR 'Something Unforeseen'\r\n")
            await until(lambda: proxy.connections > before and client.connected)
            await client.publish(mailbox.topic, b"x", message_id="x")
            assert bodies(list(await fetch)) == ["x"]
            await until(lambda: received == [b"x"])
            await client.stop()
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
def test_a_publish_that_timed_out_is_not_sent_after_the_reconnect(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, client = await _through(real)
            await client.ensure(box())
            proxy.hold()
            proxy.cut()
            await until(lambda: not client.connected)
            with pytest.raises(Unavailable):
                await client.publish(box().topic, b"late", message_id="late", within_s=0.2)
            proxy.let_go()
            await until(lambda: client.connected)
            (state,) = await client.list(box().topic)
            assert state.waiting == 0
            await client.stop()
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@both_kinds
def test_stopping_while_the_broker_is_away_ends_in_time(mailbox: Mailbox, tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            proxy, client = await _through(real)
            await client.ensure(mailbox)
            attachment = await client.attach(mailbox, 1)
            fetch = asyncio.create_task(client.fetch(attachment, 5, 20.0))
            publishing = asyncio.create_task(client.publish("crewlet.x.y", b"x", message_id="x"))
            proxy.hold()
            proxy.cut()
            await until(lambda: not client.connected)
            async with asyncio.timeout(8):
                await client.stop()
                await asyncio.wait({fetch, publishing})
            for task in (fetch, publishing):
                assert task.exception() is None or isinstance(
                    task.exception(), NotLive | Unavailable
                )
            with pytest.raises(NotLive):
                await client.publish("crewlet.x.y", b"x", message_id="x")
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.certifies(46)
def test_a_receipt_that_cannot_be_read_has_no_count(tmp_path: Path) -> None:
    from crewlet.broker.jetstream import receipts

    assert receipts.read("$JS.ACK.S.C.3.17.9.1700000000.4") == receipts.Receipt(3, 17, 9)
    assert receipts.read("$JS.ACK.hub.acct.S.C.3.17.9.1700000000.4.rnd") == receipts.Receipt(
        3, 17, 9
    )
    for strange in ("$JS.ACK.S.C.x.17.9.1.4", "$JS.ACK.S.C", "$JS.ACK", ""):
        assert receipts.read(strange) is None


@pytest.mark.real
@pytest.mark.certifies(3, 8)
def test_stopping_a_client_leaves_an_external_server_running(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            address = real.server.address
            url = real.server.url.replace("//", f"//{address.user}:{address.password}@")
            broker = await open_broker(
                StreamSettings(type="nats", url=url), node_id="n", data_dir=tmp_path
            )
            assert broker.connected
            await broker.ensure(box())
            await broker.stop()
            assert not broker.connected
            assert real.server.ready, "the client stopped an external server"

    asyncio.run(play())


@pytest.mark.real
def test_a_foreign_attachment_raises_type_error(tmp_path: Path) -> None:
    class Other:
        mailbox = Mailbox("a.b", "g")
        epoch = 1

    async def play() -> None:
        async with connected(tmp_path) as client:
            with pytest.raises(TypeError):
                await client.fetch(Other(), 1, 0.0)

    asyncio.run(play())


@pytest.mark.real
def test_a_client_can_settle_a_shared_delivery_without_attaching(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            holder, peer = real.client("a"), real.client("b")
            await holder.start()
            await peer.start()
            await holder.ensure(shared())
            await send(holder, shared(), "a")
            delivery: Delivery
            (delivery,) = await holder.fetch(await holder.attach(shared(), 1), 1, 5.0)
            await peer.settle([(delivery, Done())])

            async def gone() -> bool:
                (state,) = await peer.list(shared().topic)
                return state.in_flight == 0

            await eventually(gone)
            await holder.stop()
            await peer.stop()

    asyncio.run(play())
