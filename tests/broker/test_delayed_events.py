"""Events that are published while the disk of a real server is almost full."""

import asyncio
from datetime import UTC, datetime

import pytest
from structlog.testing import capture_logs

from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker import open_broker
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.server import space
from crewlet.broker.settings import StreamSettings
from tests.broker.test_state_logs import GIB, MIB, until

pytestmark = pytest.mark.real


async def started(folder):
    return await open_broker(StreamSettings(store_dir="b"), node_id="a", data_dir=folder)


async def publish(broker, body):
    await broker.publish(topics.event("note"), body, message_id=body[:1].decode())


async def publish_without_room(broker, monkeypatch, bodies):
    monkeypatch.setattr(space, "disk_usage", lambda _: (GIB, 0, 100 * MIB))
    await until(lambda: broker._server.space.scarce)
    for body in bodies:
        await publish(broker, body)
    assert await stored(broker) == []
    monkeypatch.setattr(space, "disk_usage", lambda _: (GIB, 0, GIB))
    await until(lambda: not broker._server.space.scarce)


async def stored(broker):
    pages = broker.retained(topics.EVENTS, datetime(2020, 1, 1, tzinfo=UTC))
    return [body async for page in pages for body in page]


@pytest.mark.parametrize("then", ["read", "publish", "restart"])
def test_they_are_stored_in_order_when_there_is_room(then, tmp_path, monkeypatch):
    async def play():
        broker = await started(tmp_path)
        post = broker._posting.post
        outages = [Unavailable("the server restarts")]

        async def post_after_outage(*args):
            if outages:
                raise outages.pop()
            return await post(*args)

        try:
            monkeypatch.setattr(broker._posting, "post", post_after_outage)
            await publish_without_room(broker, monkeypatch, [b"a", b"b"])
            if then == "publish":
                await publish(broker, b"c")
            if then == "restart":
                await broker.stop()
                broker = await started(tmp_path)
            return b"".join(await stored(broker))
        finally:
            await broker.stop()

    assert asyncio.run(play()) == (b"abc" if then == "publish" else b"ab")


def test_those_beyond_the_limit_are_counted_as_lost(tmp_path, monkeypatch):
    async def play():
        broker = await started(tmp_path)
        try:
            await publish_without_room(broker, monkeypatch, [b"aaa", b"bbb", b"c"])
            return await stored(broker)
        finally:
            await broker.stop()

    monkeypatch.setattr("crewlet.broker.delayed_events.MAX_BYTES", 4)
    with capture_logs() as logs:
        assert asyncio.run(play()) == [b"aaa", b"c"]
    assert [one["events_lost"] for one in logs if "events_lost" in one] == [1]


def test_those_that_wait_at_a_stop_are_counted_as_lost(tmp_path, monkeypatch):
    async def play():
        broker = await started(tmp_path)
        try:
            monkeypatch.setattr(space, "disk_usage", lambda _: (GIB, 0, 100 * MIB))
            await until(lambda: broker._server.space.scarce)
            for body in (b"aaa", b"bbb", b"c"):
                await publish(broker, body)
        finally:
            await broker.stop()
        await broker.stop()

    monkeypatch.setattr("crewlet.broker.delayed_events.MAX_BYTES", 4)
    with capture_logs() as logs:
        asyncio.run(play())
    assert [one["events_lost"] for one in logs if "events_lost" in one] == [3]


@pytest.mark.parametrize("loss", ["", "the limit", "a stop"])
def test_a_loss_is_on_record_after_a_restart(tmp_path, monkeypatch, loss):
    async def play():
        broker = await started(tmp_path)
        try:
            await publish_without_room(
                broker, monkeypatch, [b"aaaaa" if loss == "the limit" else b"a"]
            )
            if loss == "a stop":
                monkeypatch.setattr(space, "disk_usage", lambda _: (GIB, 0, 100 * MIB))
                await until(lambda: broker._server.space.scarce)
                await publish(broker, b"b")
            await broker.stop()
            monkeypatch.undo()
            broker = await started(tmp_path)
            await stored(broker)
            return await broker.store.get(CONFIG, "events.lost") is not None
        finally:
            await broker.stop()

    monkeypatch.setattr("crewlet.broker.delayed_events.MAX_BYTES", 4)
    assert asyncio.run(play()) == bool(loss)
