"""A cost that rests on a guessed price is marked in each sum that includes it."""

import asyncio

import pytest

from crewlet.cli.common.history import dollars
from crewlet.events.phases import Spend
from tests.features.spending.test_endings import COMPANY, completed, gateway, model_loop, serve
from tests.node.operated import on_nodes

pytestmark = pytest.mark.certifies(4200)

UNPRICED = COMPANY.replace("    price: {input: 4, output: 20}\n", "")


async def reported(turn, phase):
    phase.add_round("m", input_tokens=1000, output_tokens=20)


async def reported_with_cost(turn, phase):
    phase.add_round("m", input_tokens=1000, output_tokens=20, cost_usd=0.5)


@pytest.mark.parametrize(
    ("work", "company", "guessed"),
    [
        (model_loop, UNPRICED, 1),
        (gateway, UNPRICED, 1),
        (reported, UNPRICED, 1),
        (reported_with_cost, UNPRICED, 0),
        (model_loop, COMPANY, 0),
    ],
    ids=["loop", "program", "handler", "reported cost", "stated price"],
)
def test_each_sum_says_whether_it_includes_a_guess(monkeypatch, work, company, guessed):
    async def handler(turn):
        async with turn.phase("execute") as phase:
            await work(turn, phase)

    async def test(n1):
        for item in ({}, {"parent": "ENG-1", "assignee": "dev"}):
            await n1.ask("state.write", verb="work.new", args={"title": "Work", **item})
        await asyncio.sleep(90)
        spend = await n1.one("history.spend")
        (turn,) = (await n1.one("history.turns", seat="dev"))["rows"]
        assert [one["key"] for one in spend["by_model"]] == ["m"]
        for sums in (spend["total"], spend["by_model"][0], turn["spend"]):
            assert sums["cost_usd"] > 0
            assert sums["guessed_rounds"] == dollars(sums).count("~") == guessed
        assert str(Spend(**turn["spend"])).count("a guess") == guessed
        assert (await n1.one("history.usage"))["total"]["guessed_requests"] == guessed
        assert (await n1.one("report"))["guessed_requests"] == guessed
        for key in ("ENG-1", "ENG-2"):
            item = await n1.one("state.read", verb="work.show", args={"key": key})
            assert item.get("cost_guessed", False) == guessed
        assert [one.get("cost_guessed", False) for one in item["turns"]] == [guessed]

    serve(monkeypatch, lambda _: [completed(input_tokens=1000, output_tokens=20)])
    on_nodes(test, turn=handler, company=f"{company}project: ENG\n")
