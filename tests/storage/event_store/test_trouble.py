"""A node works its mail whatever happens to the store, and the store says what is missing."""

import asyncio
import os
import shutil
import tempfile
import threading
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from actors.ports import Unavailable
from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.server.space import MIB, Space
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from crewlet.events import encode, types
from crewlet.events.ids import derived_id
from crewlet.node import Node
from crewlet.queue import Publisher
from crewlet.storage.event_store import backlog, inserts, writer
from crewlet.storage.event_store.rows import Filter, NotCommitted
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.history.arguments import EventsArgs
from tests.node.operated import COMPANY
from tests.storage.event_store.samples import NOON, SetClock, event, walk

ENDS = Filter(type=types.AGENT_TURN_COMPLETED)
GIB = 1024 * MIB


@asynccontextmanager
async def node_on(data, broker, clock=None):
    async def turn(turn):
        return turn.text

    clock = clock or LoopClock(asyncio.get_running_loop())
    company = parse_company(COMPANY)
    client = broker.client("n1")
    async with Node(company, turn=turn, data=data, broker=client, clock=clock, web=False) as node:
        yield node


async def work(node, text):
    """Send a task and wait for its answer."""
    answered = asyncio.Event()
    node.on_answer(lambda _, answer: text in answer and answered.set())
    await node.send("dev", text)
    await asyncio.wait_for(answered.wait(), 60)
    await node.record.flush()


async def answers(node):
    return sorted(row.summary.rpartition(" ")[2] for row in await walk(node.record.page, ENDS))


def today(node, data):
    return data / "record" / f"{node.clock.now().date()}.db"


@pytest.mark.certifies(182)
def test_on_a_full_disk_the_store_gives_way_first_and_is_refilled_later(tmp_path, monkeypatch):
    free = [50 * GIB]
    monkeypatch.setattr(writer, "space_of", lambda _: Space(100 * GIB, free[0]))

    async def main():
        async with node_on(tmp_path, MemoryBroker()) as node:
            node.record.add(event(at=node.clock.now() - timedelta(days=2)))
            await work(node, "one")
            free[0] = GIB
            assert not Space(100 * GIB, free[0]).low
            await work(node, "two")
            health = node.record.health()
            assert health.state == "full" and "free space" in health.detail and health.dropped >= 3
            assert [gap.reason for gap in health.gaps] == [writer.DELETED_FOR_SPACE, writer.FULL]
            assert list((tmp_path / "record").glob("*.db")) == [today(node, tmp_path)]
            assert await answers(node) == ["one"]
            with pytest.raises(NotCommitted):
                await node.record.insert([encode(event())])
            free[0] = 50 * GIB
            await asyncio.sleep(100)
            health = node.record.health()
            assert (health.state, [gap.refill for gap in health.gaps]) == ("ok", ["", "done"])
            assert await answers(node) == ["one", "two"]

    run_virtual(main)


@pytest.mark.parametrize("total", [10 * MIB, 400 * MIB, 4 * GIB, 4000 * GIB])
def test_the_store_stops_before_the_reserve_of_the_broker(total):
    assert Space(total, 0).reserve < writer.needed(Space(total, 0)) < total


@pytest.mark.certifies(182)
@pytest.mark.parametrize("intact", [0, 4096])
def test_a_corrupt_file_is_set_aside_and_refilled(tmp_path, intact):
    async def main():
        broker = MemoryBroker()
        async with node_on(tmp_path, broker) as node:
            await work(node, "one")
        path = today(node, tmp_path)
        path.write_bytes(path.read_bytes()[:intact].ljust(path.stat().st_size, b"?"))
        async with node_on(tmp_path, broker) as node:
            await work(node, "two")
            await asyncio.sleep(10)
            health = node.record.health()
            assert health.state == "broken" and f"{path}.broken" in health.detail
            assert [(gap.reason, gap.refill) for gap in health.gaps] == [
                (f"{path.name} was corrupt", "done")
            ]
            assert await answers(node) == ["one", "two"]
            Path(f"{path}.broken").unlink()
            await node.record.flush()
            assert node.record.health().state == "ok"

    run_virtual(main)


@pytest.mark.real
def test_a_read_that_meets_a_corrupt_day_returns_the_others_and_names_it(tmp_path):
    async def main():
        store = EventStore(tmp_path, SetClock())
        store.add(event())
        (tmp_path / "2026-12-20.db").write_bytes(b"?" * 9000)
        assert len(await walk(store.page)) == 1
        await store.stop()
        store = EventStore(tmp_path, SetClock())
        await store.flush()
        assert [gap.reason for gap in store.health().gaps] == ["2026-12-20.db was corrupt"]
        await store.stop()

    asyncio.run(main())


async def outlasts(data, block, unblock):
    broker = MemoryBroker()
    async with node_on(data, broker) as node:
        await work(node, "one")
    path = today(node, data)
    block(path)
    async with node_on(data, broker) as node:
        await work(node, "two")
        health = node.record.health()
        assert health.state == "unwritable" and str(path) in health.detail and health.dropped
        assert f"{path.name} could not be written" in [gap.reason for gap in health.gaps]
        unblock(path)
        await asyncio.sleep(100)
        assert node.record.health().state == "ok"
        assert await answers(node) == ["one", "two"]


@pytest.mark.certifies(182)
def test_a_file_that_cannot_be_opened_is_left_alone_and_tried_again(tmp_path):
    def block(path):
        path.unlink()
        path.mkdir()

    run_virtual(lambda: outlasts(tmp_path, block, Path.rmdir))


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to another user")
def test_a_file_of_another_owner(tmp_path):
    user, data = 65534, Path(tempfile.mkdtemp())

    def give_to(owner):
        def give(path):
            os.seteuid(0)
            os.chown(path, owner, -1)
            os.seteuid(user)

        return give

    # The first run imports all modules, which the other user may not be allowed to read.
    test_a_file_that_cannot_be_opened_is_left_alone_and_tried_again(tmp_path)
    os.chown(data, user, -1)
    os.seteuid(user)
    try:
        run_virtual(lambda: outlasts(data, give_to(0), give_to(user)))
    finally:
        os.seteuid(0)
        shutil.rmtree(data)


class JumpingClock(LoopClock):
    ahead = timedelta()

    def now(self):
        return super().now() + self.ahead


@pytest.mark.certifies(182)
def test_a_clock_that_jumps_deletes_nothing_and_is_named(tmp_path):
    async def main():
        clock = JumpingClock(asyncio.get_running_loop())
        async with node_on(tmp_path, MemoryBroker(), clock) as node:
            for text, days in (("one", 0), ("two", 400), ("three", 0)):
                clock.ahead = timedelta(days=days)
                await work(node, text)
            forward, back = (gap.reason for gap in node.record.health().gaps)
            assert "forward by 400 days" in forward and "back by 400 days" in back
            assert await answers(node) == ["one", "three", "two"]

    run_virtual(main)


@pytest.mark.certifies(185)
def test_days_expire_after_thirty_days(tmp_path):
    async def main():
        clock = SetClock()
        store = EventStore(tmp_path, clock, threads=False)
        for days in (0, 30, 31):
            store.add(event(at=NOON - timedelta(days=days), id=str(days)))
        await store.flush()
        clock.wait(3600)
        await store.flush()
        assert [row.id for row in await walk(store.page)] == ["0", "30"]
        assert not list(tmp_path.glob("2026-11-23*"))
        await store.stop()

    asyncio.run(main())


@pytest.mark.certifies(29)
@pytest.mark.parametrize(("hours", "kept"), [(25, ["0", "2"]), (24 * 90, ["0", "2", "3", "60"])])
def test_the_retention_of_the_node_file_covers_the_event_store(tmp_path, hours, kept):
    async def main():
        settings = NodeSettings(stream=StreamSettings(event_retention_hours=hours))
        clock, client = LoopClock(asyncio.get_running_loop()), MemoryBroker().client("n1")
        options = {"data": tmp_path, "broker": client, "clock": clock, "web": False}
        async with Node(parse_company(COMPANY), settings=settings, **options) as node:
            for days in (0, 2, 3, 60):
                at = clock.now() - timedelta(days=days) + timedelta(hours=2) * bool(days)
                node.record.add(event(at=at, id=f"old-{days}"))
            await node.record.flush()
            await asyncio.sleep(3700)
            await node.record.flush()
            rows = (await node.parts.history.events(EventsArgs(limit=500))).rows
            assert [row.id[4:] for row in rows if row.id.startswith("old-")] == kept
            assert len(list(tmp_path.glob("record/*.db"))) <= len(kept) + 1

    run_virtual(main)


@pytest.mark.real
@pytest.mark.certifies(181)
def test_a_stalled_disk_delays_no_publish(tmp_path, monkeypatch):
    resume, insert = threading.Event(), inserts.insert
    monkeypatch.setattr(inserts, "insert", lambda *args: resume.wait(20) and insert(*args))
    monkeypatch.setattr(backlog, "MAX_EVENTS", 10)

    async def main():
        client, store = MemoryBroker().client("n1"), EventStore(tmp_path, SetClock())
        await client.start()
        queue = Publisher(client, node_id="n1", clock=SetClock())
        queue.add_recorder(store.add)
        for _ in range(25):
            await queue.record(event(node=""))
        health = store.health()
        assert (health.waiting, health.dropped, health.written) == (10, 15, 0)
        assert [gap.reason for gap in health.gaps] == [backlog.TOO_FAST]
        resume.set()
        await store.stop()
        assert store.health().written == 10

    asyncio.run(main())


@pytest.mark.parametrize("end", [asyncio.CancelledError, Unavailable])
def test_a_stored_event_whose_publish_got_no_answer_is_refilled(tmp_path, end):
    async def main():
        async with node_on(tmp_path, MemoryBroker()) as node:
            await asyncio.sleep(10)
            publish, sent = node.broker.publish, event(id="lost", node="", at=node.clock.now())

            async def unanswered(*args, **more):
                await publish(*args, **more)
                raise end("no answer")

            node.broker.publish = unanswered
            await asyncio.wait([asyncio.create_task(node.queue.record(sent))])
            node.broker.publish = publish
            await asyncio.sleep(10)
            assert [row.id for row in await walk(node.record.page)].count("lost") == 1

    run_virtual(main)


def test_an_event_that_is_stored_long_after_its_cancelled_publish_is_refilled(tmp_path):
    async def main():
        async with node_on(tmp_path, MemoryBroker()) as node:
            await asyncio.sleep(10)
            publish = node.broker.publish
            on_its_way = []

            async def cancelled(*args, **more):
                node.broker.publish = publish
                on_its_way.append(publish(*args, **more))
                raise asyncio.CancelledError

            node.broker.publish = cancelled
            sent = event(id="late", node="", at=node.clock.now())
            await asyncio.wait([asyncio.create_task(node.queue.record(sent))])
            await asyncio.sleep(12)
            await on_its_way[0]
            await asyncio.sleep(30)
            assert [row.id for row in await walk(node.record.page)].count("late") == 1

    run_virtual(main)


def test_a_duplicate_is_recorded_only_if_it_may_be_the_own_unconfirmed_try():
    async def main():
        client, recorded = MemoryBroker().client("n1"), []
        await client.start()
        queue, publish = Publisher(client, node_id="n1", clock=SetClock()), client.publish
        queue.add_recorder(lambda one, _: recorded.append(one.id))

        async def unconfirmed(*args, **more):
            client.publish = publish
            await publish(*args, **more)
            raise Unavailable("no answer")

        client.publish = unconfirmed
        for _ in range(2):
            await queue.record(event(id="own", node=""))
        await queue.publish(topics.event("relayed"), event(id="relayed", node="n2"))
        assert recorded == ["own"]

    run_virtual(main)


@pytest.mark.certifies(182, 183)
@pytest.mark.parametrize(("is_own", "age_s"), [(False, 5), (True, 5), (True, 0)])
def test_a_repeat_under_a_derived_id_is_listed_as_the_broker_has_it(tmp_path, is_own, age_s):
    """The stored event may be another node's, or an own one with another time."""

    async def main():
        async with node_on(tmp_path, MemoryBroker()) as node:
            await asyncio.sleep(10)
            publish, id, now = node.broker.publish, derived_id("skipped"), node.clock.now()
            earlier = node.node_id if is_own else "other"
            stored = event(id=id, node=earlier, at=now - timedelta(seconds=age_s))

            async def unanswered(topic, body, **more):
                node.broker.publish = publish
                await publish(topic, encode(stored), **more)
                raise Unavailable("no answer")

            node.broker.publish = unanswered
            await node.queue.record(event(id=id, node="", at=now))
            await asyncio.sleep(10)
            listed = [row.at for row in await walk(node.record.page) if row.id == id]
            assert listed == ([stored.timestamp] if is_own else [])

    run_virtual(main)
