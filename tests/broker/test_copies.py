"""Another group on a seat's topic gets every message, although the owner deletes at once."""

import asyncio
import shutil
from pathlib import Path

import pytest

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.jetstream import copies, names
from crewlet.broker.jetstream.client import JetStreamBroker
from tests.broker.cluster import publish_all
from tests.broker.real import box, connected, done, emptied, send, serving, started, stored, work
from tests.broker.servers import JETSTREAM, plain_server

AUDIT = Mailbox(box().topic, "audit")

pytestmark = [pytest.mark.real, pytest.mark.certifies(289)]


def test_the_owner_deletes_nothing_that_a_stalled_copy_lacks(tmp_path: Path) -> None:
    pause = f"CONSUMER.PAUSE.{names.AGENT}.{names.copy_source(topics.digest(AUDIT))}"

    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(box())
            await client.ensure(AUDIT)
            await client._api.call(pause, {"pause_until": "2999-01-01T00:00:00Z"})
            attachment = await client.attach(box(), 1)
            await send(client, box(), *"abc")
            await client.settle(done(list(await client.fetch(attachment, 5, 5.0))))
            assert await client.fetch(attachment, 5, 0.3) == []
            assert await stored(client, box().topic) == 3
            await client._api.call(pause)
            assert await work(client, await client.attach(AUDIT, 0), 3) == ["a", "b", "c"]
            await emptied(client, box().topic)

    asyncio.run(play())


def test_a_deleted_copy_holds_up_no_deletion(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path, memory=True) as real, started(real.client()) as owner:
            async with started(real.client("peer")) as peer:
                await owner.ensure(box())
                await peer.ensure(AUDIT)
                assert await peer.delete(AUDIT)
            await send(owner, box(), "a")
            assert await work(owner, await owner.attach(box(), 1), 1) == ["a"]
            await emptied(owner, box().topic)
            streams = (await owner._api.call("STREAM.NAMES"))["streams"]
            assert names.stream_for(AUDIT) not in streams

    asyncio.run(play())


@pytest.mark.parametrize("waits", ["reader", pytest.param("owner", marks=pytest.mark.long)])
def test_a_copy_continues_when_a_kill_has_set_its_source_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, waits: str
) -> None:
    """A killed server may not have written the source consumer's last state."""
    monkeypatch.setattr(copies, "STALL_S", 0.3)
    source, saved = names.copy_source(topics.digest(AUDIT)), tmp_path / "saved"

    async def play() -> None:
        async with (
            plain_server(tmp_path, JETSTREAM) as address,
            started(JetStreamBroker(address)) as client,
        ):
            await client.ensure(box())
            await client.ensure(AUDIT)
            (state,) = tmp_path.rglob(f"obs/{source}")
            shutil.copytree(state, saved, ignore=shutil.ignore_patterns("*.tmp"))
            await send(client, box(), *"abcde")
            last = await client._topology.last_sequence(names.AGENT)
            await client._copies.wait_until_copied(topics.digest(AUDIT), last)
        shutil.rmtree(state)
        saved.rename(state)
        async with (
            plain_server(tmp_path, JETSTREAM) as address,
            started(JetStreamBroker(address)) as client,
        ):
            await send(client, box(), "f")
            if waits == "owner":
                await work(client, await client.attach(box(), 1), 6)
                await emptied(client, box().topic, 20.0)
            assert await work(client, await client.attach(AUDIT, 0), 6, 20.0) == list("abcdef")

    asyncio.run(play())


@pytest.mark.long
def test_a_copy_misses_nothing_across_kills_of_the_server(tmp_path: Path) -> None:
    mail = [f"{number:04}" for number in range(500)]

    async def play() -> None:
        async with serving(tmp_path) as real, started(real.client()) as client:
            await client.ensure(box())
            await client.ensure(AUDIT)
            attachment = await client.attach(box(), 1)
            working = asyncio.create_task(work(client, attachment, len(mail), 100.0))
            for start in range(0, len(mail), 100):
                if start:
                    await real.restart()
                await publish_all(client, box(), mail[start : start + 100])
            assert await working == mail
            assert await work(client, await client.attach(AUDIT, 0), len(mail), 60.0) == mail
            await emptied(client, box().topic)

    asyncio.run(play())
