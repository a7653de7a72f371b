"""One customer's backlog on a seat with free places, on whole nodes."""

import asyncio

import pytest

from tests.node.pace.desk import play
from tests.node.tasks.fleet import BROKERS

WIDE = "max_concurrent: 8"


async def backlog(node, name, count):
    for number in range(count):
        await node.node.send("dev", f"{name} {number}", conversation=name)


def numbers(desk, name):
    return [int(text.split()[1]) for text in desk.texts() if text.startswith(f"{name} ")]


@BROKERS
@pytest.mark.parametrize("count", [200, pytest.param(10_000, marks=pytest.mark.campaign)])
@pytest.mark.certifies(3980, 3981)
def test_another_conversation_passes_a_backlog_also_on_the_next_node(broker, count, tmp_path):
    async def test(desk):
        node = await desk.start(WIDE)
        await node.node.send("dev", "wait", conversation="big")
        await desk.until(desk.texts)  # turns of two conversations may start in either order
        await backlog(node, "big", count)
        await node.node.send("dev", "first", conversation="small")
        await desk.until(lambda: "first" in desk.texts())
        assert desk.texts() == ["wait", "first"]

        await node.ask("seat.pause", handle="dev")
        await node.node.send("dev", "second", conversation="small")
        desk.go.set()
        await node.node.stop()
        node = await desk.start(WIDE, id="n2")
        await node.ask("seat.resume", handle="dev")
        for worked in range(200, count + 1, 200):  # each wait has its own deadline
            await desk.until(lambda worked=worked: len(desk.starts) >= worked + 3)
        assert desk.texts().index("second") <= 2 + 2
        assert numbers(desk, "big") == list(range(count))
        assert {attempt for *_, attempt in desk.starts} == {1}

    play(test, broker, tmp_path)


@pytest.mark.slow
@pytest.mark.certifies(3980)
def test_several_backlogs_run_side_by_side():
    async def test(desk):
        node = await desk.start(WIDE)
        await node.ask("seat.pause", handle="dev")
        for name in "abc":
            await backlog(node, name, 150)
        await node.node.send("dev", "last", conversation="small")
        await node.ask("seat.resume", handle="dev")
        await desk.until(lambda: len(desk.starts) == 451)
        await asyncio.sleep(60)
        assert desk.texts().index("last") <= 2 * 3
        assert desk.texts().index("c 149") - desk.texts().index("a 149") < 100
        assert [numbers(desk, name) for name in "abc"] == [list(range(150))] * 3

    play(test)
