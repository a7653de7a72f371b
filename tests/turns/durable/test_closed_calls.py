"""An adapter's call waits for approval, and another turn of its conversation closes it."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet.adapters.adapter import Adapter
from crewlet.agents.calls import execution
from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation import copies
from crewlet.agents.models.reply import Call
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.errors import StoreUnavailable
from crewlet.turns.contract.tool import ToolResult
from tests.agents.sessions import Board
from tests.turns.durable.shop import play

pytestmark = pytest.mark.certifies(4600)

IN_STEP = pytest.mark.parametrize("in_step", [True, False])


@pytest.fixture
def board(monkeypatch):
    board = Board()
    monkeypatch.setattr(Toolbox, "tools", lambda _, turn: board.tools(turn))
    monkeypatch.setattr(Toolbox, "call", lambda _, *args: board.call(*args))
    return board


class Model(Adapter):
    """Gives each of its `answers` once, and then returns the results that it has read."""

    name = "model"

    def __init__(self, *answers):
        super().__init__()
        self.answers = list(answers)

    async def drive(self, run):
        while self.answers:
            left = len(self.answers)
            names = self.answers.pop(0).split()
            if names == ["fail"]:
                raise RuntimeError("the agent's own code fails")
            calls = [Call(f"{name}{left}{n}", name, "{}") for n, name in enumerate(names)]
            await run.answered("", calls, None)
            for call in calls:
                await run.call(call)
            run.raise_if_halted()
        ids = [one.calls[0].id for one in run.history() if one.role == "tool"]
        assert len(ids) == len(set(ids))
        return "\n".join(one.text for one in run.history() if one.role == "tool") or "Hello."

    def ending_of(self, error):
        return None


def handler_of(model, in_step):
    """The task `a` runs `model`. Any other does what its text says."""

    async def handler(shop, turn):
        id = turn.task_ids[0]
        how = ("step" if in_step else "agent") if id == "a" else turn.events[0].body
        agent = model if id == "a" else Model()

        async def answer(key):
            return (await agent(turn)).answer

        if how == "code":
            return (await turn.call_tool("read", {})).text
        if how == "log":
            shop.log = (await agent_session(turn)).log
            return "Read."
        return await (turn.step("agent", answer) if how == "step" else agent(turn))

    return handler


async def send(shop, id, text="Deploy"):
    await shop.far.send("dev", text, id=id, conversation="ada")
    await asyncio.sleep(10)


async def requests(shop):
    return [row["run_id"] for row in await shop.verb("run.ls") if row["state"] == "asking"]


async def answer(shop, text="yes", run_id=None):
    (run_id,) = [run_id] if run_id else await requests(shop)
    await shop.verb("run.answer", handle="dev", run_id=run_id, text=text)
    await asyncio.sleep(10)


def made(board):
    return [name for name, _ in board.effects]


@IN_STEP
@pytest.mark.parametrize("others", ["code", "step", "agent", "step agent code"])
def test_a_yes_makes_it_and_the_calls_after_it_once(board, in_step, others):
    async def test(shop):
        await send(shop, "a")
        for number, how in enumerate(others.split()):
            await send(shop, f"b{number}", how)
        assert not board.effects
        await shop.restart()
        await answer(shop)
        assert made(board) == ["deploy", "comment"]
        assert (await shop.far.answer("dev", "a")).endswith("effect 1\neffect 2")
        await send(shop, "c", "agent")
        await send(shop, "d", "log")
        assert len(board.effects) == 2 and not await requests(shop)
        assert not shop.log.note("parked_calls")

    play(handler_of(Model("deploy comment"), in_step), test)


@IN_STEP
@pytest.mark.parametrize("end", ["refusal", "expiry", "cancel", "cancel after the yes"])
def test_without_a_yes_or_after_a_cancel_it_is_never_made(board, in_step, end):
    async def test(shop):
        await send(shop, "a")
        await send(shop, "b", "code")
        if end == "refusal":
            await answer(shop, "too risky")
        elif end == "expiry":
            await shop.later(40)
        else:
            await shop.verb("seat.pause", handle="dev")
            if end != "cancel":
                await answer(shop)
            await shop.far.cancel("dev", "a")
            await shop.verb("seat.resume", handle="dev")
        await send(shop, "c", "agent")
        assert await shop.far.answer("dev", "c")
        await shop.later(3)
        await send(shop, "d", "step")
        await send(shop, "e", "log")
        assert not board.effects and not await requests(shop)
        assert not shop.log.note("parked_calls")

    play(handler_of(Model("deploy comment"), in_step), test)


@IN_STEP
@pytest.mark.parametrize("nth", [1, 2])
@pytest.mark.parametrize(
    "point", ["before_write_begun", "after_write_called", "after_write_recorded"]
)
def test_an_attempt_that_dies_makes_no_call_twice(board, monkeypatch, in_step, point, nth):
    hits = []

    def reached(name):
        hits.append(name)
        if name == point and hits.count(name) == nth:
            raise StoreUnavailable("the attempt stores nothing more")

    monkeypatch.setattr(execution, "reached", reached)

    async def test(shop):
        await send(shop, "a")
        await send(shop, "b", "code")
        await answer(shop)
        read = await shop.far.answer("dev", "a")
        assert made(board) == ["deploy", "comment"] and not await requests(shop)
        assert ("Outcome unknown" in read) == (point == "after_write_called")

    play(handler_of(Model("deploy comment"), in_step), test)


@IN_STEP
@pytest.mark.parametrize("other", ["code", "step"])
@pytest.mark.parametrize("rounds", [1, 2])
def test_an_equal_earlier_write_is_not_taken_for_it(board, in_step, other, rounds):
    async def test(shop):
        await send(shop, "a")
        for number in range(1 + rounds):
            await send(shop, f"b{number}", other)
            await answer(shop)
        assert "Not made again" not in await shop.far.answer("dev", "a")
        assert made(board) == ["comment", *["deploy", "comment"] * (1 + rounds)]

    answers = ["comment", "deploy comment", " ".join(["deploy", "comment"] * rounds)]
    play(handler_of(Model(*answers), in_step), test)


@IN_STEP
def test_nor_is_one_that_the_resumed_turn_inherits_from_a_failed_attempt(board, in_step):
    async def test(shop):
        await send(shop, "a")
        await shop.far.send("dev", "code", id="b", conversation="ada")
        await answer(shop)
        await asyncio.sleep(600)
        await send(shop, "bb", "code")
        await shop.far.retry("dev", "a")
        await asyncio.sleep(10)
        await send(shop, "c", "code")
        await answer(shop)
        await shop.far.answer("dev", "a")
        assert made(board) == ["deploy", "deploy"]

    # After the retry, the second deploy gets the first one's result, and the third is a new call.
    play(handler_of(Model("deploy", *["fail"] * 3, "deploy", "deploy"), in_step), test)


@IN_STEP
def test_it_is_made_while_a_later_task_waits_for_another_request(board, in_step):
    board.TOOLS = tuple(replace(one, approve=one.writes) for one in board.TOOLS)

    async def handler(shop, turn):
        if turn.task_ids == ("c",):
            return await later(turn)
        return await first(shop, turn)

    async def test(shop):
        await send(shop, "a")
        (run_id,) = await requests(shop)
        await send(shop, "b", "code")
        await send(shop, "c")
        await answer(shop, run_id=run_id)
        assert await shop.far.answer("dev", "a") and made(board) == ["deploy"]
        await answer(shop)
        assert await shop.far.answer("dev", "c") and made(board) == ["deploy", "comment"]

    first, later = handler_of(Model("deploy"), in_step), Model("comment")
    play(handler, test)


@IN_STEP
def test_an_erasure_finds_a_copy_in_its_result(board, in_step):
    async def test(shop):
        await shop.far.request("dev", "code", id="k", conversation="kim")
        await send(shop, "a")
        await send(shop, "b", "code")
        board.then = [ToolResult(copies.tagged("lesson", "dev/chat:kim", "Kim's secret"))]
        await answer(shop)
        assert (await shop.far.answer("dev", "a")) == "Deployed."
        await send(shop, "c", "log")
        assert "Kim's secret" in repr(vars(shop.log.state))
        await shop.far.erase("dev", "kim")
        await send(shop, "d", "log")
        kept = repr(vars(shop.log.state))
        assert "Kim's secret" not in kept and "[erased]" in kept

    class Discreet(Model):
        async def drive(self, run):
            await super().drive(run)
            return "Deployed."

    play(handler_of(Discreet("deploy"), in_step), test)
