"""The budget of an item, on a node whose model costs a dollar a call."""

import asyncio
import json

import msgspec
import pytest

from crewlet.agents import handler
from crewlet.features.work.tracker import arguments, operations
from crewlet.storage.statelog.domain import Rejected
from tests.doubles import Answer, Vendor
from tests.features.work.wakes.scene import in_scene, seat

pytestmark = pytest.mark.slow

COMPANY = """
name: Company T
project: ENG
models:
  m:
    openai: m
    base_url: http://m.test/v1
    context_tokens: 100000
    max_completion_tokens: 1000
    price: {input: 0, output: 1000}
roles:
  - {name: Ada, kind: human}
  - {name: Dev, handler: {agent: {models: [m]}}}
  - {name: Ops, handler: {agent: {models: [m]}}}
"""
DONE = Answer("Done.", usage=(10, 1000))


def looks(number):
    return Answer("", calls=[("work_list", {"text": f"try {number}"})], usage=(10, 1000))


@pytest.fixture
def run(monkeypatch):
    def run(test, *answers):
        vendor, chain = Vendor(*answers), handler.ModelChain
        monkeypatch.setattr(handler, "ModelChain", lambda specs, _: chain(specs, vendor.transport))
        in_scene(lambda scene: test(scene, vendor.seen), company=COMPANY, nodes=("n1", "n2"))

    return run


async def write(scene, verb, **args):
    await scene.first.one("state.write", verb=f"work.{verb}", args=args)
    await asyncio.sleep(20)


async def answer(scene, text):
    """Answer the one open question, and return what it asked for."""
    (row,) = await scene.first.ask("todo")
    await scene.first.one("run.answer", handle=row["handle"], run_id=row["id"], text=text)
    await asyncio.sleep(20)
    return json.loads(row["arguments"])


@pytest.mark.certifies(443)
def test_an_item_stops_at_its_budget_and_goes_on_when_a_person_raises_it(run):
    async def test(scene, seen):
        await write(scene, "new", title="Dig", assignee="dev", budget_usd=2.5)
        assert len(seen) == 2
        await write(scene, "new", title="Other", assignee="dev")
        assert [one.text for one in (await scene.item("ENG-2")).comments] == ["Done."]
        assert await answer(scene, "yes") == {"item": "ENG-1", "from_usd": 2.5, "to_usd": 5}
        item = await scene.item()
        assert (len(seen), item.comments[-1].text) == (5, "Done.")
        assert "try 1" in str(seen[-1].body)
        assert [(one.usd, one.recorded_usd) for one in item.budgets] == [(5, 4)]
        assert item.history[-1].by == "operator ann"

    run(test, looks(1), looks(2), DONE, looks(3), DONE)


def test_a_refusal_spends_nothing_more_and_the_next_message_asks_again(run):
    async def test(scene, seen):
        await write(scene, "new", title="Dig", assignee="dev", budget_usd=0.5)
        assert (await answer(scene, "no"))["to_usd"] == 2
        assert (len(seen), await scene.first.ask("todo")) == (0, [])
        await write(scene, "comment", key="ENG-1", text="Once more")
        await write(scene, "set", key="ENG-1", budget_usd=None)
        assert await scene.first.ask("todo") == []
        assert seen
        assert (await scene.item()).budgets == []

    run(test, DONE, DONE)


@pytest.mark.certifies(2804)
def test_a_refusal_stands_on_the_item_with_its_reason_and_wakes_no_agent(run):
    async def test(scene, seen):
        await write(scene, "new", title="Dig", assignee="dev", followers=["ops"], budget_usd=0.5)
        (row,) = await scene.first.ask("todo")
        args = {"handle": row["handle"], "run_id": row["id"], "text": "no: Too dear."}
        done = await scene.first.one("run.answer", **args)
        assert done["note"] == "refused: the budget of ENG-1 stays as it is"
        await asyncio.sleep(60)
        assert await scene.first.ask("todo") == []
        text = (await scene.item()).comments[-1].text
        assert text.startswith("operator ann refused the request of ")
        assert "to raise the budget of ENG-1 from 0.5" in text
        assert (text.endswith("> Too dear."), seen) == (True, [])

    run(test, DONE)


def test_a_later_budget_counts_earlier_turns_and_the_parts_on_any_seat(run):
    async def test(scene, seen):
        await write(scene, "new", title="Whole", assignee="ada")
        await write(scene, "new", title="One", assignee="dev", parent="ENG-1")
        await write(scene, "set", key="ENG-1", budget_usd=2.5)
        await write(scene, "new", title="Two", assignee="ops", parent="ENG-1")
        assert len(seen) == 2
        assert (await answer(scene, "no"))["item"] == "ENG-1"

    run(test, DONE, looks(1))


@pytest.mark.certifies(443)
def test_an_agent_neither_raises_a_budget_nor_takes_a_part_out_of_it(run):
    async def test(scene, seen):
        await write(scene, "new", title="Whole", budget_usd=9, assignee="ada")
        await write(scene, "new", title="Part", parent="ENG-1", assignee="dev")
        assert "no argument 'budget_usd'" in seen[1].messages[-1]["text"]
        for args in (
            arguments.UpdateByPerson(key="ENG-1", budget_usd=99),
            arguments.UpdateByPerson(key="ENG-1", budget_usd=None),
            arguments.Update(key="ENG-2", parent=None),
        ):
            with pytest.raises(Rejected, match="only a person"):
                await scene.write(operations.update, args, by=seat("dev"))
        assert [one.usd for one in (await scene.item("ENG-2")).budgets] == [9]

    run(test, Answer("", calls=[("work_update", {"key": "ENG-1", "budget_usd": 99})]), DONE)


@pytest.mark.certifies(164)
@pytest.mark.quick
def test_rounds_and_meters_are_announced_to_every_node_and_stored_nowhere(run):
    async def test(scene, seen):
        async def follow(type, heard):
            async for row in scene.nodes[1].rows("events", type=type, last=0, follow=True):
                heard.append(json.loads(msgspec.json.encode(row)))

        await scene.first.one("apply", text=COMPANY + "budget: {day: 9 USD}\n")
        rounds, meters = [], []
        kinds = {"agent_turn_progress": rounds, "budget_meters": meters}
        tasks = [asyncio.create_task(follow(*each)) for each in kinds.items()]
        await write(scene, "new", title="Dig", assignee="dev")
        await asyncio.sleep(31)
        assert [(one["round"], one["spend"]["cost_usd"]) for one in rounds] == [(1, 1), (2, 1)]
        assert [(one["scope"], one["spent"]) for one in meters[-1]["meters"]] == [("company", 2)]
        for type in kinds:
            assert await scene.first.recorded(type) == []
            assert (await scene.first.one("history.events", type=type))["rows"] == []
        for task in tasks:
            task.cancel()

    run(test, looks(1), DONE)


@pytest.mark.certifies(1077)
@pytest.mark.parametrize(("said", "requests"), [("yes", 2), ("no", 0)])
def test_the_parts_of_a_goal_ask_once_for_its_full_budget(run, said, requests):
    async def test(scene, seen):
        await write(scene, "new", title="Whole", assignee="ada", budget_usd=0.5)
        await write(scene, "new", title="One", assignee="dev", parent="ENG-1")
        await write(scene, "new", title="Two", assignee="ops", parent="ENG-1")
        assert (await scene.item("ENG-3")).comments == []
        await answer(scene, said)
        assert await scene.first.ask("todo") == []
        assert len(seen) == requests

    run(test, DONE, DONE)


@pytest.mark.certifies(1077)
def test_a_comment_does_not_ask_again_for_another_amount(run, monkeypatch):
    async def test(scene, seen):
        await write(scene, "new", title="Dig", assignee="dev", budget_usd=0.5)
        await write(scene, "comment", key="ENG-1", text="Deeper. " * 200)
        assert len(await scene.first.ask("run.ls")) == 1

    monkeypatch.setitem(globals(), "COMPANY", COMPANY.replace("input: 0", "input: 100"))
    run(test)


def test_dropping_the_part_that_asked_leaves_the_question_of_the_other(run):
    async def test(scene, seen):
        await write(scene, "new", title="Whole", assignee="ada", budget_usd=0.5)
        await write(scene, "new", title="One", assignee="dev", parent="ENG-1")
        await write(scene, "new", title="Two", assignee="ops", parent="ENG-1")
        await write(scene, "set", key="ENG-2", state="dropped")
        assert [row["handle"] for row in await scene.first.ask("todo")] == ["ops"]

    run(test)
