"""A handler given as `Node(turn=...)` is treated as Python, whatever the company's handler is."""

import asyncio

import pytest

from crewlet import Turn
from crewlet.turns.context import node_context
from tests.features.outbound.scene import COMPANY, github, play
from tests.features.outbound.test_answers import ISSUE
from tests.node.operated import on_nodes

pytestmark = pytest.mark.slow

MODEL = """
models: {main: {openai: gpt-4o, base_url: "http://127.0.0.1:9/v1"}}
handler: {agent: {models: [main]}}
"""


@pytest.mark.parametrize("handler", ["", MODEL], ids=["none", "agent"])
def test_it_stops_at_the_budget(handler):
    worked = []

    async def spend(turn: Turn) -> None:
        worked.append(turn.text)
        await node_context(turn).agents.budgets.charge(turn, tokens=1000, usd=0)

    async def test(n1) -> None:
        for number in range(4):
            await n1.node.send("dev", f"task {number}")
            await asyncio.sleep(30)
        assert worked == ["task 0"]

    company = "name: Acme\nbudget: {day: 100 tokens}\nroles: [{name: Dev}, {name: Ops}]" + handler
    on_nodes(test, "n1", turn=spend, company=company)


@pytest.mark.parametrize("handler", ["", MODEL], ids=["none", "agent"])
def test_it_does_not_run_without_its_workspace(handler):
    worked = []

    async def work(turn: Turn) -> None:
        worked.append(turn.workspace)

    async def test(n1) -> None:
        await n1.node.send("dev", "fix it")
        await asyncio.sleep(5)
        assert worked == []
        assert "a workspace needs a data folder" in (await n1.ask("why", handle="dev"))[0]["text"]

    company = "name: Acme\nroles: [{name: Dev, workspace: {repo: /srv/app}}, {name: Ops}]" + handler
    on_nodes(test, "n1", turn=work, company=company)


def test_it_is_not_posted_twice_after_it_has_commented_by_itself():
    async def test(scene) -> None:
        async def work(turn):
            scene.vendors.add("github", ISSUE, {"body": "by its own client"})
            return "by its own client"

        scene.work = work
        await scene.hear(github())
        assert scene.shown == ["by its own client"]

    play(test, COMPANY + MODEL)
