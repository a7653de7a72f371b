"""An agent reads the state that a person reads, and a result reaches its item."""

import asyncio
import json

import pytest

from crewlet.agents.models.scripted import Step
from tests.features.supervision.board.team import COMPANY, in_team, writes
from tests.features.work.wakes.scene import ADA, seat

LEAD = seat("lead")
slow = pytest.mark.slow


@pytest.mark.certifies(2286)
def test_the_tools_give_the_reports_sentence_on_each_open_item() -> None:
    def script(team, request):
        if request.seat != "lead":
            return writes(team, request)
        steps = [Step("work_list", {}), Step("work_get", {"key": "ENG-1"}), "Done."]
        return steps[len(request.results)]

    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=1)
        await team.new(assignee="dev", wait_s=0)
        await team.new(assignee="ops", blocked_by=("ENG-1",), wait_s=0)
        await team.new(assignee="ada", state="review", wait_s=0)
        await team.first.node.send("lead", "How is it going?")
        await asyncio.sleep(7)
        (report,) = await team.first.ask("report")
        listed, one = (json.loads(result) for result in team.asked("lead")[-1].results)
        told = {item["key"]: item["status"] for item in listed["items"]}
        assert told.pop("ENG-4") == "waits for a review"
        assert told == {row["key"]: row["text"] for row in report["working"] + report["stuck"]}
        assert len(set(told.values())) == 3
        assert one["status"] == told["ENG-1"] == "dev is working on it"

    in_team(test, script)


def after_a_comment(*steps):
    def script(team, request):
        if request.seat != "dev" or "Make it required" not in request.text:
            return "The prefix stays optional."
        return [*steps, "The prefix is required."][len(request.results)]

    return script


def moves(state):
    return Step("work_update", {"comment": "x" * 400, "key": "ENG-1", "state": state})


@pytest.mark.certifies(2285)
@pytest.mark.parametrize(
    ("step", "answers", "is_posted"),
    [
        (moves("review"), "", True),
        pytest.param(moves("done"), "", True, marks=slow),
        pytest.param(moves("done"), "answers: record\n", False, marks=slow),
        pytest.param(moves("doing"), "", False, marks=slow),
        pytest.param(Step("work_get", {"key": "ENG-1"}), "", False, marks=slow),
    ],
)
def test_the_answer_after_a_colleagues_comment_is_posted_if_it_finishes_the_item(
    step, answers, is_posted
) -> None:
    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.comment("Make it required", by=LEAD, wait_s=20)
        assert (("dev", "The prefix is required.") in await team.said()) == is_posted
        assert not any("The prefix is required." in one.text for one in team.asked("lead"))
        assert ("posted on the item only if" in team.asked()[-1].text) == (not answers)

    in_team(test, after_a_comment(step), company=COMPANY + answers)


@slow
def test_the_filer_of_an_item_hears_a_question_to_a_person_and_its_answer() -> None:
    def silent(team, request):
        return Step("reply", {"text": ""}) if request.seat == "dev" else "Noted."

    async def test(team) -> None:
        await team.new(by=LEAD, assignee="dev")
        await team.comment("Which licence?", by=seat("dev"), ask="ada")
        await team.comment("MIT", by=ADA, answers=1)
        assert len(team.asked("lead")) == 2

    in_team(test, silent)
