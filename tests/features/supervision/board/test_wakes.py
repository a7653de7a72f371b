"""Which changes of an item reach an agent, and in which turn."""

import asyncio

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.company import parse_company
from crewlet.features.work.tracker.arguments import ListEdit
from crewlet.features.work.wakes import delivery
from tests.features.supervision.board.team import COMPANY, in_team, writes
from tests.features.work.wakes.scene import ADA, seat


@pytest.mark.certifies(863)
@pytest.mark.parametrize("field", ["comment", "body", "title"])
def test_a_change_reaches_the_running_turn_once(field) -> None:
    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.set(by=ADA, wait_s=60, **{field: "Make it green"})
        assert [one.text.count("Make it green") for one in team.asked()] == [0, 0, 0, 1, 1, 1]

    in_team(test, writes)


@pytest.mark.certifies(863)
@pytest.mark.parametrize("after_s", [0.1, 2])
def test_a_crash_does_not_lose_a_comment(after_s) -> None:
    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.comment("Make it green", by=ADA, wait_s=after_s)
        await team.crash("n2")
        await asyncio.sleep(90)
        assert team.asked()[-1].text.count("Make it green") == 1
        assert (await team.said())[1:] == [("dev", "Done.")]

    in_team(test, writes)


def test_a_comment_that_the_turn_could_not_read_gets_the_next_turn() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=1)
        await team.comment("Make it green", by=ADA, wait_s=20)
        assert [one.text.count("Make it green") for one in team.asked()] == [0, 1]

    in_team(test)


def test_more_comments_than_a_turn_queues_all_arrive() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=1)
        for n in range(25):
            await team.comment(f"Point {n}.", by=ADA, wait_s=0)
        await asyncio.sleep(60)
        assert (len(team.asked()), team.asked()[-1].text.count("Point ")) == (6, 25)

    in_team(test, writes)


@pytest.mark.certifies(864)
@pytest.mark.parametrize("state", ["todo", "review", "done"])
def test_the_assignee_answers_a_plain_comment_with_a_comment(state) -> None:
    async def test(team) -> None:
        await team.new(by=seat("dev"), assignee="dev", state=state)
        await team.comment("Why is this not finished?", by=ADA)
        await team.comment("@ops do you know?", by=ADA, wait_s=20)
        assert [by for by, _ in await team.said()] == ["ada", "dev", "ada", "ops"]

    in_team(test)


@pytest.mark.certifies(865)
def test_closing_wakes_only_those_who_waited() -> None:
    async def test(team) -> None:
        await team.new(assignee="lead")
        await team.new(assignee="dev", parent="ENG-1", followers=("ops",), wait_s=20)
        team.model.requests.clear()
        await team.set("ENG-2", by=ADA, state="done", wait_s=20)
        assert [one.seat for one in team.model.requests] == ["lead"]

    in_team(test)


@pytest.mark.certifies(865)
def test_the_answer_after_a_close_reaches_only_the_seats_that_waited() -> None:
    def closes(team, request):
        if request.seat != "dev":
            return "Seen."
        return "It was a typo." if request.results else Step("work_update", closing)

    async def test(team) -> None:
        await team.new(assignee="lead")
        await team.new(by=seat("ops"), assignee="dev", parent="ENG-1", wait_s=30)
        assert "It was a typo." in team.asked("lead")[-1].text
        assert not team.asked("ops")
        await team.comment("@ops see this", "ENG-2", by=seat("dev"))
        assert len(team.asked("ops")) == 1

    closing = {"key": "ENG-2", "state": "done"}
    in_team(test, closes)


def test_an_assignee_that_stops_following_hears_nothing_of_its_successor() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", followers=("dev",))
        team.model.requests.clear()
        await team.set(by=ADA, assignee="ops", followers=ListEdit(remove=("dev",)), wait_s=20)
        assert [one.seat for one in team.model.requests] == ["ops"]

    in_team(test)


def test_a_route_still_gets_a_closed_item() -> None:
    async def test(team) -> None:
        await team.new(assignee="ada", followers=("ops",))
        await team.set(by=ADA, state="done")
        assert len(team.asked("ops")) == 2

    in_team(test, company=COMPANY + "routes: [{event: tracker/item.changed, to: ops}]")


@pytest.mark.certifies(865)
@pytest.mark.parametrize(
    "free", [{"key": "ENG-1", "state": "done"}, {"key": "ENG-2", "blocked_by": None}]
)
def test_a_blocked_item_costs_nothing_and_starts_with_its_text(free) -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.new(assignee="dev", body="Cut the release.", blocked_by=("ENG-1",))
        await team.set("ENG-2", by=ADA, priority="high")
        await team.comment("Mind the tag.", "ENG-2", by=seat("ops"))
        assert not team.asked()
        await team.set(by=ADA, **free)
        (request,) = team.asked()
        assert "Cut the release." in request.text and "Mind the tag." in request.text

    in_team(test)


@pytest.mark.parametrize("fields", [{"ask": "dev"}, {"body": "@dev how long will it take?"}])
def test_a_question_or_a_mention_on_a_blocked_item_wakes(fields) -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.new(assignee="dev", blocked_by=("ENG-1",), **fields)
        assert len(team.asked()) == 1

    in_team(test)


@pytest.mark.certifies(866)
@pytest.mark.parametrize("fields", [{}, {"followers": ("ada",)}, {"assignee": "dev"}])
def test_the_top_agent_gets_an_item_without_an_assignee(fields) -> None:
    async def test(team) -> None:
        await team.new(body="Cut the release.", **fields)
        await team.set(assignee=None)
        (request,) = team.asked("lead")
        assert request.text.count("Cut the release.") == 1

    in_team(test)


def test_a_route_to_a_person_keeps_the_backlog_from_the_top_agent() -> None:
    async def test(team) -> None:
        await team.new(body="Some day.")
        assert team.asked("lead") == []

    in_team(test, company=COMPANY + "routes: [{event: tracker/item.created, to: ada}]")


def test_the_top_agent_leaves_an_item_that_a_person_assigns_meanwhile() -> None:
    async def test(team) -> None:
        await team.new(wait_s=3)
        await team.set(by=ADA, assignee="ada", wait_s=30)
        assert team.written == [("lead", "ENG-1")]

    in_team(test, writes)


@pytest.mark.certifies(866)
@pytest.mark.parametrize(
    ("company", "taker"),
    [
        (COMPANY + "  - {name: Hired}", "lead"),
        (COMPANY.replace(", manages: [dev, ops]", ""), "ada"),
        (COMPANY.replace("{agent: {models: [main]}}", "{command: [cat]}"), ""),
    ],
    ids=["one has no manager", "all are equal", "no models"],
)
def test_who_takes_an_item_without_an_assignee(company, taker) -> None:
    assert delivery.taker_of(parse_company(company), "ENG") == taker
