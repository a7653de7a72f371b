"""An item's cost includes the attempts that a crash has ended."""

from asyncio import sleep

import pytest

from crewlet.framework.feature import Parts
from crewlet.turns.hooks import TurnHooks
from tests.features.supervision.board.team import COMPANY, Team, in_team, writes

pytestmark = pytest.mark.slow

PRICED = COMPANY.replace("openai: m,", "openai: m, price: {input: 1, output: 9},")


@pytest.mark.certifies(872)
@pytest.mark.parametrize("after_s", [5, 20], ids=["in a request", "in the check"])
def test_the_item_has_what_the_budget_has(monkeypatch, after_s):
    async def slow_check(call, turn):
        outcome = await call(turn)
        await sleep(15)
        return outcome

    async def feature(team, host):
        return Parts(tools=(team,), hooks=TurnHooks(wrap=(slow_check,)))

    async def test(team):
        await team.new(assignee="dev", wait_s=after_s)
        team.nodes.pop().node.broker.crash()
        await sleep(30)
        await team.start("n1")
        await sleep(250)
        (budget,) = await team.first.ask("budget.ls")
        assert budget["spent"] > 0
        assert (await team.item()).cost.cost_usd == pytest.approx(budget["spent"], abs=1e-5)

    monkeypatch.setattr(Team, "_feature", feature)
    in_team(test, writes, company=PRICED + "budget: {day: 50 USD}\n")


@pytest.mark.certifies(872)
def test_also_if_the_crash_comes_between_the_ledger_and_the_event(monkeypatch):
    async def test(team):
        def crash(point):
            if point == "after_complete_before_ack":
                team.nodes.pop().node.broker.crash()

        with monkeypatch.context() as patch:
            patch.setattr("crewlet.turns.settling.settler.reached", crash)
            await team.new(assignee="dev", wait_s=60)
        await team.start("n1")
        await sleep(250)
        (budget,) = await team.first.ask("budget.ls")
        assert budget["spent"] > 0
        assert (await team.item()).cost.cost_usd == pytest.approx(budget["spent"], abs=1e-5)

    in_team(test, writes, company=PRICED + "budget: {day: 50 USD}\n")
