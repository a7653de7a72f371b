"""An erasure finds a conversation whose events are missing, or does not say `done`."""

import asyncio
from contextlib import closing
from unittest.mock import AsyncMock, Mock

import apsw
import psutil
import pytest
from msgspec import structs

from crewlet import Node, topics
from crewlet.broker.server import space
from crewlet.company import parse_company
from crewlet.node.erasure.work import Work, WorkRows
from crewlet.node.tasks.rows import ROWS as TASKS
from crewlet.turns.durable.rows import STEPS
from crewlet.turns.ledger.store import WORKED
from tests.broker.test_state_logs import GIB, MIB, until
from tests.guards.virtual import virtual
from tests.node.erasure import traces
from tests.node.erasure.desk import play
from tests.node.erasure.traces import MARK

pytestmark = pytest.mark.certifies(3950)


async def drop_events(broker, keep=lambda body: False):
    async for page in broker.events_after(0):
        await broker.erase_events([position for position, body in page if not keep(body)])


@pytest.mark.parametrize(
    ("seat", "kept"), [("code", b"no event"), ("lead", b"no event"), ("lead", b"_completed")]
)
def test_a_conversation_is_found_without_its_events(seat, kept):
    async def test(desk):
        node = desk.node
        await node.request("code", "step of bob", conversation="bob", id="bob's")
        await node.request("code", f"step {MARK}", conversation="ada" if seat == "code" else "x")
        await node.erase("code", "x")
        await (desk.write_to_code() if seat == "code" else desk.write_to_lead())
        await drop_events(node.broker, lambda body: kept in body)

        result = await node.erase(seat, "ada")
        assert (result.state, result.found, result.kept) == ("done", True, ())
        assert await traces.in_broker(node.broker) == []
        assert MARK not in str(await desk.verb("history.details", limit=500))
        status = await node.status("code", "bob's")
        assert (status.answer, len(status.steps)) == ("answer to step of bob", 1)
        assert not (await node.erase(seat, "ada")).found

    play(test, ids=("n1", "n2"))


def test_what_was_published_is_listed_without_the_events():
    async def test(desk):
        await desk.node.request("code", f"publish {MARK}", conversation="ada")
        await drop_events(desk.node.broker)
        assert len((await desk.node.erase("code", "ada")).kept) == 2

    play(test)


def test_the_signal_of_a_task_that_was_cancelled_before_its_turn_goes():
    async def test(desk):
        node = desk.node
        await node.send("code", "plain", conversation="ada", id="a", delay_s=60)
        await node.signal("code", "a", "card", MARK)
        await node.cancel("code", "a")
        assert (await node.erase("code", "ada")).state == "done"
        assert await traces.in_broker(node.broker) == []

    play(test)


def test_an_id_that_was_taken_again_keeps_its_answer_without_its_events():
    async def test(desk):
        await desk.node.request("code", f"step {MARK}", conversation="ada", id="order")
        await desk.nodes.pop("n1").stop()
        await asyncio.sleep(9 * 86_400)
        node = await desk.start("n1")
        await node.request("code", "step of bob", conversation="bob", id="order")
        await drop_events(node.broker, lambda body: b"bob" not in body)
        await node.erase("code", "ada")
        assert (await node.status("code", "order")).answer == "answer to step of bob"

    play(test)


@pytest.mark.parametrize("has_events", [True, False])
def test_rows_that_name_no_conversation_need_their_events(has_events):
    async def test(desk):
        node, store = desk.node, desk.node.broker.store
        await node.request("code", f"step {MARK}", conversation="ada", id="a")
        await node.request("code", f"step {MARK}", conversation="ada")
        for table in (WORKED, STEPS, TASKS):
            for row in await table.rows(store):
                await table.redact(store, row.key, lambda one: structs.replace(one, root=None))
        if not has_events:
            await drop_events(node.broker)
        result = await node.erase("code", "ada")
        assert result.state == ("done" if has_events else "partial")
        assert bool(await traces.in_broker(node.broker)) != has_events
        assert has_events or "of 2 tasks whose conversation is not" in result.kept[0].what
        assert (await node.erase("lead", "ada")).state == "done"

    play(test)


COMPANY = f"""
name: Shop
roles: [{{name: code, handler: {{python: "{__name__}:answer"}}}}]
"""


async def answer(turn):
    return await turn.step("find", lambda key: turn.text)


def on_disk(folder, test):
    async def run():
        async with Node(parse_company(COMPANY), data=folder, web=False) as node:
            await asyncio.wait_for(test(node), 40)

    asyncio.run(run())


@pytest.mark.real
@pytest.mark.quick
def test_events_that_wait_for_room_on_the_disk_lose_their_texts(tmp_path, monkeypatch):
    async def test(node):
        server = node.broker._server
        with monkeypatch.context() as patch:
            patch.setattr("crewlet.node.tasks.send.check_storage", lambda trouble: None)
            patch.setattr(space, "disk_usage", lambda _: (GIB, 0, 100 * MIB))
            await until(lambda: server.space.scarce)
            await node.send("code", MARK, conversation="ada", id="a")
            await node.send("code", MARK, conversation="ada")
            await node.send("code", "of bob", conversation="bob")
            await until(lambda: sum(b"of bob" in one[1] for one in node.broker._delayed._waiting))
            assert (await node.erase("code", "ada")).state == "done"
        await until(lambda: not node.broker._delayed._waiting)
        assert await traces.in_broker(node.broker) == []
        assert traces.in_files(tmp_path / "record") == []
        events = [body async for page in node.broker.events_after(0) for _, body in page]
        assert any(b"of bob" in body for body in events)

    on_disk(tmp_path, test)


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3951)
def test_it_is_not_done_while_a_reader_keeps_the_texts_in_an_event_file(tmp_path):
    async def test(node):
        await node.request("code", MARK, conversation="ada")
        await node.parts.record.flush()
        (file,) = (tmp_path / "record").glob("*.db")
        with closing(apsw.Connection(str(file))) as reader, reader:
            reader.execute("SELECT count(*) FROM body").fetchall()
            assert (await node.erase("code", "ada", within_s=3)).state == "running"
        assert (await node.erase("code", "ada")).state == "done"
        assert traces.in_files(tmp_path / "record") == []

        (damaged := file.with_suffix(".db.broken")).write_text(MARK)
        result = await node.erase("code", "ada")
        assert (result.state, result.kept[0].command) == ("partial", f"rm {damaged}")

    on_disk(tmp_path, test)


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.skipif(not hasattr(psutil.Process, "io_counters"), reason="no count of written bytes")
@pytest.mark.certifies(3955)
def test_the_broker_writes_no_copy_of_the_other_events(tmp_path):
    async def test(node):
        for number in range(5):
            await node.broker.publish(topics.event("note"), b"x" * 900_000, message_id=str(number))
            await node.request("code", MARK, conversation="ada")
        server = psutil.Process(node.broker.server_pid)
        before = server.io_counters().write_chars
        assert (await node.erase("code", "ada")).state == "done"
        # It also counts what the server sends: the 4.5 MB of events, which are read once.
        # A copy of them for each erased event would be about 45 MB.
        assert server.io_counters().write_chars - before < 10_000_000

    on_disk(tmp_path, test)


@pytest.mark.quick
@pytest.mark.parametrize(
    ("of_task", "of_step", "found"),
    [
        (None, "dev/ada", Work("dev", "a", "t", "dev/ada")),
        ("dev/ada", "dev/ada", Work("dev", "a", "t", "dev/ada")),
        ("dev/ada", None, Work("dev", "a", root="dev/ada")),
        ("dev/bob", "dev/ada", None),
        (None, None, Work("dev", "a")),
    ],
)
@virtual
async def test_steps_belong_to_their_conversation_unless_their_task_names_another(
    monkeypatch, of_task, of_step, found
):
    step = Mock(task="a", turn_id="t", root=of_step)
    monkeypatch.setattr("crewlet.node.erasure.work.STEPS", AsyncMock(**{"get.return_value": step}))
    rows = AsyncMock(**{"_root_of_task.return_value": of_task})
    rows._store.names.return_value = ["dev.a.pay"]
    assert await WorkRows._work_in_steps(rows, "dev.a") == found
