"""A leaf is a server without storage that connects its node to the members."""

import asyncio
import os
import signal
import time
from collections.abc import Sequence
from pathlib import Path

import psutil
import pytest

from actors.delivery import Mailbox, Requeue
from actors.ports import Unavailable
from crewlet.broker import factory as opening
from crewlet.broker.coordination.store import LEASES, Conflict
from crewlet.broker.jetstream.wire.dial import RECORD_BYTES
from crewlet.broker.server import files as server_files
from tests.broker.cluster import SECRET, answered
from tests.broker.leaves import LEAF_SECRET, Hub, hub_with
from tests.broker.real import bodies, box, done, emptied, files_in, send, shared, until, work
from tests.broker.servers import Proxy

pytestmark = pytest.mark.real


async def _echo(question: bytes) -> bytes:
    return question + b"!"


@pytest.mark.certifies(10)
def test_a_leaf_uses_the_members_data_and_stores_nothing(tmp_path: Path) -> None:
    """Covers messages, conditional store writes, and requests in both directions."""

    async def play() -> None:
        async with hub_with(tmp_path, "edge") as (_, (member, leaf)):
            mailbox = box("both")
            assert await leaf.ensure(mailbox) is True
            assert await member.ensure(mailbox) is False
            await send(member, mailbox, "a", "b")
            attachment = await leaf.attach(mailbox, 1)
            taken = list(await leaf.fetch(attachment, 5, 10.0))
            assert bodies(taken) == ["a", "b"]
            await leaf.settle([(taken[0], Requeue()), *done(taken[1:])])
            assert bodies(list(await leaf.fetch(attachment, 5, 10.0))) == ["a"]

            revision = await leaf.store.create(LEASES, "seat.x", b"leaf")
            with pytest.raises(Conflict):
                await member.store.create(LEASES, "seat.x", b"member")
            await member.store.update(LEASES, "seat.x", b"member", revision)
            with pytest.raises(Conflict):
                await leaf.store.update(LEASES, "seat.x", b"late", revision)

            for server, asker in ((leaf, member), (member, leaf)):
                served = await server.serve("crewlet.ask.x", _echo)
                came: Sequence[bytes] = ()
                async with asyncio.timeout(10):  # the subscription needs time to propagate
                    while not came:
                        came = await asker.ask("crewlet.ask.x", b"?", wanted=1, within_s=5.0)
                assert list(came) == [b"?!"]
                await served.close()
        kept = {path.name for path in (tmp_path / "edge").rglob("*") if path.is_file()}
        assert kept <= {"lock", "nats-server.log", "nats-server.out"}

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.long
@pytest.mark.certifies(10, 284, 289)
def test_a_leaf_takes_over_a_seat_that_has_a_copy_and_the_largest_message(tmp_path: Path) -> None:
    audit, mail = Mailbox(box().topic, "audit"), ["z" * RECORD_BYTES, "a"]

    async def play() -> None:
        async with hub_with(tmp_path, "edge") as (_, (member, leaf)):
            await leaf.ensure(box())
            await leaf.ensure(audit)
            for number, body in enumerate(mail):
                await leaf.publish(box().topic, body.encode(), message_id=f"{number}")
            before = await member.attach(box(), 1)
            await member.settle([(one, Requeue()) for one in await member.fetch(before, 5, 10.0)])
            await member.release(before)
            taken = list(await leaf.fetch(await leaf.attach(box(), 2), 5, 10.0))
            assert [one.count for one in taken] == [2, 2] and bodies(taken) == mail
            await leaf.settle(done(taken))
            await emptied(member, box().topic)
            assert await work(leaf, await leaf.attach(audit, 0), 2) == mail
            assert await leaf.delete(audit) and await leaf.delete(box())
            assert await member.list(">") == []

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(5, 10)
def test_leaf_and_member_listen_on_loopback_and_expose_no_secret(tmp_path: Path) -> None:
    async def play() -> None:
        async with hub_with(tmp_path, "edge") as (hub, (_, leaf)):
            assert isinstance(leaf, opening.LeafBroker)
            for pid in (hub.server.pid, leaf.server_pid):
                assert pid is not None
                process = psutil.Process(pid)
                command = " ".join(process.cmdline()) + " ".join(process.environ().values())
                assert LEAF_SECRET not in command and SECRET not in command
                listening = [
                    one.laddr.ip
                    for one in process.net_connections("inet")
                    if one.status == psutil.CONN_LISTEN
                ]
                assert set(listening) == {"127.0.0.1"}
            for path, mode, held in files_in(tmp_path):
                assert LEAF_SECRET.encode() not in held, path
                assert mode & 0o077 == 0, path

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(10, 35)
@pytest.mark.parametrize("fenced", [0, 1], ids=["member", "leaf"])
def test_an_abandoned_pull_requeues_what_it_still_receives(tmp_path: Path, fenced: int) -> None:
    """A server that accepts leaves delivers to a pull for 2 s, even after its subscription has
    ended. The other reader has already reclaimed, so the abandoned pull must requeue."""

    async def play() -> None:
        async with hub_with(tmp_path, "edge") as (_, clients):
            mailbox, old, new = shared(), clients[fenced], clients[1 - fenced]
            await old.ensure(mailbox)
            before = await old.attach(mailbox, 1)
            parked = asyncio.create_task(old.fetch(before, 5, 60.0))
            await asyncio.sleep(0.3)
            leaving = asyncio.create_task(old.abandon(before))
            after = await new.attach(mailbox, 2)
            await new.reclaim(mailbox)
            await send(new, mailbox, "a", "b")
            came = list(await new.fetch(after, 5, 10.0))
            came += list(await new.fetch(after, 5, 10.0)) if len(came) < 2 else []
            # A requeued message may arrive behind one that went to the new pull directly.
            assert sorted(bodies(came)) == ["a", "b"]
            await leaving
            assert list(await parked) == []

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(10)
def test_a_leaf_continues_when_its_own_server_is_killed(tmp_path: Path) -> None:
    """The waiting fetch continues, and the message in flight stays in flight."""

    async def play() -> None:
        async with hub_with(tmp_path, "edge") as (hub, (member, leaf)):
            assert isinstance(leaf, opening.LeafBroker)
            mailbox = box("mine")
            await leaf.ensure(mailbox)
            await send(member, mailbox, "held")
            attachment = await leaf.attach(mailbox, 1)
            held = list(await leaf.fetch(attachment, 5, 10.0))
            parked = asyncio.create_task(leaf.fetch(attachment, 5, 60.0))
            await asyncio.sleep(0.3)
            await hub.kill(leaf._server)
            await send(member, mailbox, "meanwhile")
            assert bodies(list(await parked)) == ["meanwhile"]
            await answered(lambda: leaf.settle(done(held)))
            assert bodies(list(await leaf.fetch(attachment, 5, 0.3))) == []

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(10)
def test_a_leaf_treats_a_killed_member_as_a_lost_connection(tmp_path: Path) -> None:
    """Requests fail while the member is down, and the leaf continues after its restart."""

    async def play() -> None:
        async with hub_with(tmp_path, "edge") as (hub, (_, leaf)):
            mailbox = box("mine")
            await leaf.ensure(mailbox)
            attachment = await leaf.attach(mailbox, 1)
            parked = asyncio.create_task(leaf.fetch(attachment, 5, 60.0))
            await asyncio.sleep(0.3)
            assert leaf.connected
            pid = hub.server.pid
            assert pid is not None
            os.kill(pid, signal.SIGSTOP)  # its supervisor waits for its end
            os.kill(pid, signal.SIGKILL)
            await until(lambda: not leaf.connected)
            with pytest.raises(Unavailable):
                await leaf.ask("crewlet.ask.x", b"?", wanted=1, within_s=5.0)
            await answered(lambda: leaf.publish(mailbox.topic, b"a", message_id="mine/a"))
            assert bodies(list(await parked)) == ["a"]
            assert leaf.connected

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(10)
def test_a_link_that_breaks_strands_nothing(tmp_path: Path) -> None:
    """Both servers keep running. A message that was announced into the broken link arrives after
    the reconnect."""

    async def play() -> None:
        async with hub_with(tmp_path) as (hub, (member,)):
            proxy = Proxy(f"nats://127.0.0.1:{hub.leaf_port}")
            port = int((await proxy.start()).rpartition(":")[2])
            leaf = await hub.leaf("edge", port=port)
            try:
                mailbox = box("mine")
                await leaf.ensure(mailbox)
                attachment = await leaf.attach(mailbox, 1)
                for number in range(5):
                    parked = asyncio.create_task(leaf.fetch(attachment, 5, 60.0))
                    await asyncio.sleep(0.1 * number)
                    proxy.hold()
                    await send(member, mailbox, str(number))  # announced into the held link
                    proxy.cut()
                    proxy.let_go()
                    began = time.monotonic()
                    taken = list(await parked)
                    assert bodies(taken) == [str(number)]
                    assert time.monotonic() - began < 10
                    await leaf.settle(done(taken))
            finally:
                await leaf.stop()
                await proxy.stop()

    asyncio.run(asyncio.wait_for(play(), 90))


@pytest.mark.certifies(10)
@pytest.mark.parametrize("secret", [SECRET, "not-what-the-members-know"])
def test_a_leaf_with_a_wrong_secret_is_refused_with_the_reason(
    tmp_path: Path, secret: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The members' own secret does not admit a leaf either."""
    monkeypatch.setattr(opening, "CLUSTER_WAIT_S", 3.0)

    async def play() -> None:
        async with hub_with(tmp_path) as (hub, _):
            with pytest.raises(Unavailable, match="Authorization Violation") as refused:
                await hub.leaf("stranger", secret=secret)
            assert secret not in str(refused.value)

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(10)
def test_a_leaf_without_members_names_the_address_it_tried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(opening, "CLUSTER_WAIT_S", 3.0)

    async def play() -> None:
        hub = Hub(tmp_path)
        with pytest.raises(Unavailable, match=rf"127\.0\.0\.1:{hub.leaf_port}.*refused"):
            await hub.leaf("edge")
        assert not (tmp_path / "edge" / "broker" / server_files.CONFIG).exists()

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.certifies(9, 10)
def test_a_member_that_begins_to_take_leaves_keeps_its_mail(tmp_path: Path) -> None:
    """The member's streams were made without a JetStream domain."""

    async def play() -> None:
        hub, mailbox = Hub(tmp_path, leaves=False), box("old")
        await hub.server.start()
        member = hub.client()
        await member.start()
        await member.ensure(mailbox)
        await send(member, mailbox, "a")
        revision = await member.store.create(LEASES, "seat.x", b"1")
        await member.stop()
        await hub.server.stop()
        hub.server = hub.made(leaves=True)
        await hub.server.start()
        leaf = await hub.leaf("edge")
        try:
            attachment = await leaf.attach(mailbox, 1)
            assert bodies(list(await leaf.fetch(attachment, 5, 10.0))) == ["a"]
            await leaf.store.update(LEASES, "seat.x", b"2", revision)
        finally:
            await leaf.stop()
            await hub.server.stop()

    asyncio.run(asyncio.wait_for(play(), 60))
