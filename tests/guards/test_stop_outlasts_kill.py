"""A person's stop holds although the node dies before the turn has ended."""

import asyncio

import pytest

from crewlet.agents.models.scripted import Step
from tests.features.supervision.board.team import COMPANY, in_team
from tests.node.operated import on_nodes

pytestmark = pytest.mark.certifies(2753)


async def stop(operated, how):
    if how == "pause":
        await operated.ask("seat.pause", handle="dev", stop_running=True)
    else:
        (turn,) = operated.node.parts.turns.all_of("dev")
        await operated.ask("turn.stop", handle="dev", turn_id=turn.turn_id)


@pytest.mark.parametrize("how", ["pause", "turn stop"])
def test_a_stopped_handler_is_not_called_again_and_later_messages_run(how):
    calls = []

    async def handler(turn):
        calls.append(turn.text)
        await asyncio.sleep(30)
        return "done"

    async def test(*nodes):
        owner, other = sorted(
            nodes, key=lambda one: one.node.fleet.owner_of("dev") != one.node.node_id
        )
        await other.node.send("dev", "one", id="a", conversation="c")
        await asyncio.sleep(2)
        await stop(owner, how)
        owner.node.broker.crash()
        await other.node.send("dev", "two", id="b", conversation="c")
        await asyncio.sleep(60)
        await other.ask("seat.resume", handle="dev")
        await asyncio.sleep(60)
        assert calls == ["one", "two"]
        assert (await other.node.status("dev", "a")).outcome == "stopped"
        assert (await other.node.status("dev", "b")).state == "done"

    on_nodes(test, "n1", "n2", turn=handler)


def test_a_stopped_agent_makes_no_further_call():
    began = []

    async def slow_write(turn, name, arguments):
        began.append(name)
        await asyncio.sleep(30)

    async def test(team):
        team.call = slow_write
        await team.first.node.send("dev", "Write", id="a")
        await asyncio.sleep(5)
        await stop(team.first, "pause")
        await team.crash("n2")
        await asyncio.sleep(60)
        await team.first.ask("seat.resume", handle="dev")
        await asyncio.sleep(60)
        assert (len(team.asked()), began) == (1, ["write"])
        assert (await team.first.node.status("dev", "a")).outcome == "stopped"

    in_team(test, lambda *_: Step("write", {"n": 1}), company=COMPANY)
