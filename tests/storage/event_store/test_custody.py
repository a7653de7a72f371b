"""A leaf's events reach the members' stores, and each lies in exactly one."""

import asyncio
import contextlib
import random
from collections import Counter
from contextlib import AsyncExitStack

import msgspec
import pytest
from msgspec import Raw

from actors.ports import Unavailable
from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.settings import StreamSettings
from crewlet.common.chores import Chores
from crewlet.company import NodeSettings, parse_company
from crewlet.company.node_file import NodeIdentity
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace, encode, types
from crewlet.events.ids import new_id
from crewlet.node import Node
from crewlet.storage.event_store import custody_handover
from crewlet.storage.event_store.custody import Custody, read_batch
from crewlet.storage.event_store.custody_handover import Batch, Handover
from crewlet.storage.event_store.custody_staging import StagingFolder, StagingInMemory
from crewlet.storage.event_store.gaps import Gaps
from crewlet.storage.event_store.rows import Filter
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.history.arguments import EventsArgs, SeriesArgs, SpendArgs
from tests.broker.cluster import free_ports
from tests.end_to_end import test_leaf_node as real
from tests.end_to_end.commands import node_file
from tests.end_to_end.harness import until

COMPANY = "name: Company T\nroles:\n  - {name: Dev, handle: dev}\n"
MEMBER = {"cluster": {"leaf_port": 7422}}
LEAF = {"leaf": {"urls": ["127.0.0.1:7422"]}}  # never dialled: the broker is given


def clock():
    return LoopClock(asyncio.get_running_loop())


def an_event():
    return Event.new(types.ORG_STARTED, at=clock().now(), trace=Trace.root()).stamped("leaf")


def a_batch(size):
    events = [an_event() for _ in range(size)]
    return Batch(new_id(), tuple(Raw(encode(e)) for e in events)), [e.id for e in events]


async def ids_in(store):
    rows, _ = await store.page(Filter(), None, 500)
    return [row.id for row in rows]


class Crashing:
    """Lets each call of `target` take a while, and fail before or after its effect."""

    def __init__(self, target, rng, chance):
        self._target, self._rng, self._chance = target, rng, chance

    def __getattr__(self, name):
        async def call(*args):
            await self._perhaps_fail()
            result = await getattr(self._target, name)(*args)
            await self._perhaps_fail()
            return result

        return call

    async def _perhaps_fail(self):
        await asyncio.sleep(self._rng.random())
        if self._rng.random() < self._chance:
            raise StoreUnavailable("the process died here")


async def random_fleet(seed):
    """Deliver batches to several nodes at once, again and again, until one may acknowledge."""
    rng, client = random.Random(seed), MemoryBroker().client("test")
    await client.start()
    disks = [(StagingInMemory(), EventStore(None, clock())) for _ in range(rng.randint(2, 3))]
    batches = [a_batch(rng.randint(1, 3)) for _ in range(rng.randint(1, 4))]

    def process(number, chance):
        parts = (disks[number][0], client.store, disks[number][1])
        return Custody(f"n{number}", *(Crashing(part, rng, chance) for part in parts))

    async def deliver(number, batch):
        with contextlib.suppress(StoreUnavailable):
            if rng.random() < 0.3:
                await process(number, 0.1).recover()
            await process(number, 0.1).take(batch, msgspec.json.encode(batch))
            return True

    for batch, _ in batches:
        acknowledged = False
        while not acknowledged or rng.random() < 0.3:  # an acknowledgement may be lost
            chosen = rng.sample(range(len(disks)), rng.randint(1, 2))
            acknowledged = any(await asyncio.gather(*(deliver(n, batch) for n in chosen)))
    for number in range(len(disks)):
        await process(number, 0).recover()
    stored = Counter([id for _, store in disks for id in await ids_in(store)])
    assert stored == Counter(id for _, ids in batches for id in ids), f"seed {seed}"
    assert not [staging for staging, _ in disks if await staging.all()]
    for _, store in disks:
        await store.stop()
    await client.stop()


@pytest.mark.certifies(196)
def test_each_event_ends_in_exactly_one_store():
    async def main():
        for seed in range(60):
            await random_fleet(seed)

    run_virtual(main)


async def work(turn):
    async with turn.phase("plan") as phase:
        phase.add_round("m-1", input_tokens=100, cost_usd=0.5)
    return "done"


def node_on(broker, id, stream, *roles):
    identity = NodeIdentity(id=id, roles=roles)
    settings = NodeSettings(node=identity, stream=msgspec.convert(stream, StreamSettings))
    options = {"broker": broker.client(id), "clock": clock(), "web": False, "admin": False}
    return Node(parse_company(COMPANY), turn=work, settings=settings, **options)


@pytest.mark.certifies(196)
def test_a_leafs_history_outlives_it_and_a_repeated_batch_counts_once():
    async def main():
        broker, batches = MemoryBroker(), []
        async with AsyncExitStack() as stack:
            members = [
                await stack.enter_async_context(node_on(broker, id, MEMBER, "data"))
                for id in ("m1", "m2")
            ]
            client, topic = members[0].broker, topics.custody().topic
            await client.subscribe(topic, lambda _, body: batches.append(body))
            async with node_on(broker, "leaf", LEAF, "seats") as leaf:
                await leaf.send("dev", "hello")
                await asyncio.sleep(20)
                assert not await ids_in(leaf.record)
            for body in batches * 3:
                await client.publish(topic, body, message_id=new_id())
                await asyncio.sleep(0.1)
            await asyncio.sleep(2)
            history = members[0].parts.history
            page = await history.events(EventsArgs(node="leaf"))
            kinds = Counter(row.type for row in page.rows)
            assert kinds[types.AGENT_TURN_COMPLETED] == kinds[types.ORG_STOPPED] == 1
            assert page.coverage.complete
            series = await history.series(SeriesArgs(node="leaf"))
            assert sum(bar.count for bar in series.bars) == len(page.rows)
            assert (await history.spend(SpendArgs())).total.input_tokens == 100
            [state] = await client.list(topic)
            assert state.waiting == state.in_flight == 0

    run_virtual(main)


def test_batches_wait_for_a_member_and_are_taken_from_a_dead_one():
    async def main():
        broker = MemoryBroker()
        async with node_on(broker, "leaf", LEAF, "seats"):
            pass
        dead = broker.client("dead")
        await dead.start()
        assert await dead.fetch(await dead.attach(topics.custody(), 0), 100, 1)
        await dead.publish(topics.custody().topic, b"not a batch", message_id="bad")
        async with node_on(broker, "m1", MEMBER, "data") as member:
            await asyncio.sleep(90)
            rows, _ = await member.record.page(Filter(node="leaf"))
            assert {types.ORG_STARTED, types.ORG_STOPPED} <= {row.type for row in rows}
            assert len(await member.broker.dead_letters(10)) == 1
        await dead.stop()

    run_virtual(main)


class Unconfirming:
    """A broker that keeps what it is sent, and confirms nothing while it is `down`."""

    def __init__(self):
        self.down, self.sent = True, []

    async def ensure(self, mailbox):
        return True

    async def publish(self, topic, body, *, message_id):
        self.sent.append(read_batch(body))
        if self.down:
            raise Unavailable("no confirmation")


def test_an_unconfirmed_batch_is_repeated_unchanged_and_overflow_is_a_gap(monkeypatch):
    monkeypatch.setattr(custody_handover, "MAX_EVENTS", 3)

    async def main():
        broker, gaps = Unconfirming(), Gaps(None)
        handover = Handover(broker, gaps, clock(), None)
        running = Chores(clock()).create_task(handover.chore)
        for event in [an_event() for _ in range(4)]:
            handover.add(event, encode(event))
            await asyncio.sleep(3)
        broker.down = False
        await asyncio.sleep(3)
        running.cancel()
        first, *_, last = broker.sent
        assert len(broker.sent) > 3 and all(batch == first for batch in broker.sent[:-1])
        assert (len(first.events), len(last.events)) == (1, 2) and first.id != last.id
        assert gaps.dropped == 1 and len(gaps.all) == 1

    run_virtual(main)


def test_a_leaf_names_what_a_kill_or_a_stop_without_a_broker_lost(tmp_path):
    async def main():
        mark, gaps, event = tmp_path / "mark", Gaps(None), an_event()
        await Handover(Unconfirming(), gaps, clock(), mark).finish()
        Handover(Unconfirming(), gaps, clock(), mark)  # killed
        assert not gaps.all
        last = Handover(Unconfirming(), gaps, clock(), mark)
        last.add(event, encode(event))
        await last.finish()
        reasons = [custody_handover.KILLED, custody_handover.NOT_SENT]
        assert [gap.reason for gap in gaps.all] == reasons

    run_virtual(main)


def test_staged_batches_are_private_files_that_the_next_process_finds(tmp_path):
    async def main():
        await StagingFolder(tmp_path / "custody").put("a", b"one")
        staging = StagingFolder(tmp_path / "custody")
        assert await staging.all() == {"a": b"one"}
        assert (tmp_path / "custody" / "a.json").stat().st_mode & 0o777 == 0o600
        await staging.remove("a")
        assert not await staging.all()

    asyncio.run(main())
    assert read_batch(b'{"id": "../a", "events": []}') is None


@pytest.mark.long
@pytest.mark.certifies(196)
def test_a_real_leaf_hands_its_events_to_its_member(tmp_path):
    home, away = real._company(tmp_path / "home"), real._company(tmp_path / "away")
    away.file, away.record = home.file, home.record
    port, leaves = free_ports(2)
    settings = real.MEMBER.format(port=port, leaves=leaves, name="home")
    with contextlib.ExitStack() as stack:
        member = home.start(*node_file(home, settings), env=real.ENV)
        stack.callback(member.end)
        settings = real.LEAF.format(leaves=leaves, name="away")
        leaf = away.start(*node_file(away, settings), env=real.ENV)
        stack.callback(leaf.end)
        mine = until(lambda: real._seats_of(member, "away"), 30, why="the leaf has a seat")[0]
        sent = real._sent(leaf, mine, "by the leaf")
        until(lambda: real._worked(home, sent), why="it is worked")
        assert leaf.stop() == 0

        def whole():
            [page] = member.call("history.events", node="away")
            kinds = {row["type"] for row in page["rows"]}
            wanted = {types.TASK_ASSIGNED, types.AGENT_TURN_COMPLETED, types.ORG_STOPPED}
            return wanted <= kinds and page["coverage"]["complete"]

        until(whole, why="the member has the leaf's events")
        assert not list(away.data.glob("record/*.db"))
