"""An erasure gives way to the turns of other conversations."""

import asyncio

import pytest

from crewlet.node.erasure.shared import TaskEraser
from tests.node.erasure.desk import play


@pytest.mark.parametrize(("is_busy", "at_once", "took_s"), [(False, 4, 0.1), (True, 1, 0.7)])
@pytest.mark.certifies(4103)
def test_a_busy_node_erases_one_task_at_a_time_and_pauses(is_busy, at_once, took_s, monkeypatch):
    starts = []

    async def slow(eraser, handle, message):
        starts.append(asyncio.get_running_loop().time())
        await asyncio.sleep(0.1)

    async def calls(node):
        while is_busy:
            await node.request("code", "plain", conversation="bob")
            await asyncio.sleep(0.5)

    async def test(desk):
        for _ in range(4):
            await desk.node.request("code", "plain", conversation="ada")
        await asyncio.sleep(10)
        other = asyncio.create_task(calls(desk.node))
        assert (await desk.node.erase("code", "ada")).state == "done"
        other.cancel()
        assert starts.count(starts[0]) == at_once
        assert starts[-1] + 0.1 - starts[0] == pytest.approx(took_s)

    monkeypatch.setattr(TaskEraser, "_erase_message", slow)
    play(test)
