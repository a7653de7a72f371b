"""Which tools and seats a plan allows, and what a turn proposes."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from crewlet.agents.tools.offer import ListedTool, offered_by
from crewlet.company import parse_company
from crewlet.features.coding.tools import offer
from crewlet.features.landing.plans.limits import is_harmless
from crewlet.features.landing.plans.requests import PlanRequestService
from crewlet.features.landing.plans.rules import MAX_TEXT_BYTES, text_after
from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.reads.plans import WaitingPlan
from crewlet.framework.limitable import why_not_limitable
from crewlet.turns.contract.tool import Tool
from tests.features.people.identity.rights import TOOLS
from tests.guards.virtual import virtual


@pytest.mark.certifies(3810)
def test_a_turn_that_plans_lacks_each_tool_that_writes_elsewhere_or_is_unknown():
    names = [name for _, of_seat, some in TOOLS if of_seat for name in some.split()]
    names += [*offer.TOOLS, "workspace_finish", "a_new_tool"]
    tools = (Tool(name=name, description="", parameters={}) for name in names)
    assert {one.name for one in tools if not is_harmless(one)} == {
        *("artifact_publish", "data_write", "forget", "remember", "a_new_tool"),
        *(f"workspace_{one}" for one in ("create", "edit", "run", "push", "finish")),
    }


@pytest.mark.certifies(3810)
@pytest.mark.parametrize(
    ("keys", "hints", "is_offered"),
    [
        ("read: [t]", {}, True),
        ("read: [s__t]", {}, True),
        ("read: ['*']", {"read_only": True}, True),
        ("read: ['*']", {}, False),
        ("read: [t]", {"read_only": False}, False),
        ("read: [t]", {"destructive": True}, False),
        ("write: [t]", {"read_only": True}, False),
        ("read: [t], write: ['*']", {}, False),
    ],
)
def test_a_servers_tool_is_harmless_only_if_it_is_known_to_read(keys, hints, is_offered):
    text = f"name: T\ntools: {{s: {{command: [serve], {keys}}}}}\nroles: [{{name: dev}}]"
    (offered,) = offered_by(
        parse_company(text).seat("dev").tools[0], [ListedTool(name="t", **hints)]
    )
    assert is_harmless(offered.tool) == is_offered


@pytest.mark.certifies(3812)
@pytest.mark.parametrize(
    ("handler", "cause"),
    [
        ("{program: claude}", ""),
        ("{program: codex, args: [--model, m]}", ""),
        ("{program: claude, args: [--effort=high]}", ""),
        ("{program: claude, args: [--effort, high, --tools=Bash]}", "`--tools`"),
        ("{program: gemini, args: [-y]}", "`-y`"),
        ("{program: {acp: [agent]}}", "an ACP agent"),
        ("{command: [./work]}", "your own code"),
        ("{python: 'app:work'}", "your own code"),
    ],
)
def test_only_a_handler_whose_tools_the_node_chooses_can_plan(handler, cause):
    company = parse_company(f"name: T\nroles: [{{name: dev, handler: {handler}}}]")
    why = why_not_limitable(company, "dev", has_model=False)
    assert cause in why and bool(why) == bool(cause)


@pytest.mark.parametrize(
    ("facts", "wrote", "text"),
    [
        ({}, "Thanks", "Old\n\nThanks"),
        ({}, "Old", None),
        ({}, "x" * MAX_TEXT_BYTES, "x" * MAX_TEXT_BYTES),
        ({"changed_by": "t"}, "New", "New"),
        ({"changed_by": "t"}, "", "Old"),
        ({"changed_by": "t", "is_planner": False}, "New", None),
        ({"stage": "other"}, "New", "New"),
        ({"stage": "other"}, "", None),
        ({"stage": "other", "changed_by": "t"}, "", ""),
        ({"has_begun": True}, "Thanks", None),
        ({"has_begun": True, "changed_by": "other"}, "Thanks", None),
        ({"has_begun": True, "changed_by": "t", "is_planner": False}, "More", "More"),
        ({"has_begun": True, "state": "drafting"}, "More", "More"),
        ({"has_begun": True, "state": "drafting", "is_planner": False}, "More", None),
    ],
    ids=lambda one: str(one)[:60],
)
def test_a_turn_proposes_only_what_it_has_planned_and_a_reply_replaces_no_plan(facts, wrote, text):
    plan = WaitingPlan(
        id="goal",
        key="ENG-1",
        title="Goal",
        assignee="dev",
        state=facts.get("state", "proposed"),
        items=(SimpleNamespace(key="ENG-2" if "has_begun" in facts else "ENG-1"),),
        stage=plans.Step(1, "dev", "first", facts.get("stage", plans.PROPOSED)),
        steps=[plans.Step(2, "dev", facts.get("changed_by", ""), plans.CHANGED)],
        text="Old",
    )
    assert text_after(plan, wrote, "t", is_planner=facts.get("is_planner", True)) == text


@virtual
async def test_a_plans_request_is_recorded_under_its_planner_and_its_goal():
    company = parse_company("name: Acme\nroles: [{name: Dev}, {name: Ada, kind: human}]")
    host = SimpleNamespace(company=lambda: company, node_id="n1", runs=AsyncMock())
    host.runs.find.return_value = None
    stage = plans.Step(1, "dev", "first", plans.PROPOSED)
    names = {"id": "goal", "key": "ENG-1", "title": "Goal", "assignee": "dev", "text": "Plan"}
    plan = WaitingPlan(**names, state="proposed", items=(), stage=stage, steps=[])
    await PlanRequestService._ask(SimpleNamespace(_host=host), plan, [])
    seat, _, origin, *_ = host.runs.ask_person.await_args.args
    assert (seat, origin.agent_id) == ("dev", company.seat("dev").agent_id)
    assert (origin.turn_id, origin.work_item.key) == ("first", "ENG-1")
