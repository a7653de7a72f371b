"""State logs on real servers: stream settings, limits, operator actions and failures."""

import asyncio
import contextlib
from functools import partial

import pytest

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.factory import open_broker
from crewlet.broker.jetstream.state_logs import follower as state_log_follower
from crewlet.broker.jetstream.state_logs.requests import append_refusal
from crewlet.broker.jetstream.wire.api import ApiError
from crewlet.broker.logs import (
    Appended,
    LogMissing,
    LogRefused,
    LogUnreachable,
    NoQuorum,
    WrongSequence,
)
from crewlet.broker.server import space
from crewlet.broker.settings import StreamSettings
from crewlet.testing.conformance.state_logs import MIB, Log
from tests.broker.cluster import Cluster, answered, stop_all
from tests.broker.real import connected, eventually, frozen, until
from tests.broker.servers import JETSTREAM, plain_server, proxied
from tests.broker.test_account_limits import account, client_at, server_limits

GIB = 2**30


async def created(client, domain="tracker", max_bytes=64 * MIB):
    log = Log(client, domain, max_bytes)
    await log.logs.ensure(log.spec)
    return log


async def config_of(client, stream):
    return (await client._api.call(f"STREAM.INFO.{stream}"))["config"]


async def consumers_of(client, stream):
    return (await client._api.call(f"CONSUMER.NAMES.{stream}"))["consumers"]


@pytest.mark.real
def test_operators_cannot_delete_a_record_and_a_sealed_log_stays_readable(tmp_path):
    async def play():
        async with connected(tmp_path, memory=False) as client:
            log = await created(client)
            await log.add("a")
            config = await config_of(client, log.stream)
            assert (config["storage"], config["allow_direct"]) == ("file", False)
            with pytest.raises(ApiError):
                await client._api.call(f"STREAM.MSG.DELETE.{log.stream}", {"seq": 1})
            await client._api.call(f"STREAM.UPDATE.{log.stream}", config | {"sealed": True})
            for call in (
                partial(log.add, "a"),
                partial(log.logs.purge, log.stream, below=2),
                partial(log.logs.set_capacity, log.stream, GIB),
            ):
                with pytest.raises(LogRefused, match="sealed"):
                    await call()
            await log.logs.ensure(log.spec)
            await (await log.follow()).until(1)

    asyncio.run(play())


@pytest.mark.real
def test_a_stream_that_would_drop_records_is_refused_by_field(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            log = await created(client)
            config = await config_of(client, log.stream)
            for field, value in {"discard": "old", "max_age": 10**13, "max_msgs": 5}.items():
                await client._api.call(f"STREAM.UPDATE.{log.stream}", config | {field: value})
                with pytest.raises(LogRefused, match=field):
                    await log.logs.ensure(log.spec)

    asyncio.run(play())


@pytest.mark.real
def test_a_follower_doubts_when_its_consumer_or_stream_is_deleted(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            log = await created(client)
            closed = await log.follow()
            await closed.follower.close()

            async def deleted():
                return not await consumers_of(client, log.stream)

            await eventually(deleted)
            first = await log.follow()
            (name,) = await consumers_of(client, log.stream)
            await client._api.call(f"CONSUMER.DELETE.{log.stream}.{name}")
            await first.until(doubts=1)
            second, before = await log.follow(), await log.logs.state(log.stream)
            await log.add("a")
            await second.until(1)
            await client._api.call(f"STREAM.DELETE.{log.stream}")
            await second.until(doubts=1)
            with pytest.raises(LogMissing):
                await log.add("a")
            assert (await log.logs.ensure(log.spec)).identity != before.identity
            assert (first.seqs, first.doubts, second.doubts) == ([], 1, 1)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.parametrize(("astray", "seqs", "doubts"), [(3, [1], 0), (1000, [], 1)])
def test_a_follower_waits_a_moment_for_the_way_to_its_new_consumer(
    astray, seqs, doubts, tmp_path, monkeypatch
):
    async def play():
        async with connected(tmp_path) as client:
            log = await created(client)
            await log.add("a")
            connection = client._api.connection
            send = connection.send
            wrong = ["no.responder"] * astray

            def send_astray(subject, *args, **options):
                is_early = wrong and f".MSG.NEXT.{log.stream}." in subject
                return send(wrong.pop() if is_early else subject, *args, **options)

            monkeypatch.setattr(connection, "send", send_astray)
            listener = await log.follow()
            await until(lambda: listener.entries or listener.doubts)
            assert (listener.seqs, listener.doubts) == (seqs, doubts)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.parametrize("then_more", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_follower_doubts_instead_of_skipping_a_lost_delivery(then_more, tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            log = await created(client)
            listener = await log.follow()
            subscriber, lost = listener.follower._subscriber, []
            deliver, subscriber.deliver = subscriber.deliver, lost.append
            await log.add("a")
            await until(lambda: any(message.data for message in lost))
            subscriber.deliver = deliver
            if then_more:
                await log.add("a")
            await listener.until(doubts=1)
            assert listener.seqs == []

    asyncio.run(play())


@pytest.mark.long
def test_a_follower_outlasts_its_pulls_and_their_byte_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(state_log_follower, "EXPIRY_S", 2)

    async def play():
        async with connected(tmp_path) as client:
            log = await created(client, max_bytes=GIB)
            for _ in range(70):
                await log.add("a", bytes(MIB))
            listener = await log.follow()
            await listener.until(70)
            await asyncio.sleep(5)  # two generations of pulls expire
            await log.add("a")
            await listener.until(71)
            assert (len(listener.entries), listener.doubts) == (71, 0)

    asyncio.run(play())


@pytest.mark.long
@pytest.mark.parametrize(
    ("config", "max_bytes"),
    [
        (account("jetstream { max_file: 1GB, max_ack_pending: 50 }"), GIB // 8),
        (account("jetstream { disk_max_stream_bytes: 50MB }"), 50 * MIB),
        ("max_payload: 8650752\njetstream { store_dir: store, max_file_store: 600MB }", GIB // 4),
        (server_limits("max_ack_pending: 5, duplicate_window: '90s', max_request_batch: 3"), GIB),
    ],
    ids=["account", "stream", "server", "batches"],
)
def test_two_logs_fit_into_the_limits_of_account_and_server(config, max_bytes, tmp_path):
    async def play():
        async with client_at(tmp_path, config) as client:
            for domain in ("tracker", "pages"):
                log = await created(client, domain, GIB)
                assert (await log.logs.state(log.stream)).max_bytes == max_bytes
                await log.fill("abcdefghijklmnop")
                await (await log.follow()).until(16)
            await client.ensure(Mailbox("crewlet.shop.orders", "readers"))

    asyncio.run(play())


@pytest.mark.real
def test_a_server_without_room_for_a_log_says_what_to_raise(tmp_path):
    async def play():
        async with client_at(tmp_path, account("jetstream { max_file: 4MB }")) as client:
            with pytest.raises(LogRefused, match="raise the storage limit"):
                await created(client)

    asyncio.run(play())


@pytest.mark.real
def test_a_released_queue_keeps_a_namespace_with_the_name_of_a_domain(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            old = client._topology._mail("CREWLET_NS_PAGES", list(topics.patterns_of("pages")))
            await client._api.call("STREAM.CREATE.CREWLET_NS_PAGES", old)
            log = await created(client, "pages")
            await client.publish("pages.viewed", b"", message_id="a")
            await client.publish("crewlet.pages.viewed", b"", message_id="b")
            assert await log.add("a") == Appended(1)

    asyncio.run(play())


@pytest.mark.real
def test_an_almost_full_disk_refuses_records_and_takes_barriers(tmp_path, monkeypatch):
    async def play():
        client = await open_broker(StreamSettings(store_dir="b"), node_id="a", data_dir=tmp_path)
        try:
            log = await created(client)
            monkeypatch.setattr(space, "disk_usage", lambda _: (GIB, 0, 100 * MIB))
            await until(lambda: client._server.space.scarce)
            with pytest.raises(LogRefused, match="disk is almost full"):
                await log.add("a")
            await log.logs.append(log.stream, topics.state_barrier("tracker"), b"")
        finally:
            await client.stop()

    asyncio.run(play())


@pytest.mark.parametrize("code", [0, 10077, 10158, 10164, 19999])
def test_an_answer_after_which_a_record_may_land_is_no_refusal(code):
    assert isinstance(append_refusal("LOG", ApiError(code, "store is closed")), NoQuorum)


@pytest.mark.real
def test_a_silent_server_is_unreachable_and_the_append_may_still_land(tmp_path):
    async def play():
        async with plain_server(tmp_path, JETSTREAM) as address, proxied(address) as (link, client):
            log = await created(client)
            link.hold()
            with pytest.raises(LogUnreachable):
                await log.logs.append(log.stream, log.subject("a"), b"", within_s=0.1)
            link.let_go()
            assert await log.last_instead("a", 0) == 1

    asyncio.run(play())


@pytest.mark.real
def test_a_single_server_checks_the_sequence_before_the_message_id(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            log = await created(client)
            await log.add("a", expect=0, message_id="op")
            with pytest.raises(WrongSequence):
                await log.add("a", expect=0, message_id="op")

    asyncio.run(play())


@contextlib.asynccontextmanager
async def three(folder):
    cluster = Cluster(folder)
    await cluster.start()
    clients = [cluster.client(at) for at in range(3)]
    try:
        await asyncio.gather(*(client.start() for client in clients))
        yield cluster, clients
    finally:
        await stop_all(clients)
        await cluster.stop()


async def stored(log, number):
    """Append record `number`, and repeat it until the cluster confirms it."""
    async with asyncio.timeout(60):
        while True:
            with contextlib.suppress(NoQuorum, LogUnreachable):
                return await log.add("a", expect=number - 1, message_id=str(number))
            await asyncio.sleep(0.05)


async def follow_to(log, last):
    """Follow as an applier does: from the last record again after each doubt."""
    seqs = []
    while len(seqs) < last:
        try:
            listener = await log.follow(seqs[-1] if seqs else 0)
        except NoQuorum, LogUnreachable:
            await asyncio.sleep(0.05)
            continue
        await until(lambda one=listener: one.doubts or last in one.seqs, 90)
        await listener.follower.close()
        seqs += listener.seqs
    return seqs


@pytest.mark.long
def test_a_cluster_replicates_a_log_and_checks_the_message_id_first(tmp_path):
    async def play():
        async with three(tmp_path) as (_, clients):
            log = await created(clients[0])
            assert (await config_of(clients[0], log.stream))["num_replicas"] == 3
            await log.add("a", expect=0, message_id="op")
            assert await log.add("a", expect=0, message_id="op") == Appended(1, duplicate=True)

    asyncio.run(play())


@pytest.mark.long
def test_followers_get_every_record_across_a_step_down_a_kill_and_a_freeze(tmp_path):
    async def play():
        async with three(tmp_path) as (cluster, clients):
            logs = [await created(client) for client in clients]
            stream = logs[0].stream
            following = asyncio.gather(*(follow_to(log, 4) for log in logs))
            await stored(logs[0], 1)
            await clients[0]._api.call(f"STREAM.LEADER.STEPDOWN.{stream}")
            await stored(logs[1], 2)
            cluster.kill(await answered(partial(cluster.leader_of, clients[0], stream)))
            await stored(logs[2], 3)
            await logs[0].state_when_back()
            leader = await answered(partial(cluster.leader_of, clients[0], stream))
            async with frozen(cluster.servers[leader]):
                await stored(logs[leader - 1], 4)
                assert await follow_to(logs[leader - 1], 4) == [1, 2, 3, 4]
            assert await following == [[1, 2, 3, 4]] * 3

    asyncio.run(play())


@pytest.mark.long
@pytest.mark.parametrize("survivor_leads", [True, False])
def test_a_server_without_a_majority_has_no_quorum(survivor_leads, tmp_path):
    async def play():
        async with three(tmp_path) as (cluster, clients):
            logs = [await created(client) for client in clients]
            leader = await cluster.leader_of(clients[0], logs[0].stream)
            left = leader if survivor_leads else leader - 1
            async with frozen(cluster.servers[left - 1], cluster.servers[(left + 1) % 3]):
                for _ in range(5):  # before and after the survivor has noticed
                    with pytest.raises(NoQuorum):
                        await logs[left].add("a", expect=0, message_id="1")
                for call in (logs[left].bounds, partial(logs[left].logs.at, logs[0].stream, 1)):
                    with pytest.raises(NoQuorum):
                        await call()
                with pytest.raises(LogUnreachable):
                    await logs[left - 1].add("a", expect=0, message_id="1")
            assert (await stored(logs[left], 1)).seq == 1

    asyncio.run(play())
