"""A tool call that needs approval, inside a step, inside an undo, and beside a wait."""

import asyncio

import pytest

from crewlet import Suspend
from crewlet.adapters.adapter import Adapter
from crewlet.agents.models.reply import Call
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.turn import Parked
from tests.agents.sessions import Board
from tests.turns.durable.shop import play

pytestmark = pytest.mark.certifies(4544)


@pytest.fixture
def board(monkeypatch):
    board = Board()
    monkeypatch.setattr(Toolbox, "tools", lambda _, turn: board.tools(turn))
    monkeypatch.setattr(Toolbox, "call", lambda _, *args: board.call(*args))
    return board


async def approve(shop):
    """Say yes to each open request, and return their number."""
    await asyncio.sleep(10)
    rows = [row for row in await shop.verb("run.ls") if row["state"] == "asking"]
    for row in rows:
        await shop.verb("run.answer", handle="dev", run_id=row["run_id"], text="yes")
    await asyncio.sleep(10)
    return len(rows)


def deploy(turn):
    return lambda *_: turn.call_tool("deploy", {})


class Model(Adapter):
    name = "model"

    async def drive(self, run):
        if not any(one.role == "tool" for one in run.history()):
            await run.answered("", [call := Call("1", "deploy", "{}")], None)
            await run.call(call)
            run.raise_if_halted()
        return "Deployed."

    def ending_of(self, error):
        return None


async def with_fallback(shop, turn):
    try:
        return await turn.step("agent", lambda key: Model()(turn))
    except Exception:
        return await turn.step("fallback", shop.effect("fallback"))


async def beside_wait(shop, turn):
    return (await asyncio.gather(deploy(turn)(), turn.wait("manager")))[0]


WAYS = {
    "step": lambda shop, turn: turn.step("a", deploy(turn)),
    "nested step": lambda shop, turn: turn.step("a", lambda key: turn.step("b", deploy(turn))),
    "agent with a fallback": with_fallback,
    "beside a wait": beside_wait,
}


@pytest.mark.parametrize("conversation", ["", "ada"])
@pytest.mark.parametrize("way", WAYS)
def test_one_yes_makes_the_call_once_and_the_task_ends_once(board, way, conversation):
    async def handler(shop, turn):
        if isinstance(result := await WAYS[way](shop, turn), Parked):
            return Suspend(result.run_id)
        await turn.wait("end")
        shop.keys["end"].append(len(board.effects))
        return "Deployed."

    async def test(shop):
        await shop.far.send("dev", "Deploy", id="a", conversation=conversation)
        assert await approve(shop) == 1
        for name in ("manager", "end"):
            await shop.far.signal("dev", "a", name, "yes")
        assert await approve(shop) == 0
        assert await shop.far.answer("dev", "a") == "Deployed."
        assert shop.keys == {"end": [1]}

    play(handler, test)


@pytest.mark.parametrize("conversation", ["", "ada"])
def test_an_undo_is_done_only_when_its_call_is_made(board, conversation):
    async def handler(shop, turn):
        await turn.step("book", shop.effect("book"), undo=deploy(turn))
        await turn.wait("manager")

    async def test(shop):
        await shop.far.send("dev", "Book", id="a", conversation=conversation)
        await shop.waits("a")
        await shop.far.cancel("dev", "a")
        assert "'book' failed" in (await shop.reaches("a", "failed")).reason
        assert await approve(shop) == 1
        await shop.far.retry("dev", "a")
        assert await approve(shop) == 0
        assert (await shop.reaches("a", "failed")).reason == "cancelled"
        assert len(board.effects) == 1

    play(handler, test)
