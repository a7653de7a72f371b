"""What has ended by the wall clock while the machine slept is noticed within seconds."""

import asyncio
from datetime import timedelta

import msgspec
import pytest

from crewlet.agents.models.scripted import Step
from crewlet.agents.ports import Amount
from crewlet.features.spending.budgets.account import Account, Total
from crewlet.features.spending.budgets.store import BUDGETS, key_of
from crewlet.features.spending.budgets.windows import windows_at
from tests.features.supervision.board.team import COMPANY, in_team

pytestmark = pytest.mark.certifies(2752)


async def sleep_for_days(team):
    team.first.node.parts.clock._epoch += timedelta(days=4)
    await asyncio.sleep(6)


def test_a_request_expires():
    steps = [Step("deploy", {"n": 1})]

    async def test(team):
        await team.first.node.send("dev", "Deploy")
        await asyncio.sleep(5)
        assert [run["state"] for run in await team.first.ask("run.ls")] == ["asking"]
        await sleep_for_days(team)
        assert "asking" not in [run["state"] for run in await team.first.ask("run.ls")]

    in_team(test, lambda *_: steps.pop(0) if steps else "Done.")


def test_a_new_days_budget_frees_the_seat():
    async def test(team):
        node = team.first.node
        (budget,) = team.company.budgets
        row = spent(team, node.parts.clock.now())
        await node.broker.store.put(BUDGETS, key_of(budget), row)
        await node.send("dev", "Hello")
        await asyncio.sleep(5)
        assert "budget" in await node.holds_of("dev")
        await sleep_for_days(team)
        assert "budget" not in await node.holds_of("dev")

    def spent(team, now):
        day = windows_at(now, team.company.timezone)["day"]
        return msgspec.json.encode(Account({day.label: Total(day.ends, Amount(1_000_000, 0))}))

    in_team(test, company=COMPANY + "budget: {day: 1M tokens}\n")
