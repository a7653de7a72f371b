"""A tool call that needs approval, inside a step, inside an undo, and beside a wait."""

import asyncio

import pytest

from crewlet import Suspend
from crewlet.adapters.adapter import Adapter
from crewlet.adapters.run import CALL_RESULT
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


async def approve(shop, text="yes"):
    """Answer each open request, and return their number."""
    await asyncio.sleep(10)
    rows = [row for row in await shop.verb("run.ls") if row["state"] == "asking"]
    for row in rows:
        await shop.verb("run.answer", handle="dev", run_id=row["run_id"], text=text)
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


class CallsOnce(Model):
    """Chooses two calls, the first of which needs approval, and never repeats them."""

    def __init__(self, shop):
        super().__init__()
        self.shop = shop

    async def drive(self, run):
        if run.turn.task_ids != ("a",):
            return "Hello."
        if not self.shop.keys["chosen"]:
            self.shop.keys["chosen"].append(1)
            await run.answered("", calls := [Call("1", "deploy", "{}"), COMMENT], None)
            for call in calls:
                await run.call(call)
            run.raise_if_halted()
        return "\n".join(one.text for one in run.history())


COMMENT = Call("2", "comment", '{"text": "Done"}')


@pytest.mark.certifies(4482)
@pytest.mark.parametrize("verdict", ["yes", "too risky"])
@pytest.mark.parametrize("other", ["agent", "code"])
@pytest.mark.parametrize("in_step", [True, False])
def test_an_agents_call_outlasts_another_turn_of_its_conversation(board, in_step, other, verdict):
    async def handler(shop, turn):
        async def agent(key):
            return (await CallsOnce(shop)(turn)).answer

        if turn.task_ids != ("a",) and other == "code":
            return (await turn.call_tool("comment", {"text": "Hello"})).text
        if turn.task_ids == ("a",) and not in_step:
            return await CallsOnce(shop)(turn)
        answer = await turn.step("agent", agent)
        await turn.sleep("a further attempt", 1)
        return answer

    async def test(shop):
        await shop.far.send("dev", "Deploy", id="a", conversation="ada")
        await asyncio.sleep(10)
        await shop.far.request("dev", "Hello", id="b", conversation="ada")
        before = len(board.effects)
        assert before == (other == "code")
        assert await approve(shop, verdict) == 1
        read = await shop.far.answer("dev", "a")
        await shop.far.request("dev", "Hello", id="c", conversation="ada")
        assert await approve(shop) == 0
        assert len(board.effects) - 2 * before == 1 + (verdict == "yes")
        assert read.count(CALL_RESULT) == 2

    play(handler, test)
