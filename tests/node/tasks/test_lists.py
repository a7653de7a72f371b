"""A host lists its tasks, retries the dead ones and moves the delayed ones."""

import asyncio
from datetime import timedelta

import pytest

from crewlet.errors import NodeRefused, StoreUnavailable
from crewlet.events.ids import named_id
from crewlet.node.tasks.listing import TaskList
from crewlet.node.tasks.retry import NO_LETTER, NOT_FAILED
from crewlet.node.tasks.rows import TaskRows
from crewlet.node.tasks.state import NO_SUCH_TASK, NOT_DELAYED
from tests.node.tasks.fleet import BROKERS, play

pytestmark = pytest.mark.certifies(2708)


async def ids(fleet, state=None, **page):
    return "".join(one.id for one in await fleet.far.tasks("dev", state, **page))


async def in_pages(fleet, limit, state=None):
    found = ""
    while page := await ids(fleet, state, limit=limit, after=found[-1:]):
        assert len(page) <= limit and page[-1] not in found
        found += page
    return found


async def send(fleet, text, names, **more):
    for id in names:
        await fleet.far.send("dev", text, id=id, **more)


async def dead(fleet, names):
    for id in names:
        await send(fleet, "fail for good", id)
        await fleet.reaches(id, "failed")


@BROKERS
def test_each_state_is_listed_in_its_order_and_in_pages(broker, tmp_path):
    async def test(fleet):
        await fleet.far.request("dev", "done", id="0")
        await dead(fleet, "gf")
        await send(fleet, "work", "r")
        await fleet.reaches("r", "running", "half done")
        await fleet.far.send("dev", "it has no id")
        await send(fleet, "x", "cxba")
        await fleet.far.send("ops", "another seat's", id="o", delay_s=60)
        await send(fleet, "x", "m", delay_s=7200)
        await send(fleet, "x", "n", delay_s=3600)
        await fleet.far.cancel("dev", "x")
        states = {"failed": "gf", "running": "r", "waiting": "cba", "delayed": "nm"}
        for state, listed in {**states, None: "gfrcbanm"}.items():
            assert await ids(fleet, state) == listed
            assert [await in_pages(fleet, limit, state) for limit in (1, 3)] == [listed] * 2
        rows = {one.id: one for one in await fleet.near.tasks("dev")}
        assert (rows["g"].outcome, rows["r"].progress) == ("dead_letter", "half done")
        assert rows["n"] == await fleet.far.status("dev", "n")
        assert rows["a"].waits_for == "Dev is working on another task; 4 ahead"

    play(test, broker, tmp_path)


@BROKERS
def test_a_page_goes_on_after_a_task_that_has_left_the_list(broker, tmp_path):
    async def test(fleet):
        await dead(fleet, "fgh")
        await fleet.verb("seat.pause", handle="dev")
        await send(fleet, "x", "abc")
        await send(fleet, "x", "lmn", delay_s=3600)
        for id in "bm":
            await fleet.far.cancel("dev", id)
        assert [await ids(fleet, after=id) for id in "bm"] == ["cln", "n"]
        assert await ids(fleet, "waiting", after="b") == "c"
        await fleet.far.retry("dev", "g")
        assert await ids(fleet, "failed", after="g") == "h"
        (last,) = await fleet.far.tasks("dev", "waiting", after="c")
        assert last.id == "g" and "takes no messages (held: " in last.waits_for
        await fleet.verb("seat.resume", handle="dev")
        await fleet.reaches("g", "failed")
        await fleet.drained()
        assert [await ids(fleet, "failed", after=id) for id in "fg"] == ["gh", "h"]
        assert await ids(fleet, after="a") == "ln"

    play(test, broker, tmp_path)


def test_a_task_that_waits_for_a_person_is_listed_also_after_a_restart():
    async def test(fleet):
        await send(fleet, "approval", "p")
        await asyncio.sleep(2)
        await fleet.restart()
        await fleet.reaches("p", "running", "waits for boss")
        (row,) = await fleet.far.tasks("dev")
        assert (row.id, row.state, row.progress) == ("p", "running", "waits for boss")

    play(test, ids=("n1",))


def test_a_message_that_has_moved_to_the_back_does_not_repeat_its_page():
    async def test(fleet):
        await fleet.verb("seat.pause", handle="dev")
        await send(fleet, "x", "abc")
        rows = TaskRows(fleet.far.broker.store, fleet.far.clock)
        await rows.mark_released("dev", named_id("dev", "c"), 0, "c")  # its earlier position
        assert await in_pages(fleet, 1) == "abc"

    play(test, ids=("n1",))


def test_a_page_reads_no_more_of_a_long_inbox_than_of_a_short_one(monkeypatch):
    async def test(fleet):
        await fleet.verb("seat.pause", handle="dev")
        store = fleet.far.broker.store
        reads, get = [], store.get
        counts = []
        for names in (range(110), range(110, 330)):
            await send(fleet, "x", map(str, names))
            with monkeypatch.context() as patch:
                patch.setattr(store, "get", lambda *key: reads.append(key) or get(*key))
                rows = await fleet.far.tasks("dev", "waiting", limit=3, after=str(names[-5]))
            assert [row.id for row in rows] == [str(number) for number in names[-4:-1]]
            assert "takes no messages" in rows[0].waits_for
            counts.append(len(reads) - sum(counts))
        assert 0 < counts[0] == counts[1] < 30

    play(test, ids=("n1",))


@BROKERS
@pytest.mark.certifies(2709)
def test_a_dead_letter_runs_once_more_however_often_it_is_retried(broker, tmp_path):
    async def test(fleet):
        fleet.go.set()
        await send(fleet, "work, then fail for good", "a")
        await fleet.reaches("a", "failed")
        fleet.go.clear()
        calls = [node.retry("dev", "a") for node in (fleet.near, fleet.far) * 3]
        assert sorted(one.note for one in await asyncio.gather(*calls)) == ["", *[NOT_FAILED] * 5]
        await fleet.reaches("a", "running", "half done")
        assert await fleet.far.broker.dead_letters(9) == []
        fleet.go.set()
        await fleet.reaches("a", "failed")
        assert fleet.starts["a"] == 2
        (row,) = await fleet.verb("dlq.drop", ids=[named_id("dev", "a")])
        assert row["dropped"] and (await fleet.far.retry("dev", "a")).note == NO_LETTER

    play(test, broker, tmp_path)


@pytest.mark.parametrize(("after", "rest"), [("b", "c"), ("c", "")])
def test_a_task_that_is_retried_while_a_page_is_read_is_listed_once(monkeypatch, after, rest):
    read = TaskList._retried_tasks

    async def test(fleet):
        async def then_retry(listing):
            found = await read(listing)
            await fleet.far.retry("dev", "a")
            return found

        await dead(fleet, "ab")
        await fleet.verb("seat.pause", handle="dev")
        await send(fleet, "x", "c")
        assert await ids(fleet) == "abc"
        monkeypatch.setattr(TaskList, "_retried_tasks", then_retry)
        assert await ids(fleet, after=after) == rest

    play(test, ids=("n1",))


@pytest.mark.certifies(2709)
def test_a_retry_says_why_it_has_changed_nothing():
    async def test(fleet):
        await send(fleet, "give up", "a")
        await fleet.far.request("dev", "x", id="b")
        notes = [(await fleet.far.retry("dev", id)).note for id in "abc"]
        assert (notes, fleet.starts) == ([NO_LETTER, NOT_FAILED, NO_SUCH_TASK], {"a": 1, "b": 1})

    play(test, ids=("n1",))


@pytest.mark.certifies(2709)
@pytest.mark.parametrize("step", ["publish", "drop_dead_letter"])
def test_a_retry_that_is_cut_is_finished(step, monkeypatch):
    async def test(fleet):
        await dead(fleet, "a")
        broker = fleet.near.broker

        async def cut(*args, **more):
            monkeypatch.undo()
            raise StoreUnavailable("no answer")

        await fleet.verb("seat.pause", handle="dev")
        await asyncio.sleep(2)
        monkeypatch.setattr(broker, step, cut)
        assert (await fleet.far.retry("dev", "a")).state == "waiting"
        assert await broker.dead_letters(9) == []
        await fleet.verb("seat.resume", handle="dev")
        await asyncio.sleep(60)
        assert fleet.starts["a"] == 2

    play(test, ids=("n1",))


@BROKERS
@pytest.mark.certifies(2710)
def test_a_delayed_task_is_moved_with_its_expiry_and_runs_once(broker, tmp_path):
    async def test(fleet):
        node = fleet.far
        await send(fleet, "x", "a", delay_s=3600, expires_s=600)
        moved = await node.reschedule("dev", "a", delay_s=86_400)
        (row,) = await fleet.near.delayed()
        assert moved == await fleet.near.status("dev", "a") and moved.due_at == row.due_at
        assert row.due_at > node.clock.now() + timedelta(hours=23)
        assert row.expires_at == row.due_at + timedelta(seconds=600)
        await node.reschedule("dev", "a", delay_s=0)
        assert await node.request("dev", "x", id="a") == "X"
        notes = [(await node.reschedule("dev", id, delay_s=5)).note for id in "ab"]
        assert (notes, fleet.starts) == ([NOT_DELAYED, NO_SUCH_TASK], {"a": 1})

    play(test, broker, tmp_path)


@pytest.mark.certifies(2710)
def test_a_move_holds_from_its_first_write_and_through_a_restart(monkeypatch):
    async def cut(*args):
        raise StoreUnavailable("no answer")

    async def test(fleet):
        await send(fleet, "x", "a", delay_s=10, expires_s=5)
        monkeypatch.setattr(TaskRows, "mark_moved", cut)
        with pytest.raises(StoreUnavailable):
            await fleet.far.reschedule("dev", "a", delay_s=300)
        await fleet.restart(200)
        status = await fleet.far.status("dev", "a")
        assert status.due_at > fleet.far.clock.now() and not fleet.starts
        assert await fleet.far.request("dev", "x", id="a") == "X"

    play(test, ids=("n1",))


@pytest.mark.certifies(2710)
def test_a_task_that_is_being_released_is_not_reported_as_moved(monkeypatch):
    async def test(fleet):
        await send(fleet, "x", "a", delay_s=10)
        publish = fleet.far.queue.publish

        async def slowly(*args, **more):
            await asyncio.sleep(5)
            return await publish(*args, **more)

        monkeypatch.setattr(fleet.far.queue, "publish", slowly)
        await asyncio.sleep(12)
        assert (await fleet.far.reschedule("dev", "a", delay_s=300)).note == NOT_DELAYED
        await fleet.reaches("a", "done")

    play(test, ids=("n1",))


def test_a_wrong_argument_is_named_and_changes_nothing():
    async def test(fleet):
        node = fleet.far
        await send(fleet, "x", "a", delay_s=3600)
        before = await node.delayed(within_s=5)
        for word, call in [
            ("not a seat", node.tasks("nobody")),
            ("human seat", node.retry("boss", "a")),
            ("one of waiting", node.tasks("dev", "done")),
            ("one of waiting", node.tasks("dev", ["failed"])),
            ("1 to 1000", node.tasks("dev", limit=0)),
            ("1 to 1000", node.tasks("dev", limit="5")),
            ("has no task 'z'", node.tasks("dev", after="z")),
            ("printable", node.tasks("dev", after=None)),
            ("printable", node.retry("dev", "\n")),
            ("30 days", node.reschedule("dev", "a", delay_s=-1)),
            ("30 days", node.reschedule("dev", "a", delay_s=float("nan"))),
        ]:
            with pytest.raises(NodeRefused, match=word):
                await call
        assert await node.delayed() == before

    play(test, ids=("n1",))


def test_a_node_takes_the_time_limit_that_a_client_takes(monkeypatch):
    async def test(fleet):
        monkeypatch.setattr(TaskRows, "get", lambda *_: asyncio.sleep(60))
        with pytest.raises(StoreUnavailable, match="within 2 s"):
            await fleet.far.status("dev", "a", within_s=2)

    play(test, ids=("n1",))
