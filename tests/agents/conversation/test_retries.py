"""A retry gets the whole results of its task's writes, whatever has happened since."""

import asyncio

import pytest

from crewlet.agents.conversation.transcripts.interrupted import INTERRUPTED
from crewlet.agents.conversation.transcripts.sweeper import erase_ended_turns
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.errors import TaskFailed
from crewlet.turn import Nak
from crewlet.turns.contract.tool import ToolResult
from tests.agents.sessions import Board, call, on_seat
from tests.agents.test_transcripts import DAY_S, now, turn
from tests.node.operated import on_nodes

pytestmark = pytest.mark.certifies(3100)

LONG = "receipt " * 625


async def fail(seat, *events):
    """Return the result of the attempt's write."""
    return await (await seat.open(*events)).call_tool("comment", {"text": "refund"})


@pytest.mark.parametrize(("turns", "days"), [(1, 0), (21, 0), (2, 100)])
def test_each_retry_gets_the_whole_result(turns, days):
    @on_seat
    async def test(seat):
        seat.board.then.append(ToolResult(LONG))
        await fail(seat, "a")
        for retry in range(2):
            for number in range(turns):
                await turn(seat, f"other {retry} {number}", rounds=0)
            await asyncio.sleep(days * DAY_S)
            await erase_ended_turns(seat.store, {"a"}, now())
            result = await fail(seat, "a")
            assert (result.text, result.replayed) == (LONG, True)
        assert len(seat.board.effects) == 1

    test()


@on_seat
async def test_the_writes_are_kept_for_each_message_of_a_turn_and_no_longer(seat):
    await fail(seat, "a", "b")
    for event in "ab":
        for number in range(21):
            await turn(seat, f"other {event} {number}", rounds=0)
        session = await seat.open(event)
        assert (await session.call_tool("comment", {"text": "refund"})).replayed
        await session.log.end("done")
    assert not (await (await seat.open("c")).call(call("comment", text="refund"))).replayed
    await turn(seat, "c")
    await asyncio.sleep(DAY_S)
    await erase_ended_turns(seat.store, set(), now())
    assert await seat.store.names(INTERRUPTED, "") == []


def test_a_dead_letter_that_is_retried_after_many_turns_repeats_no_write(monkeypatch):
    board = Board()
    board.then.append(ToolResult(LONG))
    monkeypatch.setattr(Toolbox, "tools", lambda _, turn: board.tools(turn))
    monkeypatch.setattr(Toolbox, "call", lambda _, *args: board.call(*args))
    results = []

    async def handler(turn):
        result = await turn.call_tool("comment", {"text": turn.text})
        if turn.text != "refund":
            return "ok"
        results.append(result.text)
        return Nak("the mail server is down", retry=False) if len(results) == 1 else "ok"

    async def test(one):
        node = one.node
        with pytest.raises(TaskFailed):
            await node.request("dev", "refund", id="a", conversation="c")
        for number in range(21):
            await node.request("dev", f"other {number}", conversation="c")
        await node.retry("dev", "a")
        await asyncio.sleep(5)
        assert (await node.status("dev", "a")).state == "done"
        assert results == [LONG, LONG] and len(board.effects) == 22

    on_nodes(test, "n1", turn=handler)
