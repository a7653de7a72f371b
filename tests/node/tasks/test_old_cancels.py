"""A cancel still counts after the ledger has forgotten the task."""

import asyncio

import pytest

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.landing import Landing, Work
from crewlet.features.landing.checks.people.holds import HoldFinder
from tests.node.tasks.fleet import play


@pytest.mark.certifies(2104)
def test_auto_asks_about_the_work_of_a_task_that_was_cancelled_weeks_ago():
    async def test(fleet):
        await fleet.far.send("dev", "run", id="a")
        await asyncio.sleep(5)
        await fleet.far.cancel("dev", "a")
        await fleet.drained()
        await fleet.restart(after_s=20 * 86_400)
        assert (await fleet.far.status("dev", "a")).state == "unknown"
        row = Landing(repo="shop", work=Work(seat="dev", branch="b"), tasks=("a",))
        holds = HoldFinder(fleet.far.parts._host(), "dev", exact=True)
        assert await holds.why_needs_person(row) == sentences.TASK_STOPPED

    play(test, ids=("n1",))


@pytest.mark.certifies(2101)
def test_a_node_that_stops_right_after_a_cancel_resumes_nothing_weeks_later():
    async def test(fleet):
        await fleet.far.send("dev", "run", id="a")
        await asyncio.sleep(5)
        await fleet.far.cancel("dev", "a")
        await fleet.restart(after_s=20 * 86_400)
        await fleet.drained()
        assert len(fleet.turns) == 1

    play(test, ids=("n1",))
