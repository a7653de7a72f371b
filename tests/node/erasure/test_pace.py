"""An erasure gives way to the turns of other conversations."""

import asyncio
from contextvars import ContextVar

import pytest

from crewlet.broker.jetstream.wire.api import Api
from crewlet.node.erasure import pace
from crewlet.node.erasure.leader import Leader
from crewlet.node.erasure.shared import TaskEraser
from crewlet.node.erasure.survey import Survey
from tests.node.erasure.desk import play
from tests.node.erasure.test_cost import started


@pytest.mark.parametrize(("idle_s", "at_once", "took_s"), [(70, 4, 0.1), (10, 1, 0.4), (0, 1, 0.7)])
@pytest.mark.certifies(4103)
def test_a_busy_node_erases_one_task_at_a_time_and_pauses(idle_s, at_once, took_s, monkeypatch):
    starts = []

    async def slow(eraser, handle, message):
        starts.append(asyncio.get_running_loop().time())
        await asyncio.sleep(0.1)

    async def calls(node):
        while not idle_s:
            await node.request("code", "plain", conversation="bob")
            await asyncio.sleep(0.5)

    async def test(desk):
        for _ in range(4):
            await desk.node.request("code", "plain", conversation="ada")
        await asyncio.sleep(idle_s or 10)
        other = asyncio.create_task(calls(desk.node))
        assert (await desk.node.erase("code", "ada")).state == "done"
        other.cancel()
        assert starts.count(starts[0]) == at_once
        assert starts[-1] + 0.1 - starts[0] == pytest.approx(took_s)

    monkeypatch.setattr(TaskEraser, "_erase_message", slow)
    play(test)


@pytest.mark.parametrize(("idle_s", "at_once"), [(70, 5), (10, 1)])
@pytest.mark.certifies(4320)
def test_erasures_that_are_asked_for_at_once_begin_in_turn(idle_s, at_once, monkeypatch):
    starts = []

    async def slow(survey):
        starts.append(asyncio.get_running_loop().time())
        await asyncio.sleep(0.1)

    async def test(desk):
        await desk.node.request("code", "plain", conversation="bob")
        await asyncio.sleep(idle_s)
        results = await asyncio.gather(*(desk.node.erase("code", f"c{n}") for n in range(5)))
        assert {one.state for one in results} == {"done"}
        assert starts.count(starts[0]) == at_once

    monkeypatch.setattr(Survey, "find_waiting", slow)
    play(test)


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(4320)
def test_on_a_node_in_use_an_erasure_has_one_read_under_way(tmp_path, monkeypatch):
    message, advance = Api.message, Leader.advance
    is_leading = ContextVar("is_leading", default=False)
    under_way, counts = set(), []

    async def counted(*args):
        if not is_leading.get():
            return await message(*args)
        under_way.add(asyncio.current_task())
        counts.append(len(under_way))
        try:
            return await message(*args)
        finally:
            under_way.discard(asyncio.current_task())

    async def leading(*args):
        with is_leading.set(True):
            await advance(*args)

    async def main():
        async with started(tmp_path) as node:
            for name in ("ada", "bob") * 3:
                await node.request("code", "hello", conversation=name)
            results = await asyncio.gather(node.erase("code", "ada"), node.erase("code", "bob"))
            assert [(one.state, one.turns) for one in results] == [("done", 3)] * 2

    monkeypatch.setattr(pace, "IN_USE_S", 3600.0)
    monkeypatch.setattr(Api, "message", counted)
    monkeypatch.setattr(Leader, "advance", leading)
    asyncio.run(main())
    assert max(counts) == 1
