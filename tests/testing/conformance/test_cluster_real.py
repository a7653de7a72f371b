"""A cluster of three passes both suites, with the clients spread over its members.

Unlike a single server, a cluster delivers a message only once a majority knows of it. It can also
reject a conditional write because of another write that is not visible yet.
"""

import asyncio
import itertools
from collections.abc import Iterator

import pytest

from actors.delivery import Mailbox
from actors.ports import Unavailable
from crewlet.broker.jetstream import pull
from crewlet.broker.jetstream.reconnect import ELECTED
from crewlet.broker.port import CompanyBroker
from crewlet.testing.conformance import Case, broker_cases, leased_cases, store_cases
from crewlet.testing.conformance.harness import SOON_S, Seat, bodies, seat, send
from tests.broker.cluster import Cluster, leader_in
from tests.broker.real import eventually, frozen
from tests.testing.conformance.real_harness import RealHarness, known_to_all

pytestmark = pytest.mark.long


class Members:
    """A fleet's broker. Clients connect to the members in rotation."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._turns = itertools.count()
        self.witnesses = [cluster.client(member) for member in range(3)]

    def client(self, node_id: str) -> CompanyBroker:
        return known_to_all(self.cluster.client(next(self._turns) % 3), self.witnesses)

    async def restart(self) -> None:
        raise NotImplementedError


@pytest.fixture(scope="module")
def members(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Members]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    runner.run(cluster.start())
    members = Members(cluster)
    for witness in members.witnesses:
        runner.run(witness.start())
    yield members
    for witness in members.witnesses:
        runner.run(witness.stop())
    runner.run(cluster.stop())


CASES = [
    pytest.param(case, id=case.name, marks=pytest.mark.certifies(9, *case.lines))
    for case in (*broker_cases, *leased_cases, *store_cases)
    if case.needs is None
]


@pytest.mark.parametrize("case", CASES)
def test_case(case: Case, runner: asyncio.Runner, members: Members) -> None:
    harness = RealHarness(members, case.name)

    async def main() -> None:
        try:
            async with asyncio.timeout(90):
                await case.run(harness)
        finally:
            await harness.close()

    runner.run(main())


@pytest.mark.certifies(404)
def test_a_reader_that_stops_leaves_no_message_to_the_ack_window(
    runner: asyncio.Runner, members: Members
) -> None:
    (case,) = (one for one in broker_cases if one.name.startswith("a_release_that_races_mail"))
    for _ in range(4):
        test_case(case, runner, members)


@pytest.mark.certifies(404)
def test_a_reader_that_stops_gets_a_delivery_that_waits_for_its_majority(
    runner: asyncio.Runner, members: Members
) -> None:
    """Frozen followers hold open the moment that the race above meets only by chance."""
    harness = RealHarness(members, "majority")

    async def main() -> None:
        box = await seat(harness)
        await box.send("a")
        await box.client.release(box.attachment)
        info = f"CONSUMER.INFO.{box.attachment.stream}.{box.attachment.consumer}"
        leader = leader_in(await box.client._api.call(info))
        client = members.witnesses[leader]
        box = Seat(
            client, box.mailbox, await client.attach(box.mailbox, epoch=box.attachment.epoch)
        )

        async def pending_is(count: int) -> bool:
            return (await client._api.call(info))["num_pending"] == count

        await eventually(lambda: pending_is(1))
        followers = [one for at, one in enumerate(members.cluster.servers) if at != leader]
        async with frozen(*followers):
            fetch = asyncio.create_task(box.fetch())
            await eventually(lambda: pending_is(0))
            recall = asyncio.create_task(box.attachment.recall())
            await asyncio.wait({recall}, timeout=harness.quiet_s)
        await recall
        assert bodies(await fetch) == ["a"]

    try:
        runner.run(main())
    finally:
        runner.run(harness.close())


@pytest.mark.certifies(9)
def test_a_reader_gets_a_delivery_that_follows_the_news_of_an_election(
    runner: asyncio.Runner, members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The advisory can come after the new leader has taken the pull. The reader's socket is paused
    until it has both, in that order."""
    harness = RealHarness(members, "election")
    monkeypatch.setattr(
        pull, "LATE_MESSAGE_S", SOON_S
    )  # so that the pull stays young on a busy machine

    async def main() -> None:
        box = await seat(harness)
        await box.send("a")
        durable = f"{box.attachment.stream}.{box.attachment.consumer}"
        leader = leader_in(await box.client._api.call(f"CONSUMER.INFO.{durable}"))
        witness = members.witnesses[leader]

        async def is_delivered() -> bool:
            return (await witness._api.call(f"CONSUMER.INFO.{durable}"))["num_ack_pending"] == 1

        socket = box.client._connection._current()._transport._io_writer.transport
        socket.pause_reading()
        witness._connection.send(f"{ELECTED}.{durable}")
        assert await witness._connection.barrier(SOON_S)
        fetch = asyncio.create_task(box.fetch(1))
        await eventually(is_delivered)
        await send(witness, box.mailbox.topic, "b")  # as long as the delivery waits for a majority
        socket.resume_reading()
        assert bodies(await fetch) == ["a"]

    try:
        runner.run(main())
    finally:
        runner.run(harness.close())


@pytest.mark.certifies(9)
def test_an_election_renews_a_young_pull_that_died_with_the_old_leader(
    runner: asyncio.Runner, members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness = RealHarness(members, "silent")
    monkeypatch.setattr(pull, "GRACE_S", 6 * SOON_S)  # so that only the election can end it

    async def main() -> None:
        box = await seat(harness)
        await box.send("a")
        connection = box.client._connection
        lost = asyncio.Event()
        with monkeypatch.context() as patch:
            patch.setattr(box.attachment, "_request", lambda _: lost.set() or b"")
            patch.setattr(box.attachment, "_subject", f"{connection.new_inbox()}.silent")
            connection.add_subscriber(box.attachment._subject, lambda _: None)
            fetch = asyncio.create_task(box.fetch(1, 2 * SOON_S))
            await lost.wait()
        connection.send(f"{ELECTED}.{box.attachment.stream}.{box.attachment.consumer}")
        assert bodies(await fetch) == ["a"]

    try:
        runner.run(main())
    finally:
        runner.run(harness.close())


def lose_first_reset(client: CompanyBroker, monkeypatch: pytest.MonkeyPatch) -> asyncio.Event:
    write, lost = client._connection.send, asyncio.Event()

    def lossy(subject, *rest, **named):
        if "CONSUMER.RESET" in subject and not lost.is_set():
            lost.set()
            return b""
        return write(subject, *rest, **named)

    monkeypatch.setattr(client._connection, "send", lossy)
    return lost


@pytest.mark.certifies(9)
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_new_copy_outlasts_an_unanswered_reset_unless_it_is_deleted_meanwhile(
    is_deleted: bool, runner: asyncio.Runner, members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness = RealHarness(members, "reset")

    async def main() -> None:
        box, peer = await seat(harness), await harness.client()
        await box.send("before")
        lost = lose_first_reset(box.client, monkeypatch)
        audit = Mailbox(box.mailbox.topic, "audit")
        ensuring = asyncio.create_task(box.client.ensure(audit))
        await asyncio.wait_for(lost.wait(), SOON_S)
        if is_deleted:
            await peer.delete(audit)
            with pytest.raises(Unavailable):
                await ensuring
            return
        assert await ensuring
        copy = await seat(harness, mailbox=audit, client=peer)
        await copy.send("after")
        assert bodies(await copy.fetch()) == ["after"]

    try:
        runner.run(main())
    finally:
        runner.run(harness.close())
