"""A client learns of every message in the seats' stream, whatever happens to its announcer."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.seats import announcements
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from tests.broker.real import SOON_S, Real, box, send, serving, started, until, work
from tests.broker.servers import Proxy, proxied

pytestmark = [pytest.mark.real, pytest.mark.certifies(287)]


class Scene:
    """An owner behind a proxy, and another client that publishes to its seats. Each message goes
    to a seat of its own: a later announcement for the same seat would hide a missed one."""

    def __init__(self, proxy: Proxy, owner: JetStreamBroker, peer: JetStreamBroker) -> None:
        self.proxy, self.owner, self.peer = proxy, owner, peer
        self._fetches: dict[str, asyncio.Task[list[str]]] = {}

    async def park(self, *handles: str, within_s: float = SOON_S) -> None:
        for handle in handles:
            await self.owner.ensure(box(handle))
            attachment = await self.owner.attach(box(handle), 1)
            self._fetches[handle] = asyncio.create_task(work(self.owner, attachment, 1, within_s))
        await self.caught_up()

    async def caught_up(self) -> None:
        last = await self.peer._topology.last_sequence(names.AGENT)
        await until(lambda: self.owner._seats.announcements.cursor == last)

    async def publish(self, *handles: str) -> None:
        for handle in handles:
            await send(self.peer, box(handle), handle)

    async def all_arrive(self) -> None:
        taken = await asyncio.gather(*self._fetches.values())
        assert taken == [[handle] for handle in self._fetches]

    @property
    def announcer(self) -> announcements._Consumer:
        consumer = self.owner._seats.announcements._consumer
        assert consumer is not None
        return consumer

    def drop_announcement(self, handle: str) -> list[NatsMessage]:
        """Lose the seat's announcement on its way from the present announcer."""
        subscriber, dropped = self.announcer.subscriber, []
        deliver = subscriber.deliver

        def lossy(message: NatsMessage) -> None:
            lost = receipts.is_receipt(message.reply) and message.subject == box(handle).topic
            (dropped.append if lost else deliver)(message)

        subscriber.deliver = lossy
        return dropped


@contextlib.asynccontextmanager
async def scene_on(real: Real) -> AsyncIterator[Scene]:
    async with proxied(real.server.address) as (proxy, owner), started(real.client()) as peer:
        yield Scene(proxy, owner, peer)


@pytest.fixture(scope="module")
def real(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Real]:
    real = Real(tmp_path_factory.mktemp("announcements"))
    runner.run(real.server.start())
    yield real
    runner.run(real.server.stop())


def test_an_announcement_lost_between_two_others_is_repeated(
    runner: asyncio.Runner, real: Real
) -> None:
    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("first", "middle", "last")
            dropped = scene.drop_announcement("middle")
            await scene.publish("first", "middle", "last")
            await scene.all_arrive()
            assert dropped

    runner.run(play())


def test_a_lost_last_announcement_is_noticed_by_the_heartbeat(
    runner: asyncio.Runner, real: Real
) -> None:
    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("tail")
            dropped = scene.drop_announcement("tail")
            await scene.publish("tail")
            await scene.all_arrive()
            assert dropped

    runner.run(play())


def test_a_deleted_announcer_is_replaced(runner: asyncio.Runner, real: Real) -> None:
    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("deleted")
            scene.proxy.hold()
            await scene.peer._api.call(f"CONSUMER.DELETE.{names.AGENT}.{scene.announcer.name}")
            await scene.publish("deleted")
            scene.proxy.let_go()
            await scene.all_arrive()

    runner.run(play())


def test_a_silent_announcer_is_replaced(
    runner: asyncio.Runner, real: Real, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This is how the death of the announcer's server looks from another server."""
    monkeypatch.setattr(announcements, "HEARTBEAT_S", 0.1)

    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("silent")
            scene.announcer.subscriber.deliver = lambda message: None
            await scene.publish("silent")
            await scene.all_arrive()

    runner.run(play())


def test_announcements_lost_with_the_connection_are_repeated(
    runner: asyncio.Runner, real: Real
) -> None:
    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("under-way", "meanwhile")
            scene.proxy.hold()
            await scene.publish("under-way")
            scene.proxy.cut()
            await scene.publish("meanwhile")
            scene.proxy.let_go()
            await scene.all_arrive()

    runner.run(play())


def test_a_reconnect_replaces_the_announcer_without_a_backoff(
    runner: asyncio.Runner, real: Real, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(announcements, "BACKOFF_S", (3600, 3600))

    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("reconnected")
            scene.proxy.cut()
            await scene.publish("reconnected")
            await scene.all_arrive()

    runner.run(play())


def test_a_delete_just_after_a_reconnect_waits_for_the_announcer(
    runner: asyncio.Runner, real: Real
) -> None:
    async def play() -> None:
        async with scene_on(real) as scene:
            mailbox, seats = box("deleted"), scene.owner._seats
            await scene.owner.ensure(mailbox)
            await scene.publish("deleted")
            prepare, reconnected = seats.announcements._prepare, asyncio.Event()

            async def prepare_slowly(wait_s: float) -> None:
                await asyncio.sleep(0.3)
                await prepare(wait_s)

            seats.announcements._prepare = prepare_slowly
            scene.owner._connection.on_up.append(reconnected.set)
            scene.proxy.cut()
            await reconnected.wait()
            assert await scene.owner.delete(mailbox) is True
            assert (await seats.counts(mailbox.topic))[1] == {}

    runner.run(play())


def test_announcements_continue_after_a_kill_of_the_server(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real, scene_on(real) as scene:
            await scene.park("before", "after")
            scene.proxy.hold()
            await scene.publish("before")
            await real.restart()
            await until(lambda: scene.peer.connected)
            await scene.publish("after")
            scene.proxy.cut()
            scene.proxy.let_go()
            await scene.all_arrive()

    asyncio.run(play())


def test_one_announcer_delivers_more_than_one_pull_holds(
    runner: asyncio.Runner, real: Real, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(announcements, "SILENT_BEATS", 1000)  # the proxy holds the heartbeats too

    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.owner.ensure(box("flood"))
            await scene.park("behind", within_s=60.0)
            announcer = scene.announcer
            scene.proxy.hold()
            number = 2 * announcements.PULL_SIZE + 10
            await asyncio.gather(*(send(scene.peer, box("flood"), f"{n}") for n in range(number)))
            await scene.publish("behind")
            scene.proxy.let_go()
            await scene.all_arrive()
            assert scene.announcer is announcer

    runner.run(play())


def test_an_expired_pull_is_sent_again(
    runner: asyncio.Runner, real: Real, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(announcements, "_PULL", {"expires": 50_000_000})
    monkeypatch.setattr(announcements, "SILENT_BEATS", 1000)  # a slow server is not a silent one

    async def play() -> None:
        async with scene_on(real) as scene:
            await scene.park("expired")
            announcer, statuses = scene.announcer, []
            deliver = announcer.subscriber.deliver
            announcer.subscriber.deliver = lambda one: (statuses.append(one.headers), deliver(one))
            await until(lambda: sum(one.get("Status") == "408" for one in statuses) >= 2)
            await scene.publish("expired")
            await scene.all_arrive()
            assert scene.announcer is announcer

    runner.run(play())
