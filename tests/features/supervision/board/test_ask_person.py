"""On an item, `ask_person` asks as a comment does."""

import pytest

from actors.admin import Refused
from crewlet.agents.mcp_server.turn_tools import WAITING, TurnTools
from crewlet.agents.models.scripted import Step
from tests.features.supervision.board.team import COMPANY, in_team
from tests.features.supervision.report import night
from tests.features.work.wakes.scene import ADA, in_scene, seat

QUESTION = {"question": "MIT or Apache-2.0?"}


def asks(team, request):
    return "Done." if "Take MIT" in request.text else Step("ask_person", QUESTION)


async def kinds(team):
    return [row["kind"] for row in (await team.first.one("report"))["needs_you"]]


@pytest.mark.certifies(870)
def test_the_question_is_one_comment_that_never_expires():
    async def test(team):
        await team.new(assignee="dev", wait_s=100)
        assert await team.said() == [("dev", QUESTION["question"])]
        assert (await kinds(team), len(team.asked())) == (["asked"], 1)
        await team.comment("Take MIT", by=ADA)
        assert (await kinds(team), (await team.said())[-1]) == ([], ("dev", "Done."))

    in_team(test, asks, company=COMPANY + "approvals: {expire_s: 60}\n")


@pytest.mark.certifies(870)
def test_a_script_gets_the_notice_of_a_question_and_answers_it_by_its_run_id():
    async def test(team):
        await team.new(assignee="dev")
        (notice,) = team.notices
        assert (notice["kind"], notice["reminder"], notice["expires_at"]) == ("question", 0, None)
        assert [one["handle"] for one in notice["to"]] == ["ada", "kim"]
        assert "MIT or Apache-2.0?" in notice["text"]
        assert notice["text"].endswith("`crewlet answer ENG-1 TEXT`")
        said = {"handle": notice["handle"], "run_id": notice["run_id"], "text": "Take MIT"}
        for wrong in ({"handle": "ops"}, {"run_id": "ENG-9"}, {"text": " "}):
            with pytest.raises(Refused):
                await team.first.ask("run.answer", **said | wrong)
        await team.first.ask("run.answer", **said)
        with pytest.raises(Refused):
            await team.first.ask("run.answer", **said)
        await team.comment("And the year?", by=seat("dev"), ask="ada")
        assert "Take MIT" in team.model.requests[-1].text
        assert [one["kind"] for one in team.notices] == ["question", "change"]
        assert team.notices[1]["text"].endswith("ada answers it: `crewlet answer ENG-1 TEXT`")

    company = night.COMPANY.replace("{name: Docs}", "{name: Kim, kind: human}")
    night.play(test, lambda request: asks(None, request), company=company, more=night.NOTIFY)


def test_why_names_an_open_question_until_it_is_answered():
    async def test(team):
        await team.new(assignee="dev")
        text = "it waits on ENG-1 for ada to answer: MIT or Apache-2.0?"
        why = await team.first.one("why", handle="dev")
        assert (why["code"], why["text"]) == ("question", f"{text} (`crewlet answer ENG-1 TEXT`)")
        assert (await team.first.one("why", handle="ops"))["code"] == "idle"
        await team.comment("Take MIT", by=ADA)
        assert (await team.first.one("why", handle="dev"))["code"] == "idle"

    in_team(test, asks)


def test_an_open_question_is_not_asked_twice_and_goes_with_its_item():
    async def test(team):
        await team.new(assignee="dev")
        await team.set(body="More")
        assert (len((await team.item()).questions), len(team.asked())) == (1, 2)
        await team.set(state="dropped")
        assert await kinds(team) == []

    in_team(test, asks)


def test_a_program_writes_nothing_after_its_question():
    async def test(team):
        results = []

        async def as_program(turn, name, arguments):
            tools = TurnTools(turn)
            await tools.call("ask_person", QUESTION)
            results.append(await tools.call("deploy", {}))
            return results[0]

        team.call = as_program
        await team.new(assignee="dev", wait_s=20)
        assert (await kinds(team), results[0].text) == (["asked"], WAITING)

    in_team(test, lambda team, request: "I wait." if request.results else Step("write", {}))


@pytest.mark.parametrize("case", ["python handler", "no human seat"])
def test_other_questions_stay_runs(case):
    async def handler(scene, turn):
        tools = TurnTools(turn)
        await tools.call("ask_person", QUESTION)
        return tools.outcome()

    async def test(team):
        await team.new(assignee="dev")
        assert await kinds(team) == ["question"]

    if case == "python handler":
        in_scene(test, handler)
    else:
        in_team(test, asks, company=COMPANY.replace("kind: human, ", ""))
