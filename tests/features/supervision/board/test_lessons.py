"""A line `remember:` counts also in a change that gets no turn."""

from asyncio import sleep

import pytest

from crewlet.features.knowledge.learning.lessons import Lessons
from tests.features.supervision.board.team import COMPANY, in_team
from tests.features.work.wakes.scene import ADA

REMEMBERING = COMPANY + "memory: true\n"


async def lessons(team):
    rows = await Lessons(team.first.node.parts._host()).of_seat("dev")
    return [row.active.text for row in rows]


@pytest.mark.parametrize("act", [{"state": "dropped"}, {"assignee": "ada"}])
def test_an_overruled_comment_teaches(act):
    async def test(team):
        await team.first.ask("seat.pause", handle="dev")
        await team.new(assignee="dev")
        await team.comment("remember: Use tabs.", by=ADA)
        await team.set(**act)
        await team.first.ask("seat.resume", handle="dev")
        await sleep(10)
        assert (await lessons(team), team.asked()) == (["Use tabs."], [])

    in_team(test, company=REMEMBERING)


@pytest.mark.certifies(873)
@pytest.mark.parametrize(("text", "is_kept"), [("Use tabs.", True), ("Do this:", False)])
def test_a_comment_without_a_turn_teaches_or_says_why_not(text, is_kept):
    async def test(team):
        await team.first.ask("seat.pause", handle="dev")
        await team.new(by=ADA, assignee="dev", body="remember: Only this once.")
        await team.comment(f"remember: {text}", by=ADA)
        await team.set(state="dropped")
        await team.first.ask("seat.resume", handle="dev")
        await sleep(10)
        assert (await lessons(team), team.asked()) == ([text] if is_kept else [], [])
        told = [said for _, said in await team.said("ENG-1") if "was not kept" in said]
        assert len(told) == (0 if is_kept else 1)

    in_team(test, company=REMEMBERING)
