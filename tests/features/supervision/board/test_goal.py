"""A goal runs to its end, and its lead is woken once for each part."""

import asyncio

import msgspec
import pytest
from msgspec.structs import replace

from crewlet.agents.models.scripted import Step
from crewlet.cli.work.text import item_text
from crewlet.features.work.tracker.answers import NODE
from crewlet.features.work.tracker.arguments import ListEdit
from tests.features.supervision.board.team import COMPANY, in_team, writes
from tests.features.work.wakes.scene import ADA, in_scene, seat

pytestmark = pytest.mark.slow

LEAD = seat("lead")
CLOSE_IT = "set ENG-1 to done"


async def split(team, parts=1, assignee="ada", **fields):
    """ENG-1 is the lead's goal, and its parts follow."""
    await team.new(by=LEAD, assignee="lead", body="Bill in steps of six minutes.")
    for _ in range(parts):
        await team.new(by=LEAD, parent="ENG-1", assignee=assignee, **fields)


def closes_its_part(team, request):
    if request.seat != "dev" or request.results:
        return f"The answer of {request.seat}."
    return Step("work_update", {"key": "ENG-2", "state": "done"})


@pytest.mark.certifies(1070)
def test_the_steps_of_a_part_do_not_wake_the_lead() -> None:
    async def test(team) -> None:
        await split(team, assignee="dev")
        await team.set("ENG-2", by=seat("dev"), state="review")
        await team.set("ENG-2", by=ADA, state="doing", comment="Not yet")
        await team.comment("Which price?", "ENG-2", by=seat("dev"), ask="ada")
        await team.comment("Mind the tax.", "ENG-2", by=LEAD)
        await team.set("ENG-2", by=ADA, assignee="ops", priority="high", wait_s=20)
        assert team.asked("lead") == []

    in_team(test)


@pytest.mark.certifies(1070)
@pytest.mark.parametrize(
    "change",
    [
        {"comment": "@lead is this needed?"},
        {"assignee": None},
        {"followers": ListEdit(add=("lead",)), "priority": "high"},
    ],
)
def test_a_part_wakes_the_lead_that_it_addresses_or_names_as_a_follower(change) -> None:
    async def test(team) -> None:
        await split(team, parts=0)
        await team.new(parent="ENG-1", assignee="ada")
        await team.set("ENG-2", by=ADA, **change)
        assert len(team.asked("lead")) == 1

    in_team(test)


@pytest.mark.certifies(1071)
def test_the_lead_hears_of_a_part_once_with_the_answer_that_follows_its_close() -> None:
    async def test(team) -> None:
        await split(team, assignee="dev", wait_s=30)
        (request,) = team.asked("lead")
        assert "Conversation tracker:ENG-1" in request.text
        assert "The answer of dev." in request.text

    in_team(test, closes_its_part)


@pytest.mark.certifies(1071)
@pytest.mark.parametrize("blocked_by", [(), ("ENG-2", "ENG-3")])
def test_only_the_last_part_asks_the_lead_to_close_the_goal(blocked_by) -> None:
    async def test(team) -> None:
        await split(team, parts=2)
        await team.set(by=LEAD, blocked_by=ListEdit(add=blocked_by))
        await team.set("ENG-2", by=ADA, state="dropped", comment="We have no tax.")
        await team.set("ENG-3", by=ADA, state="done", wait_s=20)
        first, last = team.asked("lead")
        assert "We have no tax." in first.text
        assert CLOSE_IT not in first.text
        assert CLOSE_IT in last.text
        assert await team.said() == [("lead", "Done.")]

    in_team(test)


@pytest.mark.certifies(1071)
def test_a_last_part_that_the_lead_did_itself_wakes_it_for_the_goal() -> None:
    async def test(team) -> None:
        await split(team, assignee="lead")
        await team.set("ENG-2", by=LEAD, state="done")
        (request,) = team.asked("lead")
        assert CLOSE_IT in request.text

    in_team(test)


def test_a_goal_that_was_closed_meanwhile_gets_no_turn() -> None:
    async def test(team) -> None:
        await split(team)
        await team.first.ask("seat.pause", handle="lead")
        await team.set("ENG-2", by=ADA, state="done")
        await team.set(by=LEAD, state="done")
        await team.first.ask("seat.resume", handle="lead")
        await asyncio.sleep(20)
        assert team.asked("lead") == []

    in_team(test)


def test_a_route_gets_a_close_once() -> None:
    async def test(team) -> None:
        await split(team, parts=2)
        team.model.requests.clear()
        await team.set("ENG-2", by=ADA, state="done", wait_s=20)
        assert len(team.asked("ops")) == 1

    in_team(test, company=COMPANY + "routes: [{event: tracker/*, to: ops}]")


@pytest.mark.certifies(1070)
def test_a_function_in_the_leads_place_keeps_its_events() -> None:
    async def test(scene) -> None:
        await split(scene)
        await scene.set("ENG-2", by=ADA, state="doing")
        await scene.set("ENG-2", by=ADA, state="done")
        assert [turn.work_item.id for turn in scene.turns] == ["ENG-2", "ENG-2"]

    in_scene(test, company=COMPANY)


@pytest.mark.certifies(1072)
@pytest.mark.parametrize(("assignee", "after"), [(None, "lead"), ("ada", "ada")])
@pytest.mark.parametrize(
    "step",
    [
        Step("work_create", {"title": "Rates", "parent": "ENG-2", "assignee": "ada"}),
        Step("work_update", {"key": "ENG-1", "parent": "ENG-2"}),
    ],
)
def test_splitting_takes_only_a_free_item(step, assignee, after) -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.new(assignee=assignee, body="@lead split this", wait_s=20)
        assert (await team.item("ENG-2")).assignee == after

    in_team(test, lambda team, request: "Split." if request.results else step)


@pytest.mark.certifies(1073)
@pytest.mark.parametrize("parent", ["ENG-1", "ENG-2"])
@pytest.mark.parametrize("filed_for", ["dev", "ada"])
def test_a_worker_reads_the_goal_behind_its_part_once(parent, filed_for) -> None:
    async def test(team) -> None:
        await split(team)
        await team.new(by=LEAD, parent=parent, assignee=filed_for)
        await team.set("ENG-3", by=ADA, assignee="dev", comment="Go on")
        assert team.asked()[-1].text.count("Bill in steps of six minutes.") == 1

    in_team(test)


@pytest.mark.certifies(1073)
@pytest.mark.parametrize("parent", ["ENG-1", "ENG-2"])
def test_a_worker_reads_what_people_have_said_on_the_goal(parent) -> None:
    async def test(team) -> None:
        await split(team)
        await team.comment("Which format?", by=LEAD, ask="ada", options=("CSV", "JSON"))
        await team.comment("With a header.", by=ADA, answers=1, choice="CSV")
        await team.comment("Prices are in euros.")
        await team.comment("I am planning.", by=LEAD)
        await team.comment("It has stalled.", by=NODE)
        await team.new(by=LEAD, parent=parent, assignee="dev")
        (request,) = team.asked()
        for words in ("Which format?", "Choice: CSV", "With a header.", "Prices are in euros."):
            assert words in request.text
        assert "I am planning." not in request.text
        assert "It has stalled." not in request.text

    in_team(test)


def test_a_goal_without_prices_has_the_tokens_of_its_parts_at_any_depth() -> None:
    async def test(team) -> None:
        await team.new(assignee="lead")
        await team.new(parent="ENG-1", assignee="dev")
        await team.new(parent="ENG-2", assignee="ops")
        goal, *parts = [await team.item(f"ENG-{number}") for number in (1, 2, 3)]
        tokens = [one.cost.tokens for one in (goal, *parts)]
        assert all(tokens)
        shown = " ".join(item_text(msgspec.to_builtins(goal)).split())
        assert f"with parts {sum(tokens):,} tokens" in shown
        assert goal.cost.tokens == sum(one.tokens for one in goal.turns)

    in_team(test)


@pytest.mark.parametrize(("parts", "heading"), [(1, "## Message from crewlet"), (2, "**crewlet**")])
def test_a_close_by_the_node_is_not_given_as_the_workers_message(parts, heading) -> None:
    async def test(team) -> None:
        await split(team, parts)
        await team.first.ask("seat.pause", handle="lead")
        for number in range(parts):
            await team.set(f"ENG-{number + 2}", by=replace(NODE, seat="dev"), state="done")
        await team.first.ask("seat.resume", handle="lead")
        await asyncio.sleep(20)
        assert heading in team.asked("lead")[0].text

    in_team(test)


def test_a_free_goal_needs_a_person_only_after_the_lead_has_left_it() -> None:
    async def needs(team):
        (report,) = await team.first.ask("report")
        return [one["kind"] for one in report["needs_you"]]

    async def test(team) -> None:
        await team.new(wait_s=6)
        assert team.running()
        assert await needs(team) == []
        await asyncio.sleep(30)
        assert await needs(team) == ["unassigned"]

    in_team(test, writes)
