"""A seat with `background: true`, on whole nodes."""

import asyncio

import pytest
from click.testing import CliRunner
from structlog.testing import capture_logs

from crewlet.cli.setup.check import check
from tests.node.pace.desk import company, jobs, play, why
from tests.node.tasks.fleet import BROKERS

WIDE = "background: true, max_concurrent: 32"


@BROKERS
@pytest.mark.certifies(2862, 2863)
def test_a_backlog_leaves_four_slots_to_other_seats(broker, tmp_path):
    async def test(desk):
        node = await desk.start(WIDE)
        await jobs(node, 20, "wait")
        await desk.until(lambda: len(desk.running) == 12)
        await jobs(node, 4, "wait", "ops")
        await desk.until(lambda: desk.running.count("ops") == 4)
        assert desk.running.count("dev") == 12
        assert "leaves 4 of the node's 16 slots free" in (await why(node))["background"]
        rows = await node.ask("seat.waiting", handle="dev")
        assert rows[0]["waits_for"].startswith("dev waits for a slot: background work")
        desk.go.set()
        await desk.until(lambda: len(desk.starts) == 24)
        assert {attempt for *_, attempt in desk.starts} == {1}

    play(test, broker, tmp_path)


@pytest.mark.parametrize(("slots", "most"), [(1, 1), (4, 1), (5, 1), (6, 2)])
@pytest.mark.certifies(2862)
def test_a_small_node_still_does_background_work(slots, most):
    async def test(desk):
        node = await desk.start(WIDE, slots=slots)
        await jobs(node, 4, "wait")
        await asyncio.sleep(10)
        assert len(desk.running) == most
        desk.go.set()
        await desk.until(lambda: len(desk.starts) == 4)

    play(test)


@pytest.mark.certifies(2862)
def test_a_free_slot_goes_to_background_work_last():
    async def test(desk):
        node = await desk.start(WIDE, slots=1)
        await jobs(node, 3, "sleep 10")
        await asyncio.sleep(1)
        await jobs(node, 2, "sleep 10", "ops")
        await desk.until(lambda: len(desk.starts) == 5)
        assert [seat for _, seat, _, _ in desk.starts] == ["dev", "ops", "ops", "dev", "dev"]

    play(test)


@pytest.mark.parametrize(("at_once", "running"), [(8, 7), (32, 12)])
@pytest.mark.certifies(2862)
def test_tasks_leave_the_place_for_chat_and_a_chat_takes_a_kept_slot(at_once, running):
    async def test(desk):
        node = await desk.start(f"background: true, max_concurrent: {at_once}")
        await jobs(node, 40, "wait")
        await asyncio.sleep(10)
        assert len(desk.running) == running
        await node.one("send", handle="dev", text="hello", conversation="ann", for_chat=True)
        await asyncio.sleep(1)
        assert desk.texts()[running:] == ["hello"]

    play(test)


@pytest.mark.parametrize("for_chat", [False, True])
@pytest.mark.certifies(2862)
def test_only_a_chats_question_takes_a_colleagues_place_for_chat(for_chat):
    async def test(desk):
        node = await desk.start(WIDE)
        await node.one("send", handle="dev", text="ask", conversation="c", for_chat=for_chat)
        await desk.until(lambda: "ops" in desk.running)
        assert desk.for_chat == [for_chat, for_chat]

    play(test)


def test_a_chat_goes_before_the_tasks_that_wait_for_the_rate():
    async def test(desk):
        node = await desk.start(f"{WIDE}, rate: {{turns: 1, per_s: 60}}")
        await jobs(node, 5)
        await asyncio.sleep(10)
        await node.one("send", handle="dev", text="hello", conversation="ann", for_chat=True)
        await asyncio.sleep(60)
        assert desk.texts() == ["job", "hello"]

    play(test)


@pytest.mark.parametrize(
    ("dev", "warns"), [("max_concurrent: 32", True), ("max_concurrent: 15", False), (WIDE, False)]
)
@pytest.mark.certifies(2864)
def test_the_start_and_check_name_a_seat_that_can_fill_the_node(dev, warns):
    advice = "give it `background: true`, or raise `node.max_concurrent` above 32"

    async def test(desk):
        with capture_logs() as lines:
            await desk.start(dev)
        assert any(advice in line.get("detail", "") for line in lines) == warns

    play(test)
    result = CliRunner().invoke(check, ["-"], input=company(dev))
    assert (advice in result.stderr) == warns
