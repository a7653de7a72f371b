"""What the company file says about a role reaches its handler."""

import asyncio

import msgspec
import pytest

from crewlet import Node, Turn
from crewlet.agents.prompt import HOW, system_text
from tests.node.test_wrong_setup import on_a_node

COMPANY = """
name: Acme
mission: our-mission
vision: our-vision
policies: [policy-one, policy-two]
units:
  - name: Outer
    purpose: outer-purpose
    units:
      - {name: Other, purpose: not-mine}
      - name: Inner
        type: squad
        purpose: inner-purpose
        goals: [inner-goal]
        lead: chief
        roles:
          - {name: Chief, kind: human}
          - name: Dev
            goal: my-goal
            backstory: my-backstory
            responsibilities: [my-duty]
            manages: [junior]
            email: dev@acme.test
            contact: {github_login: my-login}
roles: [{name: Junior, backstory: not-mine}]
"""
TOLD = """our-mission our-vision policy-one policy-two Outer outer-purpose squad inner-purpose
inner-goal chief my-goal my-backstory my-duty junior dev@acme.test my-login"""


@pytest.mark.field("A6")
def test_the_turn_its_json_and_the_prompt_hold_the_role() -> None:
    turns: list[Turn] = []

    async def handler(turn: Turn) -> None:
        turns.append(turn)

    async def test(node: Node) -> None:
        await node.send("dev", "task")
        await asyncio.sleep(1)

    on_a_node(handler, test, COMPANY)
    (turn,) = turns
    assert [unit.name for unit in turn.units] == ["Outer", "Inner"]
    assert (turn.seat.reports_to, turn.seat.manages) == (("chief",), ("junior",))
    for text in (msgspec.json.encode(turn).decode(), system_text(turn, "", (), HOW)):
        assert [word for word in TOLD.split() if word not in text] == []
        assert "not-mine" not in text
