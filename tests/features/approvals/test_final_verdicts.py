"""Once a call has a request, its verdict counts, whatever the file says by then."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet.agents.calls.asked_calls import AskedCalls
from crewlet.agents.handler import Agent
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.company import parse_company
from crewlet.turn import Suspend
from crewlet.turns.contract.decision import Parked
from tests.agents.handlers.model_server import Models, calls, text
from tests.agents.sessions import COMPANY, Board
from tests.agents.test_session_on_nodes import AGENT
from tests.node.operated import on_nodes

pytestmark = pytest.mark.certifies(3101)

DAY_S = 86_400
SOON = "approvals: {expire_s: 600}\n"


@pytest.fixture
def board(monkeypatch):
    board = Board()
    monkeypatch.setattr(Toolbox, "tools", lambda _, turn: board.tools(turn))
    monkeypatch.setattr(Toolbox, "call", lambda _, *args: board.call(*args))
    return board


async def code(turn):
    for _ in range(2):  # a refusal stands for the rest of the turn
        result = await turn.call_tool("deploy", {"to": "prod"})
        if isinstance(result, Parked):
            return Suspend(result.run_id)
        if not result.failed:
            break
    return result.text


def model():
    models = Models(*[calls(("deploy", {"to": "prod"})), text("over")] * 2)
    parsed = parse_company(COMPANY + AGENT)
    return Agent(parsed.handler.agent, parsed.models, models.transport)


async def ask_and_edit(node, board):
    """Have a call wait, and then take its tool out of `approve`."""
    await say(node, "deploy")
    (run,) = await node.ask("run.ls")
    board.TOOLS = tuple(replace(tool, approve=False) for tool in Board.TOOLS)
    return run["run_id"]


async def say(node, words):
    await node.node.send("dev", words, conversation="c")
    await asyncio.sleep(5)


@pytest.mark.parametrize("handler", [lambda: code, model], ids=["code", "model"])
@pytest.mark.parametrize(("answer", "made"), [("no", 0), ("", 0), ("yes", 1)])
def test_the_verdict_counts_and_a_new_call_needs_none(board, handler, answer, made):
    async def test(node):
        run_id = await ask_and_edit(node, board)
        if answer:
            await node.ask("run.answer", handle="dev", run_id=run_id, text=answer)
        await asyncio.sleep(5 if answer else 700)
        assert len(board.effects) == made
        await say(node, "deploy now")
        assert len(board.effects) == made + 1

    on_nodes(test, turn=handler(), company=COMPANY + SOON)


def test_a_message_does_not_release_the_call_that_waits(board):
    async def test(node):
        run_id = await ask_and_edit(node, board)
        await say(node, "any news?")
        await node.ask("run.answer", handle="dev", run_id=run_id, text="no")
        await asyncio.sleep(5)
        assert board.effects == []

    on_nodes(test, turn=code, company=COMPANY)


@pytest.mark.slow
def test_a_refusal_that_is_read_days_later_releases_nothing(board):
    async def test(node):
        run_id = await ask_and_edit(node, board)
        await node.node.pauses.pause("dev", "boss")
        await asyncio.sleep(5)
        await node.ask("run.answer", handle="dev", run_id=run_id, text="no")
        await asyncio.sleep(1.1 * DAY_S)
        await node.node.pauses.resume("dev", "boss")
        await asyncio.sleep(10)
        assert board.effects == []

    on_nodes(test, turn=model(), company=COMPANY)


def test_a_request_whose_log_has_no_note_of_it_counts_too(board, monkeypatch):
    monkeypatch.setattr(AskedCalls, "has", lambda *_: False)

    async def test(node):
        run_id = await ask_and_edit(node, board)
        await node.ask("run.answer", handle="dev", run_id=run_id, text="no")
        await asyncio.sleep(5)
        assert board.effects == []

    on_nodes(test, turn=code, company=COMPANY)
