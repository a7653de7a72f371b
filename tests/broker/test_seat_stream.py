"""Leased mailboxes on one real server: what the stream holds, and a stream that went back."""

import asyncio
import shutil
from pathlib import Path

import pytest
import structlog

from actors.delivery import Mailbox, Retry
from actors.ports import NoMailbox
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from tests.broker.real import (
    bodies,
    box,
    connected,
    done,
    emptied,
    send,
    serving,
    started,
    stored,
    until,
    work,
)
from tests.broker.servers import JETSTREAM, plain_server, proxied

pytestmark = pytest.mark.real


@pytest.mark.certifies(284)
def test_a_leased_seat_has_no_consumer_and_only_settled_messages_are_deleted(
    tmp_path: Path,
) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            for mailbox in (box(), box("other")):
                await client.ensure(mailbox)
                await send(client, mailbox, *"abcde")
            attachment = await client.attach(box(), 1)
            a, b, c, _ = await client.fetch(attachment, 4, 5.0)
            await client.settle([*done([a, c]), (b, Retry(600.0))])
            await client.release(attachment)
            assert [one.body for one in await client.peek(box(), 9)] == [b"b", b"d", b"e"]
            assert await stored(client, box().topic) == 3
            assert await stored(client, box("other").topic) == 5
            (consumer,) = (await client._api.call(f"CONSUMER.NAMES.{names.AGENT}"))["consumers"]
            assert consumer.startswith(names.ANNOUNCER_PREFIX)

    asyncio.run(play())


@pytest.mark.certifies(27)
def test_messages_on_a_topic_without_a_seats_mailbox_do_not_pile_up(tmp_path: Path) -> None:
    """The topic is no seat's, or only another group reads it."""
    unread, audit = "crewlet.agent.dev.gossip", Mailbox(box("gone").topic, "audit")

    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(audit)
            for number in range(20):
                await client.publish(unread, b"x", message_id=f"{number}")
                await send(client, audit, f"{number}")
            await emptied(client, unread)
            await emptied(client, audit.topic)
            taken = await work(client, await client.attach(audit, 0), 20)
            assert taken == [f"{number}" for number in range(20)]

    asyncio.run(play())


@pytest.mark.certifies(284)
def test_a_kill_of_the_server_keeps_a_running_turn_in_flight(tmp_path: Path) -> None:
    """The client must not take the restarted server's stream for another one."""

    async def play() -> None:
        async with serving(tmp_path) as real, started(real.client()) as client:
            await client.ensure(box())
            attachment = await client.attach(box(), 1)
            await send(client, box(), "running")
            running = list(await client.fetch(attachment, 5, 5.0))
            with structlog.testing.capture_logs() as logs:
                await real.restart()
                await until(lambda: client.connected)
                await send(client, box(), "next")
                assert await work(client, attachment, 1) == ["next"]
            assert "seat_stream_reset" not in [one["event"] for one in logs]
            await client.settle(done(running))
            await emptied(client, box().topic)

    asyncio.run(play())


@pytest.mark.certifies(288)
@pytest.mark.parametrize("written", [1, 5], ids=["shorter", "regrown"])
def test_positions_reused_after_a_lost_tail_are_delivered(tmp_path: Path, written: int) -> None:
    """A power failure takes three messages that the owner has read. Another node writes new ones
    at their positions before the owner is back."""
    store, synced = tmp_path / "store", tmp_path / "synced"
    new = [f"new-{number}" for number in range(written)]

    async def play() -> None:
        before = plain_server(tmp_path, JETSTREAM)
        async with proxied(await before.__aenter__()) as (proxy, owner):
            try:
                await owner.ensure(box())
                attachment = await owner.attach(box(), 1)
                shutil.copytree(store, synced, ignore=shutil.ignore_patterns("*.tmp"))
                await send(owner, box(), "a", "b", "c")
                lost = list(await owner.fetch(attachment, 5, 5.0))
                assert bodies(lost) == ["a", "b", "c"]
            finally:
                await before.__aexit__(None, None, None)
            shutil.rmtree(store)
            synced.rename(store)
            async with (
                plain_server(tmp_path, JETSTREAM) as address,
                started(JetStreamBroker(address)) as peer,
            ):
                await send(peer, box(), *new)
                owner.say(done(lost))
                proxy.target = address.servers[0]
                assert await work(owner, attachment, written) == new
                await emptied(peer, box().topic)

    asyncio.run(play())


@pytest.mark.certifies(288)
def test_a_verdict_from_before_the_stream_was_made_again_deletes_nothing(tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path) as real, started(real.client("owner")) as owner:
            for mailbox in (box(), box("gone")):
                await owner.ensure(mailbox)
            attachment, gone = await owner.attach(box(), 1), await owner.attach(box("gone"), 1)
            await send(owner, box(), "old")
            old = list(await owner.fetch(attachment, 5, 5.0))
            await owner._api.call(f"STREAM.DELETE.{names.AGENT}")
            owner.say(done(old))
            async with started(real.client("peer")) as peer:
                await peer.ensure(box())
                await send(peer, box(), "a", "b", "c")
                await until(lambda: owner._seats.announcements.live)
                assert await work(owner, attachment, 3) == ["a", "b", "c"]
                with pytest.raises(NoMailbox):
                    await owner.fetch(gone, 1, 5.0)

    asyncio.run(play())


@pytest.mark.certifies(288)
@pytest.mark.parametrize("late", [False, True], ids=["pending", "late"])
def test_a_shared_readers_old_verdict_deletes_nothing_in_a_new_stream(
    tmp_path: Path, late: bool
) -> None:
    """The position of the settled message belongs to another seat's message by then."""

    async def play() -> None:
        async with serving(tmp_path, memory=True) as real, started(real.client()) as reader:
            await reader.ensure(box())
            await send(reader, box(), "old")
            old = list(await reader.fetch(await reader.attach(box(), 0), 5, 5.0))
            await reader._api.call(f"STREAM.DELETE.{names.AGENT}")
            reader._seats.announcements._replace()
            if not late:
                reader.say(done(old))
            async with started(real.client("peer")) as peer:
                await peer.ensure(box("other"))
                await send(peer, box("other"), "a", "b", "c")
                await until(lambda: reader._seats.announcements.live)
                if late:
                    reader.say(done(old))
                await reader._cleanup.flush(5.0)
                assert await stored(peer, box("other").topic) == 3

    asyncio.run(play())


@pytest.mark.certifies(288)
def test_a_replica_that_stays_behind_delays_no_message(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Direct gets are cut at a position here; `test_seat_cluster.py` has real replicas."""

    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(box())
            await send(client, box(), "a")
            last, page = await client._topology.last_sequence(names.AGENT), client._history.page

            async def stale(*arguments):
                return [one for one in (await page(*arguments))[0] if one.sequence <= last], 0

            monkeypatch.setattr(client._history, "page", stale)
            monkeypatch.setattr(client._seats, "_replicated", True)
            attachment = await client.attach(box(), 1)
            assert await work(client, attachment, 1) == ["a"]
            await send(client, box(), "b", "c")
            assert await work(client, attachment, 2) == ["b", "c"]

    asyncio.run(play())
