"""Agents at work at once share a budget, items and pages, and what has stopped says so."""

import asyncio
import json
from datetime import timedelta

import httpx2
import pytest

from crewlet.agents.models.prices import price_list
from crewlet.events.phases import Round
from crewlet.testing import ScriptedModel, Step
from tests.defaults.acme import played

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(1651)]

WORKERS = ("dev", "ops", "web", "qa", "data", "app")
ROLES = [f"--role={name}" for name in WORKERS]


class DearModel(ScriptedModel):
    """Takes ten seconds, and bills all the output that a request allows."""

    def __init__(self):
        super().__init__(lambda _: "Done.")
        self.bills, self.running, self.most_at_once = [], 0, 0

    async def _respond(self, request):
        answer = (await super()._respond(request)).json()
        if usage := answer.get("usage"):
            asked = json.loads(request.content)
            usage["completion_tokens"] = asked.get("max_tokens") or asked["max_completion_tokens"]
            self.bills.append(
                Round(input_tokens=usage["prompt_tokens"], output_tokens=usage["completion_tokens"])
            )
            self.running += 1
            self.most_at_once = max(self.most_at_once, self.running)
            await asyncio.sleep(10)
            self.running -= 1
        return httpx2.Response(200, json=answer)


def skip(monkeypatch, clock, span):
    """An idle node's timers would cost seconds of CPU time for each hour."""
    now = type(clock).now
    monkeypatch.setattr(type(clock), "now", lambda self: now(self) + span)


async def needs(co):
    (report,) = await co.ask("report")
    return [(one["kind"], one["handle"]) for one in report["needs_you"]]


@pytest.mark.certifies(354, 355)
def test_requests_at_once_stay_within_the_budget_and_the_inbox_says_that_it_is_spent(folder):
    async def story(co):
        for handle in WORKERS * 8:
            await co.send(handle, "Write a lot")
        await asyncio.sleep(200)
        (budget,) = await co.ask("budget.ls")
        prices = await price_list(co.node.company.models["main"])
        billed = sum(map(prices.cost_usd, model.bills))
        assert model.most_at_once > 2
        assert 4.5 < billed <= 5
        assert budget["spent"] == pytest.approx(billed, abs=0.001)
        assert {("held", handle) for handle in WORKERS} <= set(await needs(co))

    model = DearModel()
    played(story, folder, model, *ROLES)


@pytest.mark.certifies(920)
def test_a_failed_turn_and_an_idle_item_reach_the_inbox(folder, monkeypatch):
    async def story(co):
        await co.send("lead", "Say something")
        await co.work.create("Add a README", assignee="dev")
        await asyncio.sleep(750)  # for the retries
        for _ in ("the reminder", "the question"):
            skip(monkeypatch, co.node.clock, timedelta(minutes=30))
            await asyncio.sleep(130)
        assert sorted(await needs(co)) == [("asked", "dev"), ("failed", "lead")]

    played(story, folder, ScriptedModel(lambda asked: "Later." if asked.seat == "dev" else ""))


@pytest.mark.certifies(560)
def test_one_agent_gets_an_item_and_each_reads_what_all_have_written(folder):
    together = asyncio.Barrier(len(WORKERS))

    async def in_step(asked):
        steps = [
            Step("work_update", {"key": "ENG-1", "take": True}),
            Step("page_write", {"page": "docs/Notes", "append": f"by-{asked.seat}"}),
            Step("page_get", {"page": "docs/Notes"}),
        ]
        if "Take it" not in asked.text or len(asked.results) == len(steps):
            return json.dumps(asked.results)
        await together.wait()
        return steps[len(asked.results)]

    async def story(co):
        await co.work.create("Add a README")
        await co.pages.create("Notes", "Names:")
        answers = await asyncio.gather(*(co.request(handle, "Take it") for handle in WORKERS))
        winner = (await co.work.get("ENG-1"))["assignee"]
        for handle, (taking, _, page) in zip(WORKERS, map(json.loads, answers), strict=True):
            assert ("applied" in taking) == (handle == winner)
            assert [page.count(f"by-{name}") for name in WORKERS] == [1] * len(WORKERS)

    played(story, folder, ScriptedModel(in_step), *ROLES)
