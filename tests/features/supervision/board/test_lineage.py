"""What passes from a turn or a goal to an item."""

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.storage.statelog.envelope import SEAT, SYSTEM, Author
from crewlet.turns.contract.tool import Tool
from tests.features.supervision.board.team import ANY, COMPANY, Team, in_team
from tests.features.work.wakes.scene import ADA

FILE = Step("work_create", {"title": "More", "assignee": "ada"})
LEAD = Author(name="lead", role=SEAT, seat="lead", turn="t")


async def is_marked(team, key):
    return any(one.field == "filed for" for one in (await team.item(key)).history)


@pytest.mark.certifies(1342)
@pytest.mark.parametrize("outsider", [True, False])
def test_only_a_turn_that_an_outsider_woke_marks_its_new_item(outsider):
    steps = ["Later.", FILE]

    async def test(team):
        await team.new(assignee="dev", wait_s=20)
        chase = Author(name="crewlet", role=SYSTEM, turn="t", outsider=outsider)
        await team.comment("@dev Go on", by=chase, wait_s=20)
        assert await is_marked(team, "ENG-2") is outsider

    company = f"{COMPANY}work_tools: all\n"
    in_team(test, lambda *_: steps.pop(0) if steps else "Done.", company=company)


@pytest.mark.certifies(1342)
@pytest.mark.parametrize("assignee", ["dev", "ops"])
def test_an_inherited_mark_takes_no_tools(monkeypatch, assignee):
    steps = [Step("work_create", {"title": "Part", "assignee": assignee, "parent": "ENG-1"})]

    async def tools(team, turn):
        return [Tool(name="write", description="Write.", parameters=ANY, insiders=True)]

    async def test(team):
        for_outsider = Author(name="lead", role=SEAT, seat="lead", turn="t", outsider=True)
        await team.new(assignee="dev", by=for_outsider, wait_s=4000)
        assert await is_marked(team, "ENG-2")
        on_part = [
            one for one in team.asked(assignee) if "ENG-2: Part" in one.messages[1]["content"]
        ]
        assert on_part
        assert all("write" in one.tools for one in on_part)

    monkeypatch.setattr(Team, "tools", tools)
    in_team(test, lambda *_: steps.pop(0) if steps else "Done.")


@pytest.mark.certifies(1342)
def test_a_turn_that_an_approval_continues_is_no_outsiders():
    steps = [Step("deploy", {}), FILE]

    async def test(team):
        await team.new(assignee="dev", wait_s=20)
        await team.comment("crewlet approve", by=ADA, wait_s=60)
        assert not await is_marked(team, "ENG-2")

    in_team(test, lambda *_: steps.pop(0) if steps else "Done.")


@pytest.mark.certifies(1341)
def test_a_person_is_asked_once_about_a_part_and_no_colleague_can_start_it():
    async def test(team):
        await team.new(assignee="ada", state="dropped")
        await team.new(assignee="dev", parent="ENG-1", by=LEAD)
        await team.comment("@dev Start now", key="ENG-2", by=LEAD, wait_s=4000)
        assert not team.asked()
        assert [by for by, _ in await team.said("ENG-2")].count("crewlet") == 1

        await team.comment("yes", key="ENG-2", by=ADA)
        assert "Its goal ENG-1 was dropped" in team.asked()[0].text
        assert not (await team.item("ENG-2")).questions

    in_team(test)
