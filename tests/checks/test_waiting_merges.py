"""A request to merge from its question to its turn, in virtual time and without git."""

from asyncio import sleep
from datetime import timedelta

import msgspec
import pytest

from crewlet.turns.runs.publication import MERGE, Publication
from crewlet.turns.runs.request import Request
from crewlet.turns.runs.state_machine import Origin
from tests.board.team import in_team
from tests.report.night import NOTIFY, play
from tests.wakes.scene import ADA, seat

ID = "approval-0123456789"


async def offer(scene, conversation="tracker:ENG-1"):
    await scene.new(by=seat("dev"), assignee="dev", state="review")
    asked = Publication(branch="b", start="s", commit="c", files=(), base="main", items=("ENG-1",))
    request = Request(kind="approval", tool=MERGE, arguments=msgspec.json.encode(asked).decode())
    where = {"partition_key": conversation, "conversation_identity": conversation}
    origin = Origin(turn_id="t", node="n1", epoch=0, agent_id="", **where)
    await scene.first.node.parts.runs.ask_person("dev", ID, origin, MERGE, request, of=("ada",))
    await sleep(1)


async def say_yes(scene):
    await scene.first.ask("run.answer", handle="dev", run_id=ID, text="yes")


@pytest.mark.certifies(844)
def test_a_yes_goes_before_the_backlog():
    async def test(team):
        await offer(team)
        await team.first.ask("seat.pause", handle="dev")
        await team.new(assignee="dev")
        await team.new(assignee="dev", priority="urgent")
        await say_yes(team)
        await team.first.ask("seat.resume", handle="dev")
        await sleep(20)
        assert ["approved the request" in one.text for one in team.asked()] == [True, False, False]

    in_team(test)


def test_an_approved_item_needs_no_second_review_while_its_seat_is_held():
    async def test(night):
        await offer(night)
        await night.first.ask("seat.pause", handle="dev")
        await say_yes(night)
        await sleep(400)
        assert (await night.needs(), await night.waits()) == ([("held", "dev")], {"ENG-1": "held"})
        assert not any("review" in text for text in night.texts("alarm"))
        await night.first.ask("seat.resume", handle="dev")
        await sleep(20)  # this seat has no repository, so its turn merges nothing
        assert await night.needs() == [("review", "ENG-1")]

    play(test, more=NOTIFY)


@pytest.mark.certifies(844)
def test_a_yes_is_kept_until_its_turn_has_read_it():
    async def test(team):
        runs = team.first.node.parts.runs
        runs._finisher._kept = timedelta(seconds=5)
        await offer(team)
        await team.first.ask("seat.pause", handle="dev")
        await say_yes(team)
        await sleep(10)
        await runs._finisher.sweep("dev")
        assert await runs.find("dev", ID)
        await team.first.ask("seat.resume", handle="dev")
        await sleep(10)
        await runs._finisher.sweep("dev")
        assert not await runs.find("dev", ID)

    in_team(test)


@pytest.mark.certifies(846)
def test_a_drop_withdraws_a_merge_that_was_offered_in_a_chat():
    async def test(team):
        await offer(team, "chat:a")
        await team.set(by=ADA, state="dropped", wait_s=10)
        assert await team.first.ask("todo") == []

    in_team(test)
