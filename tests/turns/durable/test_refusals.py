"""A person refuses a call that a handler makes outside its steps, and days pass."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet import Suspend
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.turn import Parked
from tests.agents.sessions import Board
from tests.turns.durable.shop import play

pytestmark = [pytest.mark.quick, pytest.mark.certifies(4546)]

REFUSAL = "did not approve the call of deploy, and it was not made: too risky"


@pytest.fixture
def board(monkeypatch):
    board = Board()
    monkeypatch.setattr(Toolbox, "tools", lambda _, turn: board.tools(turn))
    monkeypatch.setattr(Toolbox, "call", lambda _, *args: board.call(*args))
    return board


async def handler(shop, turn):
    result = await turn.call_tool("deploy", {"task": turn.task_ids[0]})
    if isinstance(result, Parked):
        return Suspend(result.run_id)
    if result.failed:
        await turn.step("fallback", shop.effect("fallback"), undo=shop.undo("fallback"))
    await turn.wait("manager")
    return result.text


async def requests(shop):
    return [row for row in await shop.verb("run.ls") if row["state"] == "asking"]


async def send(shop, id):
    await shop.far.send("dev", "Deploy", id=id, conversation="ada")
    (request,) = await shop.until(lambda: requests(shop))
    return request


async def refuse(shop, request):
    await shop.verb("run.answer", handle="dev", run_id=request["run_id"], text="too risky")


def test_it_stands_after_another_task_and_without_its_rule(board):
    async def test(shop):
        for id in "ab":
            await refuse(shop, await send(shop, id))
            await shop.waits(id)
        await shop.later(40)
        board.TOOLS = tuple(replace(one, approve=False) for one in board.TOOLS)
        await shop.far.signal("dev", "a", "manager", "yes")
        assert (await shop.far.answer("dev", "a")).endswith(REFUSAL)
        assert not board.effects

    play(handler, test)


def test_the_undo_of_a_cancel_takes_the_same_branch(board):
    async def test(shop):
        await refuse(shop, await send(shop, "a"))
        await shop.waits("a")
        await shop.later(3)
        await shop.far.cancel("dev", "a")
        assert (await shop.reaches("a", "failed")).outcome == "stopped"
        assert shop.calls == {"fallback": 1, "un-fallback": 1} and not await requests(shop)

    play(handler, test)


def test_it_reaches_a_seat_that_was_paused_for_days(board):
    async def test(shop):
        request = await send(shop, "a")
        await shop.verb("seat.pause", handle="dev")
        await refuse(shop, request)
        await shop.later(2)
        await shop.verb("seat.resume", handle="dev")
        await asyncio.sleep(10)
        assert shop.calls == {"fallback": 1} and not await requests(shop)

    play(handler, test)
