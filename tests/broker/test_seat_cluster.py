"""Leased mailboxes on three servers, of which one is killed, stopped or behind."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Iterator
from functools import partial

import pytest
import structlog

from actors.delivery import Mailbox, Requeue
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import RECORD_BYTES
from tests.broker.cluster import Cluster, answered, leader_in, publish_all
from tests.broker.real import box, emptied, eventually, freeze, send, started, until, work

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

MAIL = [f"{number:04}" for number in range(300)]


@pytest.fixture(scope="module")
def cluster(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    runner.run(cluster.start())
    yield cluster
    runner.run(cluster.stop())


@contextlib.asynccontextmanager
async def _clients(cluster: Cluster) -> AsyncIterator[list[JetStreamBroker]]:
    """One client for each server, once all replicas are current. None may see a reset."""
    async with contextlib.AsyncExitStack() as stack:
        await until(lambda: all(server.ready for server in cluster.servers), 30.0)
        clients = [await stack.enter_async_context(started(cluster.client(at))) for at in range(3)]

        async def current() -> bool:
            info = await answered(lambda: clients[0]._api.call(f"STREAM.INFO.{names.AGENT}"))
            return sum(one["current"] for one in info["cluster"].get("replicas", ())) == 2

        await eventually(current, 60.0)
        with structlog.testing.capture_logs() as logs:
            yield clients
        assert "seat_stream_reset" not in [one["event"] for one in logs]


@contextlib.asynccontextmanager
async def _failed(cluster: Cluster, at: int, fault: str) -> AsyncIterator[None]:
    """The server is killed and restarted by its supervisor, or stopped until the block ends."""
    pid = cluster.servers[at].pid
    if fault == "killed":
        cluster.kill(at)
        yield
        return
    await freeze(pid)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


async def _server_of(client: JetStreamBroker, consumer: str) -> int:
    info = await client._api.call(f"CONSUMER.INFO.{names.AGENT}.{consumer}")
    return leader_in(info)


async def _announcer_elsewhere(client: JetStreamBroker, own: int) -> int:
    """Replace the client's announcer until it is on another server; returns that server."""
    announcements = client._seats.announcements
    while True:
        await until(lambda: announcements.live)
        if (at := await _server_of(client, announcements._consumer.name)) != own:
            return at
        announcements._replace()


@pytest.mark.certifies(287)
@pytest.mark.parametrize("fault", ["killed", "stopped"])
@pytest.mark.parametrize("role", ["announcer", "leader"])
def test_every_seat_gets_its_message_when_a_server_fails(
    runner: asyncio.Runner, cluster: Cluster, role: str, fault: str
) -> None:
    """One message a seat, so that a missed announcement is a message that never comes."""
    boxes = [box(f"{role}-{fault}-{number}") for number in range(60)]

    async def play() -> None:
        async with _clients(cluster) as clients:
            victim = await cluster.leader_of(clients[0], names.AGENT)
            own = (victim + 1) % 3
            owner = clients[own]
            for mailbox in boxes:
                await owner.ensure(mailbox)
            if role == "announcer":
                victim = await _announcer_elsewhere(owner, own)
            writer = clients[3 - own - victim]
            attachments = [await owner.attach(mailbox, 1) for mailbox in boxes]
            working = asyncio.gather(*(work(owner, one, 1, 90.0) for one in attachments))
            for mailbox in boxes[:20]:
                await send(writer, mailbox, "x")
            async with _failed(cluster, victim, fault):
                for mailbox in boxes[20:]:
                    await publish_all(writer, mailbox, ["x"])
                assert await working == [["x"]] * len(boxes)
                for mailbox in boxes:
                    await answered(lambda topic=mailbox.topic: emptied(owner, topic, 30.0))

    runner.run(play())


@pytest.mark.certifies(288)
def test_a_replica_that_is_behind_loses_and_skips_nothing(
    runner: asyncio.Runner, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The owner reads at a follower right after the leader has acknowledged its publish."""
    mailbox, stale = box("stale"), []

    async def play() -> None:
        async with _clients(cluster) as clients:
            owner = clients[(await cluster.leader_of(clients[0], names.AGENT) + 1) % 3]
            page = owner._history.page

            async def counted(*arguments):
                found, left = await page(*arguments)
                stale.append(not found)
                return found, left

            monkeypatch.setattr(owner._history, "page", counted)
            await owner.ensure(mailbox)
            attachment = await owner.attach(mailbox, 1)
            for body in map(str, range(5000)):
                await send(owner, mailbox, body)
                assert await work(owner, attachment, 1) == [body]
                if sum(stale) >= 10:
                    break
            assert any(stale), "no replica was behind: the test shows nothing"
            await emptied(owner, mailbox.topic)

    runner.run(play())


def test_a_listing_has_the_event_that_was_just_confirmed(
    runner: asyncio.Runner, cluster: Cluster
) -> None:
    """A client at the leader's server hears of it first, and may read from a follower."""

    async def play() -> None:
        async with _clients(cluster) as clients:
            leader = await answered(lambda: cluster.leader_of(clients[0], names.EVENTS))
            reader, topic = clients[leader], topics.event("listed")
            for body in map(str, range(5000)):
                await answered(partial(reader.publish, topic, body.encode(), message_id=body))
                assert await answered(partial(reader.recent, topic, 1)) == [(topic, body.encode())]

    runner.run(play())


@pytest.mark.certifies(44)
def test_the_largest_message_is_read_again_from_a_leader_on_another_server(
    runner: asyncio.Runner, cluster: Cluster
) -> None:
    mailbox, body = box("largest"), b"z" * RECORD_BYTES

    async def play() -> None:
        async with _clients(cluster) as clients:
            owner = clients[(await cluster.leader_of(clients[0], names.AGENT) + 1) % 3]
            await owner.ensure(mailbox)
            attachment = await owner.attach(mailbox, 1)
            await answered(lambda: owner.publish(mailbox.topic, body, message_id="largest"))
            for count in (1, 2):
                (one,) = await owner.fetch(attachment, 1, 30.0)
                assert one.count == count and one.body == body
                await owner.settle([(one, Requeue())])

    runner.run(play())


@pytest.mark.certifies(289)
@pytest.mark.parametrize("fault", ["killed", "stopped"])
@pytest.mark.parametrize("role", ["seats", "copy"])
def test_a_copy_misses_nothing_when_a_streams_leader_fails(
    runner: asyncio.Runner, cluster: Cluster, role: str, fault: str
) -> None:
    mailbox = box(f"copied-{role}-{fault}")
    audit = Mailbox(mailbox.topic, "audit")

    async def play() -> None:
        async with _clients(cluster) as clients:
            await clients[0].ensure(mailbox)
            await answered(lambda: clients[0].ensure(audit))
            stream = names.AGENT if role == "seats" else names.stream_for(audit)
            victim = await cluster.leader_of(clients[0], stream)
            owner, reader = clients[victim - 1], clients[victim - 2]
            attachment = await owner.attach(mailbox, 1)
            working = asyncio.create_task(work(owner, attachment, len(MAIL), 120.0))
            await publish_all(reader, mailbox, MAIL[:100])
            async with _failed(cluster, victim, fault):
                await publish_all(reader, mailbox, MAIL[100:])
                assert await working == MAIL
                await answered(lambda: emptied(owner, mailbox.topic, 90.0), 100.0)
                copy = await answered(lambda: reader.attach(audit, 0))
                assert await work(reader, copy, len(MAIL), 60.0) == MAIL

    runner.run(play())
