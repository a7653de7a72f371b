"""A JetStream watch notices missed updates and leaves no consumer at the server."""

import asyncio
from pathlib import Path

import pytest

from crewlet.broker.coordination.store import LEASES, Entry
from crewlet.broker.jetstream import names, watch
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.watch import JetStreamWatch
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.errors import StoreUnavailable
from tests.broker.real import connected, eventually, freeze, serving, until
from tests.broker.servers import Proxy

pytestmark = pytest.mark.real

STREAM = names.bucket(names.log_of(LEASES))


async def consumers(client: JetStreamBroker) -> int:
    info = await client._api.call(f"STREAM.INFO.{STREAM}")
    return int(info["state"]["consumer_count"])


def last(reported: list[Entry]) -> dict[str, bytes]:
    return {entry.key: entry.value for entry in reported}


def never_older(reported: list[Entry]) -> bool:
    newest: dict[str, int] = {}
    for entry in reported:
        if entry.revision < newest.get(entry.key, 0):
            return False
        newest[entry.key] = entry.revision
    return True


def test_a_closed_watch_leaves_no_consumer(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            store, listeners = client.store, list(client._connection.on_up)
            await asyncio.gather(*(store.put(LEASES, f"seat.{n}", b"x") for n in range(200)))
            for _ in range(3):
                reported: list[Entry] = []
                watching = await store.watch(LEASES, "seat.", reported.append)
                assert len(reported) == 200
                assert await consumers(client) == 1
                await watching.close()
                await watching.close()
                assert await consumers(client) == 0
                assert client._connection.on_up == listeners

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_lost_update_makes_the_watch_report_all_entries_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            store, reported = client.store, list[Entry]()
            await store.put(LEASES, "a", b"1")
            watching = await store.watch(LEASES, "", reported.append)
            deliver = JetStreamWatch._deliver
            lost: list[bytes] = []

            def lossy(
                self: JetStreamWatch, one: watch._WatchConsumer, message: watch.NatsMessage
            ) -> None:
                if message.data in (b"2", b"5") and message.data not in lost:
                    lost.append(message.data)
                else:
                    deliver(self, one, message)

            monkeypatch.setattr(JetStreamWatch, "_deliver", lossy)
            await store.put(LEASES, "b", b"2")  # the next one shows the gap
            await store.put(LEASES, "c", b"3")
            await until(lambda: last(reported) == {"a": b"1", "b": b"2", "c": b"3"})
            again = [entry.key for entry in reported[1:4]]
            assert again == ["a", "b", "c"]
            await store.put(LEASES, "d", b"5")  # nothing follows: the heartbeat shows it
            await until(lambda: last(reported).get("d") == b"5")
            assert lost == [b"2", b"5"]
            assert never_older(reported)
            await watching.close()
            assert await consumers(client) == 0

    monkeypatch.setattr(watch, "HEARTBEAT_S", 0.3)
    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_watch_catches_up_after_a_lost_connection(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path, memory=True) as real:
            address = real.server.address
            proxy = Proxy(address.servers[0])
            url = await proxy.start()
            far = JetStreamBroker(
                Address((url,), user=address.user, password=address.password), memory=True
            )
            near = real.client("near")
            await asyncio.gather(far.start(), near.start())
            reported: list[Entry] = []
            await near.store.put(LEASES, "kept", b"x")
            watching = await far.store.watch(LEASES, "", reported.append)
            for n in range(3):
                proxy.cut()
                await near.store.put(LEASES, "a", b"%d" % n)
                await near.store.put(LEASES, f"new-{n}", b"y")
                await until(lambda n=n: f"new-{n}" in last(reported))  # type: ignore[misc]
                assert last(reported)["a"] == b"%d" % n
            assert last(reported)["kept"] == b"x"
            assert never_older(reported)
            await eventually(lambda: _one(near))
            await watching.close()
            assert await consumers(near) == 0
            await asyncio.gather(far.stop(), near.stop())
            await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 60))


async def _one(client: JetStreamBroker) -> bool:
    return await consumers(client) == 1


def test_a_silent_consumer_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The consumer is deleted, so deliveries and heartbeats stop without an error."""
    monkeypatch.setattr(watch, "HEARTBEAT_S", 0.2)
    monkeypatch.setattr(watch, "SILENCE_S", 0.5)

    async def play() -> None:
        async with connected(tmp_path) as client:
            reported: list[Entry] = []
            watching = await client.store.watch(LEASES, "", reported.append)
            names_page = await client._api.call(f"CONSUMER.NAMES.{STREAM}")
            for name in names_page["consumers"]:
                await client._api.call(f"CONSUMER.DELETE.{STREAM}.{name}")
            await client.store.put(LEASES, "a", b"1")
            await until(lambda: last(reported) == {"a": b"1"})
            await watching.close()
            assert await consumers(client) == 0

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_stream_that_was_made_again_is_watched_from_its_start(tmp_path: Path) -> None:
    """A server with memory storage restarts empty, and revisions start at one again."""

    async def play() -> None:
        async with serving(tmp_path, memory=True) as real:
            client, reported = real.client(), list[Entry]()
            await client.start()
            for n in range(5):
                await client.store.put(LEASES, "a", b"%d" % n)
            watching = await client.store.watch(LEASES, "", reported.append)
            await real.restart()

            async def written() -> bool:
                try:
                    await client.store.put(LEASES, "a", b"new")
                except StoreUnavailable:
                    return False
                return True

            await eventually(written)
            await until(lambda: last(reported) == {"a": b"new"})
            await watching.close()
            await client.stop()

    asyncio.run(asyncio.wait_for(play(), 60))


def test_a_watch_that_cannot_start_raises_and_reports_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "BEGIN_TIMEOUT_S", 0.5)

    async def play() -> None:
        async with serving(tmp_path) as real:
            client, reported = real.client(), list[Entry]()
            await client.start()
            await client.store.put(LEASES, "a", b"1")
            assert real.server.pid is not None
            await freeze(real.server.pid)
            try:
                with pytest.raises(StoreUnavailable):
                    await client.store.watch(LEASES, "", reported.append)
            finally:
                await real.restart()
            await client.store.put(LEASES, "a", b"2")
            assert reported == []
            assert await consumers(client) == 0
            await client.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


def test_stopping_a_client_ends_its_watch_and_its_consumer_expires(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path, memory=True) as real:
            client, peer, reported = real.client("leaves"), real.client("stays"), list[Entry]()
            await asyncio.gather(client.start(), peer.start())
            await client.store.watch(LEASES, "", reported.append)
            await client.stop()
            await peer.store.put(LEASES, "a", b"1")
            page = await peer._api.call(f"CONSUMER.LIST.{STREAM}")
            (config,) = [one["config"] for one in page["consumers"]]
            assert config["inactive_threshold"] == watch.CONSUMER_INACTIVE_S * watch.SECOND
            await client.start()
            await peer.store.put(LEASES, "a", b"2")
            assert reported == []
            await asyncio.gather(client.stop(), peer.stop())

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_watch_forgets_deleted_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            store, heard = client.store, list[Entry]()
            await store.put(LEASES, "kept", b"x")
            watching = await store.watch(LEASES, "", heard.append)
            for number in range(30):
                await store.put(LEASES, f"timer.{number}", b"x")
                await store.delete(LEASES, f"timer.{number}")
            await until(lambda: len(heard) == 61)
            newest = {f"timer.{number}" for number in range(25, 30)}
            assert watching._inner._reported.revisions.keys() == {"kept", *newest}
            await watching.close()

    monkeypatch.setattr("crewlet.broker.coordination.reported.DELETED_KEPT", 5)
    asyncio.run(asyncio.wait_for(play(), 30))
