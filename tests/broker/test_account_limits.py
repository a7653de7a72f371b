"""Accounts and servers with limits, and accounts that other applications use too."""

import asyncio
import contextlib
import json
from datetime import UTC, datetime, timedelta

import pytest
from structlog.testing import capture_logs

from actors.delivery import Dead, Mailbox, Requeue
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream import dead_letters, names, pull
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.receipts import HAND_BACK
from crewlet.broker.jetstream.wire.api import Api, timestamp
from crewlet.broker.jetstream.wire.connection import NatsConnection, NoResponders
from crewlet.broker.jetstream.wire.nats_client import SUBSCRIPTIONS
from crewlet.broker.jetstream.wire.silences import Silences
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from crewlet.errors import BrokerRefused
from tests.broker.real import bodies, box, connected, send, shared, started, until, work
from tests.broker.servers import JETSTREAM, plain_server


def account(text):
    users = "users: [{user: a, password: b}]"
    return f"{JETSTREAM}\naccounts {{ A {{ {users}, {text} }} }}\nno_auth_user: a"


def server_limits(text):
    return f"max_payload: 8650752\njetstream {{ store_dir: store, limits {{ {text} }} }}"


@contextlib.asynccontextmanager
async def client_at(folder, config):
    async with plain_server(folder, config) as address, started(JetStreamBroker(address)) as client:
        yield client


@pytest.mark.real
@pytest.mark.field("L4")
@pytest.mark.field("L8")
@pytest.mark.parametrize(
    "config",
    [
        account("jetstream { max_consumers: 10, max_ack_pending: 50, max_streams: 30 }"),
        server_limits("max_ack_pending: 50, duplicate_window: '90s', max_request_batch: 3"),
    ],
    ids=["account", "server"],
)
def test_messages_flow_within_the_limits(config, tmp_path):
    texts = [str(at) for at in range(10)]

    async def play():
        async with client_at(tmp_path, config) as client:
            for mailbox in (box(), shared()):
                await client.ensure(mailbox)
                attachment = await client.attach(mailbox, 1)
                working = asyncio.create_task(work(client, attachment, len(texts)))
                await send(client, mailbox, *texts)
                assert await working == texts
            assert (await client._mailboxes.info(shared()))["config"]["max_ack_pending"] == 50

    with capture_logs() as logs:
        asyncio.run(play())
    assert "announcer_replaced" not in [line["event"] for line in logs]


@pytest.mark.real
@pytest.mark.field("L6")
@pytest.mark.field("L7")
@pytest.mark.field("L8")
@pytest.mark.parametrize(
    ("config", "said"),
    [
        (account("jetstream: enabled, limits { max_payload: 1MB }"), "account's max_payload is 1"),
        (account("jetstream: enabled, limits { max_subscriptions: 5 }"), "max_subscriptions"),
        (account("jetstream { max_streams: 5 }"), r"max_streams to at least \d\d"),
        (account("jetstream { max_bytes_required: true }"), "turn max_bytes_required off"),
        (account("jetstream: disabled"), "jetstream: enabled"),
        (server_limits("duplicate_window: '30s'"), "30 s.*set duplicate_window"),
    ],
    ids=["payload", "subscriptions", "streams", "max_bytes", "no_jetstream", "duplicates"],
)
def test_a_limit_that_is_too_low_is_named_before_a_stream_is_made(config, said, tmp_path):
    async def play():
        async with plain_server(tmp_path, config) as address:
            with pytest.raises(BrokerRefused, match=said):
                await JetStreamBroker(address, patience_s=30).start()

    asyncio.run(play())
    assert not list(tmp_path.glob("store/**/streams/*"))


@pytest.mark.real
@pytest.mark.field("L6")
def test_a_refused_subscription_is_named_and_keeps_the_connection(tmp_path):
    async def play():
        config = f"{JETSTREAM}\nmax_subscriptions: {SUBSCRIPTIONS}"
        async with client_at(tmp_path, config) as client:
            first = client._connection._client
            seats = [box(f"seat-{at}") for at in range(SUBSCRIPTIONS + 1)]
            for seat in seats:
                await client.ensure(seat)
            attachments = [await client.attach(seat, 1) for seat in seats]
            with pytest.raises(BrokerRefused, match="max_subscriptions"):
                for _ in range(SUBSCRIPTIONS):
                    await client.subscribe(topics.EVENTS, lambda *_: None)
            await send(client, seats[-1], "a")
            assert await work(client, attachments[-1], 1) == ["a"]
            assert client._connection._client is first and not first.stats["reconnects"]

    with capture_logs() as logs:
        asyncio.run(play())
    assert "broker_subscription_refused" in [line["event"] for line in logs]


@pytest.mark.real
@pytest.mark.field("L3")
@pytest.mark.parametrize(
    ("kind", "mailboxes", "messages", "size"),
    [
        (shared, 10, 1, 8 << 20),
        pytest.param(shared, 14, 7, 8 << 20, marks=pytest.mark.long),
        pytest.param(shared, 100, 100, 40_000, marks=pytest.mark.long),
        pytest.param(box, 14, 7, 8 << 20, marks=pytest.mark.long),
        pytest.param(box, 100, 100, 40_000, marks=pytest.mark.long),
    ],
)
def test_backlogs_stay_below_the_default_max_pending(kind, mailboxes, messages, size, tmp_path):
    async def drain(client, mailbox):
        attachment, counts = await client.attach(mailbox, 1), []
        while len(counts) < messages:
            counts += [one.count for one in await client.fetch(attachment, 100, 5.0)]
        assert counts == [1] * messages

    async def play():
        async with client_at(tmp_path, JETSTREAM) as client:
            boxes = [kind(f"m{at}") for at in range(mailboxes)]
            for mailbox in boxes:
                await client.ensure(mailbox)
                for _ in range(messages):
                    await client.publish(mailbox.topic, b"x" * size, message_id="")
            await asyncio.gather(*(drain(client, mailbox) for mailbox in boxes))
            assert client._connection._client.stats["reconnects"] == 0

    asyncio.run(asyncio.wait_for(play(), 100))


@pytest.mark.real
@pytest.mark.field("L3")
def test_pulls_that_began_before_other_attachments_count_towards_max_pending(tmp_path, monkeypatch):
    asked = []

    async def unanswered(self, left_s):
        asked.append(self._max_bytes)
        return await self._wait(60)

    async def play():
        async with connected(tmp_path) as client:
            monkeypatch.setattr(pull.Pull, "_pull", unanswered)
            fetches = []
            for at in range(10):
                await client.ensure(mailbox := shared(f"m{at}"))
                attachment = await client.attach(mailbox, 1)
                fetches.append(asyncio.create_task(client.fetch(attachment, 100, 60.0)))
            await until(lambda: attachment._end is not None)
            assert len(asked) > 3 and sum(asked) < 64 << 20
            for fetch in fetches:
                fetch.cancel()
            await asyncio.wait(fetches)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L3")
def test_repairs_read_large_messages_within_the_default_max_pending(tmp_path):
    async def play():
        async with client_at(tmp_path, JETSTREAM) as client:
            boxes = [shared(f"m{at}") for at in range(14)]
            for mailbox in boxes:
                await client.ensure(mailbox)
                await client.publish(mailbox.topic, b"x" * (8 << 20), message_id="")
                assert await client.fetch(await client.attach(mailbox, 1), 1, 60.0)
            repairs = (client._mailboxes.reclaim(one, lambda _: HAND_BACK) for one in boxes)
            assert await asyncio.gather(*repairs) == [1] * len(boxes)
            assert client._connection._client.stats["reconnects"] == 0

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L3")
def test_among_many_pulls_a_large_message_arrives_and_requeues_keep_their_order(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            boxes = [shared(f"m{at}") for at in range(24)]
            for mailbox in boxes:
                await client.ensure(mailbox)
            attachment, *_ = [await client.attach(mailbox, 0) for mailbox in boxes]
            fetching = asyncio.create_task(client.fetch(attachment, 1, 10.0))
            await until(lambda: attachment._number == 2)  # it waits, with a small limit
            for letter in b"abc":
                await client.publish(boxes[0].topic, bytes([letter]) * (1 << 20), message_id="")
            taken = list(await fetching)
            while len(taken) < 3:
                taken += await client.fetch(attachment, 3, 10.0)
            assert [one.count for one in taken] == [1, 1, 1]
            await client.settle([(one, Requeue()) for one in taken])
            assert [body[0] for body in await work(client, attachment, 3)] == list("abc")

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L15")
def test_the_second_reader_of_a_paused_mailbox_pauses_between_pulls(tmp_path, monkeypatch):
    monkeypatch.setattr(pull, "WARN_AFTER", 3)

    async def play():
        async with connected(tmp_path) as client:
            await client.ensure(shared())
            later = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
            verb = f"CONSUMER.PAUSE.{names.NOTIFICATIONS}.{names.consumer(shared())}"
            await client._api.call(verb, {"pause_until": later})
            await send(client, shared(), "a")
            readers = [await client.attach(shared(), 0) for _ in range(2)]
            while "broker_pull_refused" not in [line["event"] for line in logs]:
                before = sum(one._number for one in readers)
                await asyncio.gather(*(client.fetch(one, 10, 0.6) for one in readers))
                assert sum(one._number for one in readers) - before < 20
            await client._api.call(verb)
            assert bodies(await client.fetch(readers[1], 10, 5.0)) == ["a"]

    with capture_logs() as logs:
        asyncio.run(asyncio.wait_for(play(), 30))


class ShortListing(NatsConnection):
    """Answers like a cluster with pages of four, in which some consumers do not report."""

    def __init__(self, consumers, silent):
        self._consumers, self._silent = consumers, silent
        self.silences = Silences(lambda: False)

    async def request(self, subject, body=b"", **_):
        page = self._consumers[json.loads(body)["offset"] :][:4]
        answer = {"total": len(self._consumers), "limit": 4}
        answer["consumers"] = [name for name in page if name not in self._silent]
        answer["missing"] = [name for name in page if name in self._silent]
        return NatsMessage(subject, "", json.dumps(answer).encode(), {})


@pytest.mark.field("L16")
def test_a_listing_names_each_mailbox_once_or_fails():
    announcers = [f"announce_{at}" for at in range(5)]
    durables = [names.consumer(shared(str(at))) for at in range(6)]

    async def listed(silent):
        api = Api(ShortListing(announcers + durables, silent))
        return [name async for name in api.pages("CONSUMER.LIST.S", "consumers")]

    assert asyncio.run(listed(announcers)) == durables
    with pytest.raises(Unavailable, match="did not report 1 of the mailboxes"):
        asyncio.run(listed([*announcers, durables[4]]))


@pytest.mark.field("L19")
@pytest.mark.parametrize(("fraction", "micros"), [("", 0), (".5", 500_000), (".123456789", 123456)])
def test_the_servers_timestamps_are_read(fraction, micros):
    assert timestamp(f"2026-01-02T03:04:05{fraction}Z") == datetime(
        2026, 1, 2, 3, 4, 5, micros, UTC
    )


async def subjects(client, stream):
    return sorted((await client._api.call(f"STREAM.INFO.{stream}"))["config"]["subjects"])


@pytest.mark.real
@pytest.mark.field("L13")
def test_other_applications_keep_their_subjects(tmp_path):
    async def play():
        async with client_at(tmp_path, JETSTREAM) as client:
            await client.publish("crewlet.orders.seen", b"x", message_id="1")
            for subject in ("orders", "orders.count", "dlq.orders"):
                with pytest.raises(NoResponders):
                    await client._connection.request(subject, wait_s=5)
            theirs = {"name": "THEIRS", "subjects": ["orders.>", "dlq.orders.>"]}
            await client._api.call("STREAM.CREATE.THEIRS", theirs)
            with pytest.raises(BrokerRefused, match="its own account"):
                await client.publish("orders.seen", b"x", message_id="2")
            await client._api.call("STREAM.DELETE.THEIRS")
            bare = Mailbox("orders.seen", "billing")
            await client.ensure(bare)
            await send(client, bare, "a")
            (one,) = await client.fetch(await client.attach(bare, 0), 1, 5.0)
            await client.settle([(one, Dead("poison"))])
            assert [letter.mailbox for letter in await client.dead_letters(5)] == [bare]
            assert await subjects(client, names.DLQ) == ["dlq.crewlet.>"]

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L13")
def test_streams_with_the_subjects_of_earlier_versions_stay_readable(tmp_path):
    widest = ["crewlet.shop.>", "shop", "shop.>"]
    headers = {dead_letters.TOPIC: "shop.orders", dead_letters.GROUP: "billing"}

    async def set_subjects(client, stream, wanted):
        config = (await client._api.call(f"STREAM.INFO.{stream}"))["config"]
        await client._api.call(f"STREAM.UPDATE.{stream}", config | {"subjects": wanted})

    async def play():
        async with plain_server(tmp_path, JETSTREAM) as address:
            async with started(JetStreamBroker(address)) as old:
                await old.publish("shop.orders", b"x", message_id="1")
                await set_subjects(old, names.DLQ, ["dlq.>"])
                await old._api.ask("dlq.shop.orders.billing.0123", b"old", headers=headers)
            async with started(JetStreamBroker(address)) as new:
                await new.publish("crewlet.shop.orders", b"x", message_id="2")
                assert await subjects(new, "CREWLET_NS_SHOP") == widest
                assert [letter.body for letter in await new.dead_letters(5)] == [b"old"]
                await set_subjects(new, names.DLQ, [topics.DEAD_LETTERS])  # as the guide suggests
                assert [letter.body for letter in await new.dead_letters(5)] == [b"old"]

    asyncio.run(play())
