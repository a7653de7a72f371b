"""The configuration of streams and durables, and the configurations that are refused."""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from actors.delivery import Mailbox
from actors.system.virtual import run_virtual
from crewlet import topics
from crewlet.broker.coordination.store import CLAIMS
from crewlet.broker.factory import open_broker
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream import streams as topology
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.settings import ClusterSettings, LeafSettings, StreamSettings, checked
from crewlet.errors import BrokerRefused, ConfigError
from tests.broker.real import box, connected, eventually, send, serving, shared
from tests.broker.servers import plain_server, time_out_late_probes


async def _config(client: JetStreamBroker, stream: str) -> dict[str, Any]:
    config: dict[str, Any] = (await client._api.call(f"STREAM.INFO.{stream}"))["config"]
    return config


@pytest.mark.real
@pytest.mark.certifies(27, 28, 29, 30, 31)
def test_the_five_streams_have_their_retention_subjects_and_age(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path, memory=False) as client:
            for stream, retention, subjects, age_s in (
                (names.AGENT, "limits", topics.AGENT, 0),
                (names.NOTIFICATIONS, "interest", topics.NOTIFICATIONS, 0),
                (names.EVENTS, "limits", topics.EVENTS, 30 * 24 * 3600),
                (names.CONFIG, "limits", topics.CONFIG, 3600),
                (names.DLQ, "limits", topics.DEAD_LETTERS, 0),
            ):
                config = await _config(client, stream)
                assert config["retention"] == retention
                further = {names.AGENT: [topics.MARKERS], names.EVENTS: [topics.PACKS]}
                assert config["subjects"] == [subjects, *further.get(stream, ())]
                assert config["max_age"] == age_s * SECOND
                assert config["storage"] == "file"
                assert config["max_consumers"] > 1000

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.parametrize(("stored", "warned"), [(3, []), (topology.FORMAT, [names.DLQ])])
def test_an_age_of_dead_letters_is_a_warning_unless_the_migration_ends_it(
    tmp_path: Path, stored: int, warned: list[str]
) -> None:
    async def play() -> None:
        async with connected(tmp_path, memory=False) as client:
            for stream, change in (
                (names.AGENT, {"metadata": {topology.FORMAT_KEY: str(stored)}}),
                (names.DLQ, {"max_age": 30 * 24 * 3600 * SECOND}),
            ):
                config = await _config(client, stream)
                await client._api.call(f"STREAM.UPDATE.{stream}", config | change)
            with capture_logs() as logged:
                await client._topology.provision()
            assert [one["stream"] for one in logged if one["log_level"] == "warning"] == warned

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(29)
def test_the_age_of_events_is_a_setting(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            client = JetStreamBroker(real.server.address, event_retention_hours=2)
            await client.start()
            assert (await _config(client, names.EVENTS))["max_age"] == 2 * 3600 * SECOND
            assert (await _config(client, names.DLQ))["max_age"] == 0
            await client.stop()
            # A different age affects only capacity, so it is logged and the stream is kept.
            client = JetStreamBroker(real.server.address)
            await client.start()
            assert (await _config(client, names.EVENTS))["max_age"] == 2 * 3600 * SECOND
            await client.stop()

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(32)
@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("retention", "workqueue"),
        ("storage", "memory"),
        ("max_msgs", 10),
        ("max_bytes", 1000),
        ("max_age", 60 * SECOND * 10),
        ("max_msg_size", 1000),
        ("max_msgs_per_subject", 1),
        ("no_ack", True),
        ("discard", "new"),
        ("deny_purge", True),
        ("deny_delete", True),
        ("allow_direct", False),
    ],
)
def test_a_stream_that_would_lose_mail_is_refused_by_name(
    tmp_path: Path, field: str, value: object
) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            client = real.client()
            await client._connection.open(5)
            wanted = client._topology.streams()[0]
            await client._api.call(f"STREAM.CREATE.{names.AGENT}", wanted | {field: value})
            before = await _config(client, names.AGENT)
            with pytest.raises(BrokerRefused, match=f"{names.AGENT} has {field}"):
                await client.start()
            await client._connection.open(5)
            assert await _config(client, names.AGENT) == before
            await client._connection.close()

    asyncio.run(play())


@pytest.mark.certifies(32)
def test_fewer_replicas_than_configured_are_refused() -> None:
    wanted = topology.Topology(
        Api.__new__(Api), memory=False, replicas=3, event_retention_hours=1
    ).streams()[0]
    with pytest.raises(BrokerRefused, match="num_replicas 1"):
        topology.compare(wanted, wanted | {"num_replicas": 1})
    topology.compare(wanted, wanted | {"num_replicas": 5})


@pytest.mark.real
@pytest.mark.certifies(32)
def test_a_fleet_that_boots_at_once_makes_each_stream_once(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            clients = [real.client(f"n{at}") for at in range(6)]
            await asyncio.gather(*(client.start() for client in clients))
            made = await asyncio.gather(*(client.ensure(box()) for client in clients))
            assert made.count(True) >= 1
            assert len(await clients[0].list(">")) == 1
            await asyncio.gather(*(client.stop() for client in clients))

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(25, 26)
def test_a_new_namespace_gets_a_stream_on_demand(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path, memory=False) as client:
            receipt = await client.publish("crewlet.custom.a", b"x", message_id="1")
            assert receipt.position == 1
            config = await _config(client, "CREWLET_NS_CUSTOM")
            assert config["retention"] == "interest"
            mailbox = Mailbox("crewlet.custom.a", "group")
            await client.ensure(mailbox)
            await client.publish("crewlet.custom.a", b"y", message_id="2")
            (delivery,) = await client.fetch(await client.attach(mailbox, 1), 5, 5.0)
            assert delivery.body == b"y"
            for topic in ("other.a", "single", "crewlet.two", "agent.x", "dlq", "crewlet.dlq.x"):
                await client.publish(topic, b"x", message_id=topic)
            for alias in ("crewlet.Custom.a", "crewlet.cus-tom.a", "UPPER.a"):
                with pytest.raises(ValueError, match="namespace"):
                    await client.publish(alias, b"x", message_id="x")
            for wrong in ("", "a..b", "crewlet.agent.*.inbox", "crewlet.agent.>", "a b.c"):
                with pytest.raises(ValueError):
                    await client.publish(wrong, b"x", message_id="x")

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(25)
def test_a_stream_on_demand_that_was_deleted_is_made_again(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            mailbox = Mailbox("crewlet.custom.a", "group")
            assert await client.ensure(mailbox)
            await client._api.call("STREAM.DELETE.CREWLET_NS_CUSTOM")
            assert await client.ensure(mailbox)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(16, 43)
def test_a_seats_mailbox_gets_a_durable_when_it_is_read_without_a_lease(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path, memory=False) as client:
            mailbox = box()
            await client.ensure(mailbox)
            await client.attach(mailbox, 0)
            name = names.consumer(mailbox)
            assert name == f"shared_crewlet_agent_dev_inbox_{topics.digest(mailbox)}"
            info = await client._api.call(f"CONSUMER.INFO.{names.AGENT}.{name}")
            config = info["config"]
            assert config["ack_policy"] == "explicit"
            assert config["ack_wait"] == 1800 * SECOND
            assert config["max_deliver"] > 25
            assert config["filter_subject"] == mailbox.topic
            assert config["metadata"]["topic"] == mailbox.topic
            assert config["metadata"]["group"] == mailbox.group
            long = Mailbox(f"crewlet.agent.{'x' * 63}.inbox", "g" * 180)
            await client.ensure(long)
            assert len(names.consumer(long)) <= 180 + 2 + 12
            assert [state.mailbox for state in await client.list(long.topic)] == [long]

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(42)
def test_the_ack_window_is_a_setting_that_reaches_existing_mailboxes(tmp_path: Path) -> None:
    async def has_one_waiting(client: JetStreamBroker, mailbox: Mailbox) -> bool:
        """The server confirms a publish before it tells the consumers."""
        return (await client._mailboxes.info(mailbox))["num_pending"] == 1

    async def play() -> None:
        for window_s, expected_s in ((60, 60), (120, 120), (None, 120), (1800, 1800)):
            settings = StreamSettings(ack_window_s=window_s)
            client = await open_broker(settings, node_id="n1", data_dir=tmp_path)
            try:
                for mailbox, seconds in ((shared(), expected_s), (topics.inbound(), 20)):
                    if await client.ensure(mailbox):
                        await send(client, mailbox, "waits")
                    info = await client._mailboxes.info(mailbox)
                    assert info["config"]["ack_wait"] == seconds * SECOND
                    await eventually(partial(has_one_waiting, client, mailbox))
            finally:
                await client.stop()

    asyncio.run(play())


def test_the_memory_broker_takes_the_same_ack_window(tmp_path: Path) -> None:
    async def play() -> None:
        settings = StreamSettings(type="memory", ack_window_s=60)
        client = await open_broker(settings, node_id="n1", data_dir=tmp_path)
        await client.ensure(shared())
        await send(client, shared(), "unsettled")
        attachment = await client.attach(shared(), 0)
        for wait_s, count in ((1, 1), (59, 0), (2, 1)):
            assert len(await client.fetch(attachment, 1, wait_s)) == count
        await client.stop()

    run_virtual(play)


@pytest.mark.real
@pytest.mark.certifies(278)
def test_the_routers_mailbox_has_a_short_ack_window(tmp_path: Path) -> None:
    """All nodes read the router's mailbox, so only its ack window returns a dead node's
    messages."""

    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(topics.inbound())
            info = await client._mailboxes.info(topics.inbound())
            assert info is not None
            assert info["config"]["ack_wait"] == 20 * SECOND

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(43)
def test_a_foreign_durable_is_left_out_of_the_list(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(box())
            for name, metadata in (("stray", {}), ("liar", {"topic": box().topic, "group": "x"})):
                config = {
                    "durable_name": name,
                    "ack_policy": "explicit",
                    "filter_subject": box().topic,
                    "metadata": metadata,
                }
                await client._api.call(
                    f"CONSUMER.CREATE.{names.AGENT}.{name}.{box().topic}",
                    {"stream_name": names.AGENT, "config": config, "action": "create"},
                )
            assert [state.mailbox for state in await client.list(">")] == [box()]

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(43)
def test_a_list_is_complete_across_pages(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            handles = [f"seat-{at:04}" for at in range(600)]
            for start in range(0, 600, 50):
                await asyncio.gather(
                    *(client.ensure(shared(handle)) for handle in handles[start : start + 50])
                )
            listed = await client.list(topics.NOTIFICATIONS)
            assert [state.mailbox for state in listed] == sorted(shared(one) for one in handles)

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.real
@pytest.mark.certifies(8, 14)
def test_a_server_with_a_small_payload_is_refused_by_setting_and_number(tmp_path: Path) -> None:
    async def play() -> None:
        async with plain_server(tmp_path, "jetstream {}") as address:
            with pytest.raises(BrokerRefused, match="max_payload") as refusal:
                await JetStreamBroker(address).start()
            assert str(8 * 1024 * 1024) in str(refusal.value)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(8)
def test_a_server_without_jetstream_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_out_late_probes(monkeypatch)

    async def play() -> None:
        async with plain_server(tmp_path, "max_payload: 8650752") as address:
            with pytest.raises(BrokerRefused, match="JetStream"):
                await JetStreamBroker(address).start()

    asyncio.run(play())


@pytest.mark.real
def test_buckets_keep_one_value_for_their_age(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path, memory=False) as client:
            config = await _config(client, names.bucket(CLAIMS.name))
            assert config["max_age"] == 300 * SECOND
            assert config["max_msgs_per_subject"] == 1
            assert not config.get("allow_direct")

    asyncio.run(play())


THREE = ("a:6222", "10.0.0.2:6222", "[::1]:6222")


def _clustered(
    *peers: str, replicas: int = 3, name: str = "c", host: str = "::1", secret: str = "s" * 32
) -> StreamSettings:
    cluster = ClusterSettings(name=name, host=host, peers=peers, secret=secret)
    return StreamSettings(replicas=replicas, cluster=cluster)


def _ported(client_port: int, leaf_port: int = 0) -> StreamSettings:
    secret, leaves = "s" * 32, "t" * 32
    cluster = ClusterSettings(
        peers=THREE,
        secret=secret,
        client_port=client_port,
        leaf_port=leaf_port,
        leaf_secret=leaves,
    )
    return StreamSettings(replicas=3, cluster=cluster)


def _unhosted(*peers: str) -> StreamSettings:
    return StreamSettings(replicas=3, cluster=ClusterSettings(peers=peers, secret="s" * 32))


LEAF = LeafSettings(urls=("a:1", "b:1"), secret="s" * 32)


@pytest.mark.certifies(3, 8, 9)
@pytest.mark.parametrize(
    ("settings", "word"),
    [
        (StreamSettings(type="nats"), "url"),
        (StreamSettings(type="nats", url="http://secret@x"), "url"),
        (StreamSettings(url="nats://a"), "url"),
        (StreamSettings(type="memory", store_dir="x"), "store_dir"),
        (StreamSettings(replicas=3), "replicas"),
        (StreamSettings(type="nats", url="nats://a", replicas=2), "replicas"),
        (StreamSettings(event_retention_hours=0), "event_retention_hours"),
        (StreamSettings(ack_window_s=19), "seconds from 20 to 1800"),
        (StreamSettings(run_retention_hours=23), "hours from 24 to 720"),
        (StreamSettings(channel_retention_hours=23), "channel_retention_hours"),
        (StreamSettings(follower_retention_hours=721), "follower_retention_hours"),
        (_clustered("a:1", "b:1"), "1, 3 or 5"),
        (_clustered("a:1", "b:1", "c:1", "d:1"), "1, 3 or 5"),
        (_clustered(), "1, 3 or 5"),
        (_clustered("a:1", "b:1", "b:1"), "twice"),
        (_clustered("a:1", "b:1", "c"), "not a host:port"),
        (_clustered("a:1", "b:1", "c:70000"), "not a host:port"),
        (_clustered("a:1", replicas=3), "replicas"),
        (_clustered(*THREE, replicas=1), "replicas: 3"),
        (_clustered(*THREE, name='x"y'), "cluster.name"),
        (_clustered(*THREE, host='x"y'), "cluster.host"),
        (_ported(client_port=6222), "share one address"),
        (_ported(client_port=1, leaf_port=1), "share one address"),
        (_unhosted("a:1", "b:1", "10.0.0.3:1"), "cluster.host is .* write this member's"),
        (StreamSettings(leaf=LEAF), "names 2 members: write `replicas: 3`"),
        (StreamSettings(type="memory", cluster=ClusterSettings(peers=THREE)), "cluster"),
        (StreamSettings(store_dir="", replicas=3, cluster=ClusterSettings()), "store_dir"),
    ],
    ids=str,
)
def test_contradictory_settings_are_refused(settings: StreamSettings, word: str) -> None:
    with pytest.raises(ConfigError, match=word) as refusal:
        checked(settings)
    assert "secret" not in str(refusal.value)


def test_a_cluster_without_a_secret_says_how_to_get_one() -> None:
    with pytest.raises(ConfigError, match="CREWLET_CLUSTER_SECRET"):
        checked(_clustered(*THREE, secret=""))


def test_consistent_settings_are_accepted() -> None:
    for settings in (
        StreamSettings(),
        StreamSettings(store_dir="store", sync="interval"),
        StreamSettings(type="memory"),
        StreamSettings(type="nats", url="nats://u:p@a:4222, tls://b", replicas=3),
        _clustered(*THREE),
        _clustered("a:1", replicas=1),
        _clustered(*THREE, "d:1", "e:1"),
        _ported(client_port=4222, leaf_port=7422),
        _clustered("a:1", "b:1", "c:1", host="localhost"),
        _unhosted("127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"),
        _unhosted("[::1]:1", "[::1]:2", "[::1]:3"),
        StreamSettings(leaf=LEAF, replicas=3),
        StreamSettings(leaf=LeafSettings(urls=("a:1",), secret="s" * 32)),
    ):
        assert checked(settings) is settings
