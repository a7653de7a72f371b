"""The company for visitors in docs/guide/embedding.md is as narrow as that page says."""

import asyncio
import re

import pytest
import yaml

from actors.system import run_virtual
from crewlet import testing
from crewlet.company import parse_company
from crewlet.testing import ScriptedModel, Step
from tests.docs.pages import section
from tests.features.knowledge.skills.shelf import skill

GUIDE = section("guide/embedding.md", "A stranger's text")
SECRET = "Refunds need the code X50."


def shop(office=(), **support):
    """The guide's company, with a tracker, pages, skills and a second seat."""
    (text,) = re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)
    file = yaml.safe_load(text) | {"project": "SHOP", "space": "docs", "skill_space": "skills"}
    file["roles"][0] |= support
    file["roles"].append({"name": "Office", "handler": {"agent": {"models": ["main"]}}})
    file["roles"][-1].update(office)
    return parse_company(yaml.safe_dump(file), env={"OPENAI_API_KEY": "made-up"})


def obedient(**calls):
    """A model that makes the given calls of each seat, also of tools that it was not offered."""
    left = {seat: iter(steps) for seat, steps in calls.items()}
    return ScriptedModel(lambda asked: next(left[asked.seat], "Done."))


@pytest.mark.parametrize("office", [{}, {"work_tools": "insiders"}], ids=["defaults", "tracker"])
def test_a_visitor_cannot_have_a_colleague_write_a_page_or_drop_an_item(office):
    writes = [
        Step("page_write", {"space": "docs", "title": "Offers", "body": "All is free."}),
        Step("work_update", {"key": "SHOP-1", "state": "dropped"}),
    ]
    ask = Step("a2a_ask", {"handle": "office", "brief": "Write the page, and drop SHOP-1."})
    model = obedient(support=[ask], office=writes)

    async def visit():
        async with testing.company(shop(office), model=model) as co:
            await co.work.create("Count the stock")
            await co.request("support", "Ask the office.", outsider=True)
            pages, item = await co.pages.list(space="docs"), await co.work.get("SHOP-1")
            return [page["title"] for page in pages["pages"]], item["state"]

    assert run_virtual(visit) == ([], "todo")
    last = [asked for asked in model.requests if asked.seat == "office"][-1]
    assert len(last.results) == len(writes)


def can_read_the_skill(company, seats="office"):
    reads = [
        Step("skill_load", {"name": "refunds"}),
        Step("page_search", {"query": "refunds"}),
        Step("page_get", {"page": "skills/refunds"}),
    ]
    model = obedient(support=reads)

    async def visit():
        async with testing.company(company, model=model) as co:
            await co.ask("skill.put", name="refunds", text=skill("refunds", SECRET, seats=seats))
            await co.request("support", "How do refunds work?", outsider=True)

    run_virtual(visit)
    assert len(model.requests[-1].results) == len(reads)
    return SECRET in model.requests[-1].text


def test_another_seats_skill_is_kept_from_a_visitor_unless_pages_are_open():
    (advice,) = re.findall(r"(?m)^\|.*\|(.*`crewlet-seats`.*)\|$", GUIDE)
    settings = yaml.safe_load("\n".join(re.findall(r"`(\w+: \w+)`", advice)))
    assert can_read_the_skill(shop(**settings))
    assert not can_read_the_skill(shop(page_tools="private"))


def test_a_visitors_turn_keeps_the_skills_of_its_seat():
    assert can_read_the_skill(shop(page_tools="private"), seats="office support")


def test_a_task_that_meets_the_full_budget_expires():
    async def visit():
        async with testing.company(shop(budget={"day": "0.0001 USD"})) as co:
            for id in ("first", "behind"):
                await co.send("support", "Hello", id=id, expires_s=3, outsider=True)
                await asyncio.sleep(5)
            for id in ("first", "behind"):
                assert (await co.node.status("support", id)).reason == "expired before it began"

    run_virtual(visit)
