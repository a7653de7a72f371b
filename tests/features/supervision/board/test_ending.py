"""A decision on an item ends the work on it, in whatever stage that is."""

import asyncio

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.features.supervision.board import watch
from crewlet.features.work.tracker import arguments, operations
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from crewlet.storage.statelog.refusals import ReadRefused
from tests.features.supervision.board.team import answers, in_team, writes
from tests.features.work.wakes.scene import ADA

LEAD = Author(name="lead", role=SEAT, seat="lead", turn="turn-of-lead")
ASSISTANT = Author(name="ada", role=OPERATOR, seat="ada", assistant=True)

ENDINGS = {
    "dropped": lambda team: team.set(by=ADA, state="dropped", wait_s=0),
    "done": lambda team: team.set(state="done", comment="I did it myself.", wait_s=0),
    "reassigned": lambda team: team.set(by=ADA, assignee="ada", wait_s=0),
    "by an assistant": lambda team: team.set(by=ASSISTANT, state="dropped", wait_s=0),
    "by the lead": lambda team: team.set(by=LEAD, state="dropped", wait_s=0),
    "purged": lambda team: team.write(operations.purge, arguments.Purge(key="ENG-1"), wait_s=0),
}
each_ending = pytest.mark.parametrize("end", ENDINGS.values(), ids=ENDINGS)


@pytest.mark.certifies(860)
@each_ending
def test_a_running_turn_begins_no_further_write(end, monkeypatch) -> None:
    monkeypatch.setattr(watch, "POLL_S", 1000)  # so only the read before the write can tell

    async def test(team) -> None:
        await team.new(assignee="dev")
        await end(team)
        await asyncio.sleep(30)
        assert (len(team.written), len(team.asked())) == (2, 3)
        assert len(await team.first.recorded("agent_turn_stopped")) == 1

    in_team(test, writes)


@pytest.mark.certifies(860)
@each_ending
def test_waiting_work_costs_no_request(end) -> None:
    async def test(team) -> None:
        await team.first.ask("seat.pause", handle="dev")
        await team.new(assignee="dev")
        await end(team)
        await team.first.ask("seat.resume", handle="dev")
        await asyncio.sleep(30)
        assert not team.asked()

    in_team(test, writes)


def test_the_answer_of_a_turn_that_lost_its_item_is_not_posted() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=1)
        await team.set(by=ADA, assignee="ops", wait_s=30)
        assert await team.said() == [("ops", "Done.")]
        assert len(team.asked()) == 1

    in_team(test)


def test_a_retry_after_an_outage_does_not_run() -> None:
    def fails(team, request):
        raise ConnectionError

    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=20)
        await team.set(by=ADA, state="dropped")
        team.script = writes
        await asyncio.sleep(200)
        assert not team.written

    in_team(test, fails)


def deploys(team, request):
    return "Done." if team.written else Step("deploy")


@pytest.mark.certifies(860)
def test_an_open_approval_is_withdrawn_and_asked_anew_after_reopening() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", body="Use the blue one.")
        assert len(await team.waiting()) == 1
        await team.set(by=ADA, state="dropped")
        assert (await team.waiting(), len(team.asked())) == ([], 1)
        await team.set(by=ADA, state="todo")
        assert "ada closed ENG-1 as dropped" in team.asked()[-1].text
        await team.answer("yes")
        assert len(team.written) == 1

    in_team(test, deploys)


def test_a_call_that_was_approved_before_the_drop_is_not_made_by_a_later_turn() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.first.ask("seat.pause", handle="dev")
        await team.answer("yes")
        await team.set(by=ADA, state="dropped")
        await team.comment("How far did you get?", by=ADA)
        team.script = answers
        await team.first.ask("seat.resume", handle="dev")
        await asyncio.sleep(20)
        assert (team.written, (await team.said())[-1]) == ([], ("dev", "Done."))

    in_team(test, deploys)


def test_a_colleague_who_was_asked_for_help_stops_too() -> None:
    def delegates(team, request):
        ask = Step("a2a_ask", {"handle": "ops", "brief": "Do it."})
        return ask if request.seat == "dev" else writes(team, request)

    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.set(by=ADA, assignee="ada", wait_s=30)
        assert (team.written, len(team.asked())) == ([("ops", "ENG-1")], 1)

    in_team(test, delegates)


@pytest.mark.certifies(861)
@pytest.mark.parametrize(
    ("decision", "attempt"),
    [
        ({"state": "dropped"}, {"state": "doing"}),
        ({"state": "dropped"}, {"state": "done"}),
        ({"assignee": "ada"}, {"state": "done"}),
        ({"assignee": "ada"}, {"assignee": "dev"}),
    ],
)
def test_an_agent_cannot_undo_a_decision(decision, attempt) -> None:
    def undoes(team, request):
        return "Done." if request.results else Step("work_update", {"key": "ENG-1", **attempt})

    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.set(by=ADA, **decision)
        version = (await team.item()).version
        team.script = undoes
        await team.comment("@dev what happened?", by=ADA)
        assert "people_only" in team.asked()[-1].results[-1]
        assert (await team.item()).version == version

    in_team(test)


@pytest.mark.parametrize("change", [{"state": "done"}, {"assignee": "ada"}])
def test_a_seat_that_ends_its_own_work_still_answers(change) -> None:
    def finishes(team, request):
        return "Done." if request.results else Step("work_update", {"key": "ENG-1", **change})

    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=10)
        assert await team.said() == [("dev", "Done.")]

    in_team(test, finishes)


@pytest.mark.certifies(862)
@pytest.mark.parametrize("crashes", [False, True])
def test_after_a_stop_the_item_rests_until_a_person_acts(crashes) -> None:
    async def test(team) -> None:
        await team.new(assignee="dev")
        await team.comment("This is the wrong direction", by=ADA, wait_s=0.1)
        await team.stop(wait_s=0)
        if crashes:
            await team.crash("n2")
        await team.comment("@dev go on", by=LEAD, wait_s=90)
        assert (len(team.written), len(team.asked())) == (2, 3)
        last = (await team.item()).history[-1]
        assert (last.by, last.field) == ("ann", "stopped")
        await team.comment("Try the other way.", by=ADA, wait_s=1)
        assert "ann stopped the work on ENG-1" in team.asked()[3].text
        assert "This is the wrong direction" in team.asked()[3].text

    in_team(test, writes)


def test_no_write_begins_while_the_item_cannot_be_read(monkeypatch) -> None:
    async def refuse(*args, **options):
        raise ReadRefused("behind")

    async def test(team) -> None:
        await team.new(assignee="dev")
        with monkeypatch.context() as patch:
            patch.setattr(team.first.node.state_logs, "read", refuse)
            await asyncio.sleep(200)
        assert len(team.written) == 2
        await asyncio.sleep(30)
        assert (len(team.written), await team.said()) == (5, [("dev", "Done.")])

    in_team(test, writes)
