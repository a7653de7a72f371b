"""Agents that keep filing items for one another are held until a person acts."""

import asyncio

import pytest

from crewlet.agents.models.scripted import Step
from tests.features.supervision.board.team import COMPANY, in_team

OTHER = {"dev": "ops", "ops": "dev"}


def files_an_item(team, request):
    is_new = f"assignee: {request.seat}" in str(request.messages)
    has_filed = any(one["role"] == "tool" for one in request.messages)
    if request.seat not in OTHER or has_filed or not is_new:
        return "Done."
    team.filed = getattr(team, "filed", 0) + 1
    return Step(
        "work_create", {"title": f"Pass it on {team.filed}", "assignee": OTHER[request.seat]}
    )


@pytest.mark.certifies(2755)
def test_a_chain_of_filed_items_asks_a_person_and_goes_on_after_a_yes():
    async def test(team):
        await team.new(body="Pass it on", assignee="dev", wait_s=60)
        for filed in (4, 7):
            asking = [one for one in await team.first.ask("run.ls") if one["state"] == "asking"]
            assert (team.filed, len(asking)) == (filed, 1), asking
            (run,) = asking
            assert f"filed {filed} items in a row" in str(run)
            await team.first.ask(
                "run.answer", handle=run["handle"], run_id=run["run_id"], text="yes"
            )
            await asyncio.sleep(60)

    in_team(test, files_an_item, company=COMPANY + "loop_guard: 3\n")
