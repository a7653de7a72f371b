"""Each turn on an item is told of its blockers, and of what people have added to its goal."""

import asyncio

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.features.work.tracker.arguments import ListEdit
from tests.features.supervision.board.team import COMPANY, in_team
from tests.features.work.wakes.scene import ADA, seat

LEAD = seat("lead")
REQUIRED = "The prefix must be required."
LONG = "\n".join(f"Rule {number} of the parser stays as it is." for number in range(600))
slow = pytest.mark.slow


async def split(team, body="Parse prefixes."):
    """ENG-1 is the lead's goal. Dev has had a turn on its part ENG-2."""
    await team.new(by=LEAD, assignee="lead", body=body)
    await team.new(by=LEAD, parent="ENG-1", assignee="dev")


async def next_turn(team, key="ENG-2"):
    await team.comment("Go on.", key, by=LEAD)
    return team.asked()[-1].text


@pytest.mark.parametrize(
    "change",
    [
        {"comment": REQUIRED},
        pytest.param({"body": REQUIRED}, marks=slow),
        pytest.param({"title": REQUIRED}, marks=slow),
        pytest.param({"body": f"{LONG}\n{REQUIRED}\n{LONG[:9000]}"}, marks=slow, id="long"),
    ],
)
@pytest.mark.certifies(2280)
def test_a_later_turn_on_a_part_gets_what_a_person_has_added_to_its_goal(change) -> None:
    async def test(team) -> None:
        await split(team, LONG)
        await team.set("ENG-1", by=ADA, **change)
        assert len(team.asked()) == 1
        assert REQUIRED in await next_turn(team)
        assert "do not see" in team.asked("lead")[-1].text

    in_team(test)


@slow
@pytest.mark.parametrize(
    ("merge", "assignee", "state", "is_told"),
    [
        ("auto", "ops", "todo", True),
        ("auto", "ops", "dropped", False),
        ("auto", "dev", "todo", False),
        ("ask", "ops", "todo", False),
    ],
)
@pytest.mark.certifies(2280, 2555)
def test_the_node_says_if_a_comment_on_a_goal_stops_auto(merge, assignee, state, is_told):
    async def test(team) -> None:
        await split(team)
        await team.first.ask("seat.pause", handle="ops")  # its repository does not exist
        await team.new(by=LEAD, parent="ENG-2", assignee=assignee)
        await team.set("ENG-3", by=LEAD, state=state)
        await team.comment("How far along is this?", by=ADA)
        assert "do not see" in team.asked("lead")[-1].text
        comments = (await team.item("ENG-1")).comments
        assert sum("now merged only after a yes" in one.text for one in comments) == is_told

    workspace = f"workspace: {{repo: /nowhere, check: make, merge: {merge}}}"
    in_team(test, company=COMPANY.replace("{name: Ops}", f"{{name: Ops, {workspace}}}"))


@slow
def test_the_briefing_on_an_item_still_holds_after_a_colleagues_answer() -> None:
    def script(team, request):
        is_first = request.seat == "lead" and len(team.asked("lead")) == 1
        return Step("a2a_ask", {"handle": "dev", "brief": "How?"}) if is_first else "Use a flag."

    async def test(team) -> None:
        await team.new(assignee="lead", wait_s=60)
        last = team.asked("lead")[-1].text
        assert "Use a flag." in last
        assert "no longer holds" not in last
        assert "set its state" not in team.asked("dev")[-1].text

    in_team(test, script)


@slow
def test_it_comes_from_any_depth_with_the_question_and_without_chatter() -> None:
    async def test(team) -> None:
        await split(team)
        await team.new(by=LEAD, parent="ENG-2", assignee="dev")
        await team.comment("Is the prefix required?", by=LEAD, ask="ada")
        await team.comment("ok", by=ADA, answers=1)
        await team.comment("A note of the lead.", by=LEAD)
        for _ in range(12):
            await team.comment("Thanks!", by=ADA, wait_s=0)
        text = await next_turn(team, "ENG-3")
        assert "Is the prefix required?" in text
        assert "A note of the lead." not in text
        assert "Thanks!" not in text

    in_team(test)


@slow
def test_many_long_comments_leave_room_and_say_what_is_missing() -> None:
    async def test(team) -> None:
        await split(team)
        before = len(await next_turn(team))
        for _ in range(30):
            await team.comment(LONG, by=ADA, wait_s=0)
        await team.comment(REQUIRED, by=ADA)
        text = await next_turn(team)
        assert REQUIRED in text
        assert "21 earlier" in text
        assert len(text) - before < 7000

    in_team(test)


@pytest.mark.certifies(2281)
def test_a_turn_on_a_blocked_item_is_told_that_its_work_waits() -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.set(title="Release 2.0")
        await team.new(assignee="dev", blocked_by=("ENG-1",))
        await team.comment("Keep it short", "ENG-2", by=ADA)
        text = team.asked()[-1].text
        assert "ENG-2 is blocked by ENG-1" in text
        assert "Release 2.0" in text
        assert "do its work" not in text

        await team.set(state="done")
        assert "do its work" in team.asked()[-1].text.rpartition("no longer holds")[2]

    in_team(test)


@slow
@pytest.mark.parametrize("tools", ["read", "none"])
def test_a_seat_that_cannot_write_items_is_told_too(tools) -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.new(assignee="dev", blocked_by=("ENG-1",))
        await team.comment("@dev mind the tax", "ENG-2", by=LEAD)
        assert "ENG-2 is blocked by ENG-1" in team.asked()[-1].text

    in_team(test, company=f"{COMPANY}work_tools: {tools}\n")


@pytest.mark.parametrize("where", ["comment", pytest.param("answer", marks=slow)])
@pytest.mark.certifies(2282)
def test_a_turn_gets_each_dropped_blocker_with_its_title_and_reason(where) -> None:
    def script(team, request):
        if request.seat != "ops" or request.results:
            return "I have no access." if (request.seat, where) == ("ops", "answer") else "Done."
        reason = {"comment": "I have no access."} if where == "comment" else {}
        return Step("work_update", {"key": "ENG-1", "state": "dropped", **reason})

    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.new(assignee="ada")
        await team.new(assignee="dev", blocked_by=("ENG-1", "ENG-2"))
        await team.set("ENG-2", by=ADA, state="dropped", title="Warn Bob", comment="He has left.")
        await team.set(title="Copy old.csv to the archive", assignee="ops")
        await asyncio.sleep(10)
        (request,) = team.asked()
        for words in ("Copy old.csv", "I have no access.", "Warn Bob", "He has left."):
            assert words in request.text

    in_team(test, script)


@slow
def test_a_dropped_blocker_that_a_person_has_removed_is_not_named() -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.set(state="dropped", title="Warn Bob")
        await team.new(assignee="ada", blocked_by=("ENG-1",))
        await team.set("ENG-2", by=ADA, blocked_by=ListEdit(remove=("ENG-1",)), assignee="dev")
        assert "Warn Bob" not in team.asked()[-1].text

    in_team(test)
