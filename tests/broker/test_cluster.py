"""Three embedded servers form a cluster that loses no acknowledged write when a leader dies."""

import asyncio
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from actors.delivery import Requeue
from actors.ports import Unavailable
from actors.retry import is_brief
from crewlet.broker.coordination.store import CLAIMS, LEASES, Conflict
from crewlet.broker.factory import open_broker
from crewlet.broker.jetstream import client as patience
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire import silences
from crewlet.broker.server import files as server_files
from crewlet.broker.server.config import ServerSpec, configuration
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import ClusterSettings, StreamSettings, membership
from crewlet.errors import BrokerRefused, ConfigError, NodeRefused, StoreUnavailable
from tests.broker.cluster import (
    SECRET,
    Cluster,
    answered,
    client_of,
    free_ports,
    leader_in,
    stop_all,
)
from tests.broker.real import (
    bodies,
    box,
    done,
    eventually,
    files_in,
    freeze,
    frozen,
    send,
    serving,
    shared,
)

MESSAGES = 200
WRITES = 40

STOPPED_S = 16.0
"""Time for two unanswered pings, 5 s apart, and the third check that drops the client."""


@pytest.fixture(scope="module")
def started(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    runner.run(cluster.start())
    yield cluster
    runner.run(cluster.stop())


@pytest.fixture
def cluster(runner: asyncio.Runner, started: Cluster) -> Cluster:
    """The module's cluster, once it has recovered from the kills of earlier tests."""
    runner.run(started.recovered())
    return started


@pytest.mark.real
@pytest.mark.certifies(9)
def test_streams_and_durables_have_three_replicas(runner: asyncio.Runner, cluster: Cluster) -> None:
    async def play() -> None:
        clients = [cluster.client(at) for at in range(3)]
        await asyncio.gather(*(client.start() for client in clients))
        try:
            mailbox = shared("three")
            assert await clients[0].ensure(mailbox) is True
            assert await clients[1].ensure(mailbox) is False
            info = await clients[2]._mailboxes.info(mailbox)
            assert info is not None and not info["config"].get("mem_storage")
            assert len(info["cluster"]["replicas"]) == 2
            for stream in (names.AGENT, names.bucket(CLAIMS.name), names.bucket(LEASES.log)):
                config = (await clients[0]._api.call(f"STREAM.INFO.{stream}"))["config"]
                assert (config["num_replicas"], config["storage"]) == (3, "file"), stream
            await clients[1].publish(mailbox.topic, b"a", message_id="three/a")
            attachment = await clients[2].attach(mailbox, 1)
            taken = list(await clients[2].fetch(attachment, 5, 10.0))
            assert bodies(taken) == ["a"]
            await clients[2].settle(done(taken))
        finally:
            await stop_all(clients)

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(9, 34, 39)
def test_a_pull_of_one_returns_the_requeued_head(runner: asyncio.Runner, cluster: Cluster) -> None:
    """With replicas, the status that ends a pull can overtake the pull's message."""

    async def play() -> None:
        client = cluster.client(0)
        await client.start()
        try:
            for number in range(5):
                mailbox = shared(f"one-{number}")
                await client.ensure(mailbox)
                attachment = await client.attach(mailbox, 1)
                await send(client, mailbox, "a", "b", "c")
                for count in range(1, 9):
                    (one,) = await client.fetch(attachment, 1, 10.0)
                    assert (one.body, one.count) == (b"a", count)
                    await client.settle([(one, Requeue())])
                assert bodies(list(await client.fetch(attachment, 2, 10.0))) == ["a", "b"]
        finally:
            await client.stop()

    runner.run(play())


@pytest.mark.real
def test_a_write_without_a_majority_passes_for_an_election_only_at_first(
    runner: asyncio.Runner, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(silences, "ELECTION_S", 6.0)  # one write tries for 5 s

    async def play() -> None:
        client = cluster.client(0)
        await client.start()
        try:
            await client.store.put(CLAIMS, "before", b"1")
            briefs = []
            async with frozen(*cluster.servers[1:]):
                for key in ("first", "second"):
                    with pytest.raises(StoreUnavailable) as failed:
                        await client.store.put(CLAIMS, key, b"1")
                    briefs.append(is_brief(failed.value))
            assert briefs == [True, False]
            await answered(lambda: client.ensure(box("after-the-silence")))
        finally:
            await client.stop()

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(9, 48)
def test_a_publish_survives_the_death_of_the_leader(
    runner: asyncio.Runner, cluster: Cluster
) -> None:
    """Each publish is repeated under its id until it is acknowledged, and is stored once."""

    mailbox = box("survives")

    async def publish(client: JetStreamBroker, number: int) -> None:
        body, id = b"%03d" % number, f"survives/{number}"
        await answered(lambda: client.publish(mailbox.topic, body, message_id=id))

    async def play() -> None:
        client = cluster.client(0)
        await client.start()
        await client.ensure(mailbox)
        leader = await cluster.leader_of(client, names.AGENT)
        writer = cluster.client((leader + 1) % 3)
        await writer.start()
        try:
            work = [asyncio.create_task(publish(writer, n)) for n in range(MESSAGES // 2)]
            await asyncio.wait(work, return_when=asyncio.FIRST_COMPLETED)
            cluster.kill(leader)
            work += [
                asyncio.create_task(publish(writer, n)) for n in range(MESSAGES // 2, MESSAGES)
            ]
            async with asyncio.timeout(40):
                await asyncio.gather(*work)
            attachment = await answered(lambda: writer.attach(mailbox, 1))
            seen: dict[int, str] = {}  # by position
            async with asyncio.timeout(60):
                while len(seen) < MESSAGES:
                    taken = list(await answered(lambda: writer.fetch(attachment, 100, 2.0)))
                    seen |= {one.position: one.body.decode() for one in taken}
                    await writer.settle(done(taken))
            for one in await answered(lambda: writer.fetch(attachment, 5, 0.3)):
                assert one.position in seen
            assert sorted(seen.values()) == [f"{n:03}" for n in range(MESSAGES)]
        finally:
            await stop_all([client, writer])

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(9)
def test_a_waiting_pull_continues_when_its_durables_leader_dies(
    runner: asyncio.Runner, cluster: Cluster
) -> None:
    """A later message arrives promptly, whether or not the pull outlived its leader."""

    async def play() -> None:
        mailbox, first = shared("parked"), cluster.client(0)
        await first.start()
        await first.ensure(mailbox)
        info = await first._mailboxes.info(mailbox)
        assert info is not None
        leader = leader_in(info)
        reader = cluster.client((leader + 1) % 3)

        async def has_leader() -> bool:
            info = await reader._mailboxes.info(mailbox)
            return bool(info and info["cluster"].get("leader"))

        await reader.start()
        try:
            attachment = await reader.attach(mailbox, 1)
            await send(reader, mailbox, "early")  # the first pull may end soon by itself
            await reader.settle(done(list(await reader.fetch(attachment, 1, 10.0))))
            fetch = asyncio.create_task(reader.fetch(attachment, 5, 60.0))
            await asyncio.sleep(0.5)  # it is parked at the leader
            cluster.kill(leader)
            async with asyncio.timeout(50):
                await answered(
                    lambda: reader.publish(mailbox.topic, b"later", message_id="parked/1")
                )
                # The durable has an election of its own, which takes as long as the servers like.
                while not await answered(has_leader):
                    await asyncio.sleep(0.1)
                began = asyncio.get_running_loop().time()
                assert bodies(list(await fetch)) == ["later"]
            assert asyncio.get_running_loop().time() - began < 10
        finally:
            await stop_all([first, reader])

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(9)
def test_confirmed_store_writes_survive_the_death_of_the_leader(
    runner: asyncio.Runner, cluster: Cluster
) -> None:
    async def play() -> None:
        client = cluster.client(0)
        await client.start()
        leader = await cluster.leader_of(client, names.bucket(LEASES.log))
        writer = cluster.client((leader + 1) % 3)
        await writer.start()
        yes, unknown = set[str](), set[str]()

        async def write(key: str) -> None:
            try:
                await writer.store.create(LEASES, key, key.encode())
            except StoreUnavailable:
                unknown.add(key)
            else:
                yes.add(key)

        try:
            keys = [f"seat.{number}" for number in range(WRITES)]
            work = []
            for at, key in enumerate(keys):
                work.append(asyncio.create_task(write(key)))
                if at == WRITES // 4:
                    cluster.kill(leader)
                await asyncio.sleep(0.02)
            await asyncio.gather(*work)
            assert yes, "nothing was decided at all"

            async def answers() -> bool:
                try:
                    return bool(await writer.store.list(LEASES, "seat."))
                except StoreUnavailable:
                    return False

            await eventually(answers, 30.0)
            await writer.store.put(LEASES, "seat.last", b"")  # ordered after all pending writes
            there = {entry.key: entry for entry in await writer.store.list(LEASES, "seat.")}
            assert yes <= there.keys() <= yes | unknown | {"seat.last"}
            for key in yes:
                assert there[key].value == key.encode()
                with pytest.raises(Conflict):
                    await writer.store.create(LEASES, key, b"another value")
        finally:
            await stop_all([client, writer])

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(10)
def test_a_node_without_data_dials_the_members(
    runner: asyncio.Runner, cluster: Cluster, tmp_path: Path
) -> None:
    """The node also continues when the member that it is connected to dies."""

    async def play() -> None:
        urls = [f"nats://crewlet-member:{SECRET}@127.0.0.1:{port}" for port in cluster.client_ports]
        settings = StreamSettings(type="nats", url=",".join(urls), replicas=3)
        broker = await open_broker(settings, node_id="edge", data_dir=tmp_path)
        try:
            mailbox = box("edge")
            await broker.ensure(mailbox)
            attachment = await broker.attach(mailbox, 1)
            cluster.kill(0)
            await answered(lambda: broker.publish(mailbox.topic, b"a", message_id="edge/a"))
            assert bodies(list(await broker.fetch(attachment, 5, 20.0))) == ["a"]
            assert list(tmp_path.iterdir()) == []
        finally:
            await broker.stop()

    runner.run(asyncio.wait_for(play(), 60))


@pytest.mark.real
@pytest.mark.certifies(5, 9)
def test_the_secret_is_on_no_command_line_and_in_no_file(cluster: Cluster) -> None:
    derived = membership(ClusterSettings(peers=("a:1",), secret=SECRET), "n").route_password
    for server in cluster.servers:
        assert server.pid is not None
        command = " ".join(psutil.Process(server.pid).cmdline())
        assert SECRET not in command and derived not in command
    for path, _, held in files_in(cluster.folder):
        assert SECRET.encode() not in held and derived.encode() not in held, path
    member = membership(ClusterSettings(peers=("a:1",), secret=SECRET), "n")
    assert SECRET not in repr(member) and SECRET not in repr(member.settings)


@pytest.mark.real
@pytest.mark.certifies(9)
def test_a_server_with_another_secret_cannot_join(runner: asyncio.Runner, cluster: Cluster) -> None:
    """The server finds no leader, and its client raises Unavailable."""

    async def play() -> None:
        (port,) = free_ports(1)
        stranger = cluster.other("node-4", port, "not-what-the-others-know")
        await stranger.start()
        try:
            with pytest.raises(Unavailable):
                await client_of(stranger, "node-4", patience_s=0.1).start()
        finally:
            await stranger.stop()

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(9)
def test_a_server_with_a_duplicate_name_is_refused_before_it_starts(
    runner: asyncio.Runner, cluster: Cluster, tmp_path: Path
) -> None:
    """This happens when a node file is copied together with its id."""

    async def play() -> None:
        (port,) = free_ports(1)
        settings = ClusterSettings(name="test", port=port, peers=cluster.peers, secret=SECRET)
        namesake = membership(settings, "node-1")
        server = EmbeddedServer(tmp_path / "copy", sync="interval", member=namesake)
        try:
            with pytest.raises(NodeRefused, match=f"{cluster.peers[0]} is already called 'node-1'"):
                await server.start()
            assert not server.log.exists()
        finally:
            await server.stop()

    runner.run(play())


@pytest.mark.real
@pytest.mark.certifies(9)
def test_two_servers_of_one_name_that_start_together_do_not_both_run(tmp_path: Path) -> None:
    ports = free_ports(3)
    peers = tuple(f"127.0.0.1:{port}" for port in ports)

    def server(port: int) -> EmbeddedServer:
        settings = ClusterSettings(name="test", port=port, peers=peers, secret=SECRET)
        return EmbeddedServer(tmp_path / str(port), member=membership(settings, "node-0"))

    async def play() -> None:
        both = [server(port) for port in ports[:2]]
        try:
            ends = await asyncio.gather(*(one.start() for one in both), return_exceptions=True)
            assert any("already called 'node-0'" in str(end) for end in ends)
            assert sum(one.pid is not None for one in both) < 2
        finally:
            await asyncio.gather(*(one.stop() for one in both))

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.certifies(9)
def test_a_member_refuses_the_folder_of_a_single_server(tmp_path: Path) -> None:
    """The cluster would start without the data in that folder."""

    async def play() -> None:
        cluster = Cluster(tmp_path)
        async with serving(tmp_path / "node-1") as alone:
            client = alone.client()
            await client.start()
            await client.stop()
        with pytest.raises(BrokerRefused, match="crewlet backup"):
            await cluster.servers[0].start()

    asyncio.run(play())


def test_a_members_configuration_is_private_and_admits_no_outsiders(tmp_path: Path) -> None:
    server_files.prepare_folder(tmp_path)
    cluster = ClusterSettings(peers=("a:1", "b:1", "c:1"), secret=SECRET)
    member = membership(cluster, "node-1")
    server_files.write_config(tmp_path, configuration(ServerSpec("u", "p", member=member), -1))
    path = tmp_path / server_files.CONFIG
    text = path.read_text()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert 'host: "127.0.0.1"\nport: -1' in text, "clients of other machines were let in unasked"
    assert SECRET not in text and text.count(member.route_password) == 4
    assert "no_advertise: true" in text and 'server_name: "node-1"' in text
    assert 'ping_interval: "5s"\nping_max: 2' in text
    assert "leafnodes" not in text and "domain" not in text, "leaves were let in unasked"


@pytest.mark.parametrize(
    "secret", ["", "short", "with a space in it", 'a"quote-and-16-more', "é" * 20]
)
def test_an_invalid_secret_is_refused(secret: str, tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_text(secret)
    file.chmod(0o600)
    with pytest.raises(ConfigError, match="openssl"):
        membership(ClusterSettings(secret_file=str(file)), "n")


def test_a_secret_may_come_from_a_private_file(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_text(f"{SECRET}\n")
    file.chmod(0o640)
    settings = ClusterSettings(secret_file=str(file))
    with pytest.raises(ConfigError, match="chmod 600"):
        membership(settings, "n")
    file.chmod(0o600)
    assert membership(settings, "n").secret == SECRET
    with pytest.raises(ConfigError, match="cannot be read"):
        membership(ClusterSettings(secret_file=str(tmp_path / "none")), "n")


@pytest.mark.real
def test_waiting_for_the_cluster_is_logged(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(patience, "RETRY_S", 0.001)
    monkeypatch.setattr(patience, "LOG_EVERY_S", 0.004)
    events: list[str] = []
    monkeypatch.setattr(patience.log, "warning", lambda event, **_: events.append(event))
    tries = iter(range(30))

    async def work() -> None:
        if next(tries) < 20:
            raise Unavailable("no leader yet")

    async def hopeless() -> None:
        raise Unavailable("no leader ever")

    asyncio.run(patience.wait_for_cluster(work, 10.0))
    assert events and set(events) == {"broker_waits_for_its_cluster"}
    with pytest.raises(Unavailable, match="ever"):
        asyncio.run(patience.wait_for_cluster(hopeless, 0.0))


@pytest.mark.long
def test_the_server_drops_the_pulls_of_a_stopped_client(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real:
            client = real.client()
            await client.start()
            await client.ensure(shared())
            reader = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "tests.broker.stopped_reader"),
                *(real.server.url, str(real.server.address.password)),
                stdout=asyncio.subprocess.PIPE,
            )
            try:
                assert reader.stdout is not None and b"ready" in await reader.stdout.readline()
                await asyncio.sleep(0.5)  # its pull is on its way
                await freeze(reader.pid)
                await asyncio.sleep(STOPPED_S)
                await client.publish(shared().topic, b"x", message_id="x")
                await asyncio.sleep(0.5)
                (state,) = await client.list(shared().topic)
                assert (state.waiting, state.in_flight) == (1, 0)
            finally:
                reader.kill()
                await reader.wait()
                await client.stop()

    asyncio.run(play())
