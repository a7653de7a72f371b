"""The last outcome and answer in `schedule ls`.

Nodes start at 00:00 UTC, and the schedule fires at 00:01, 00:02 and 00:03.
"""

from asyncio import sleep

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.features.work.schedule import results
from crewlet.turn import Abandon
from tests.features.supervision.report.night import play
from tests.features.work.schedule.test_stale import entry, pause, scheduled, time_in

pytestmark = pytest.mark.certifies(2022)


async def last(night):
    (row,) = await night.nodes[-1].ask("schedule.ls")
    assert row["results_complete"]
    return [(one["outcome"], one["answer"] or one["reason"]) for one in row["results"]]


@pytest.mark.parametrize("after", [entry(), entry(text="edited"), entry(name="renamed")])
def test_the_answer_stays_while_later_tasks_wait_and_after_a_revision(after):
    async def test(night):
        assert await last(night) == []
        await sleep(140)  # the first two fires have been answered
        await night.first.node.send("dev", "something else")
        await night.first.one("apply", text=scheduled(after))
        # The third fire waits in the paused seat; a renamed schedule is read before that.
        await pause(night, 20 if "renamed" in after else 80)
        assert await last(night) == [("ack", "At 00:02.")]

    company = scheduled(entry())
    play(test, lambda asked: f"At {time_in(asked)}.", company=company, nodes=("n1", "n2"))


@pytest.mark.quick
def test_the_answer_is_the_one_after_a_colleagues_reply():
    def answer(request):
        if "Three." in request.text:
            return "Ops counts three."
        if time_in(request):
            return Step("a2a_ask", {"handle": "ops", "brief": "How many?"})
        return "Three."

    async def test(night):
        await night.first.ask("schedule.run", name="poll")
        await sleep(10)
        assert await last(night) == [("ack", "Ops counts three.")]

    play(test, answer, company=scheduled(entry()))


def test_a_turn_that_waits_for_a_person_says_so_and_then_has_its_answer():
    async def test(night):
        await night.first.ask("schedule.run", name="poll")
        await sleep(10)
        assert (await last(night))[0][0] == "suspend"
        (run,) = await night.first.ask("run.ls", handle="dev")
        await night.first.ask("run.answer", handle="dev", run_id=run["run_id"], text="Red")
        await sleep(10)
        assert await last(night) == [("ack", "Red it is.")]

    play(test, Step("ask_person", {"question": "Which?"}), "Red it is.", company=scheduled(entry()))


def test_a_running_turn_leaves_the_earlier_result_and_an_unread_one_is_named(monkeypatch):
    async def handler(night, turn):
        if len(night.turns) == 1:
            return Abandon("no disk")
        await sleep(30)
        return "x" * 5000

    async def test(night):
        night.handler = handler
        await sleep(135)  # the first turn was abandoned, and the second is half done
        assert (len(night.turns), await last(night)) == (2, [("abandon", "no disk")])
        await sleep(35)  # the second has ended, and the third fire is not yet due
        assert await last(night) == [("ack", "x" * 2000 + " [3000 more characters]")]
        monkeypatch.setattr(results, "MAX_RESULTS", 0)
        assert not (await night.first.one("schedule.ls"))["results_complete"]

    play(test, company=scheduled(entry(), seats=("Code",)))
