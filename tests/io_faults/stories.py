"""The stories. Each asserts its own end; `play` then looks for what it has left behind."""

import asyncio

import httpx2

from crewlet import Nak, Node, Turn
from crewlet.agents.models.scripted import ModelRequest, ScriptedModel, Step, standing_in
from crewlet.turns.context import node_context
from crewlet.web import make_app
from crewlet.web.webhooks import Limits
from tests.io_faults.world import PATIENCE_S, SECRET, World
from tests.node.operated import Operated

DESK = """
name: Acme
roles: [{name: Dev}]
"""

AGENT = """
name: Acme
models:
  small:
    openai: small
    base_url: http://scripted.invalid/v1
    context_tokens: 99000
    price: {input: 1, output: 1}
handler: {agent: {models: [small]}}
budget: {day: 5 USD}
roles: [{name: Dev}]
"""

ALERTS = """
project: OPS
work_tools: all
integrations:
  generic:
    alerts:
      secret: ${SECRET}
      verify: token
      header: X-Token
      event: type
      conversation: host
      body: text
      delivery: id
routes: [{event: generic/alerts/down, to: dev}]
"""


async def answer_of(world: World, node: Node, text: str, **options) -> str:
    """Send a task whose id is its text, and wait for its answer."""
    return await world.repeated(
        lambda: node.request("dev", text, id=text, timeout_s=PATIENCE_S, **options)
    )


async def webhook(world: World) -> None:
    """An alert wakes an agent, which files an item and answers."""

    async def decide(asked: ModelRequest) -> str | Step:
        if asked.results and "OPS-" in asked.results[-1]:
            return "Filed."
        await asyncio.sleep(len(asked.results))  # the tracker has refused the call
        return Step("work_create", {"title": "Restart db1"})

    answers = []
    with standing_in(ScriptedModel(decide)):
        node = await world.start("n1", AGENT + ALERTS)
        node.on_answer(lambda handle, answer: answers.append(answer))
        # With one slot, a slot that is not returned refuses the next delivery.
        transport = httpx2.ASGITransport(make_app(node.edge, limits=Limits(publishing=1)))
        async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:

            async def deliver() -> int:
                alert = {"id": "1", "type": "down", "host": "db1", "text": "db1 is down"}
                token = {"x-token": SECRET}
                response = await client.post("/webhooks/generic/alerts", json=alert, headers=token)
                return response.status_code

            status = await deliver()
            assert status in (202, 503)
            if status == 503:
                await asyncio.sleep(world.calls.fault_left_s + 1)
                assert await deliver() == 202
            await world.until("the agent answers", lambda: answers)
        await world.comes_to_rest()
    assert answers == ["Filed."]
    with world.calls.unwatched():
        listed = await Operated(node).one("state.read", verb="work.ls", args={})
    assert [item["title"] for item in listed["items"]] == ["Restart db1"]


async def delayed_task(world: World) -> None:
    """A task runs once, at its time, and its caller gets the answer."""
    ran_after_s = []

    async def turn(turn: Turn) -> str:
        ran_after_s.append((world.clock.now() - sent_at).total_seconds())
        return "done"

    node = await world.start("n1", DESK, turn)
    sent_at = world.clock.now()
    assert await answer_of(world, node, "later", delay_s=10, expires_s=60) == "done"
    await world.comes_to_rest()
    assert len(ran_after_s) == 1 and ran_after_s[0] >= 10, ran_after_s


async def full_budget(world: World) -> None:
    """The day's budget pays for one task. The seat is held, and does the second after midnight."""
    paid_on = []

    async def turn(turn: Turn) -> str:
        budgets = node_context(turn).agents.budgets
        made = await budgets.reserve(turn, tokens=100, usd=None, model="tiny")
        paid_on.append(world.clock.now().day)
        await budgets.settle(made, tokens=90, usd=None)
        return "done"

    node = await world.start("n1", DESK + "budget: {day: 150 tokens}", turn)
    assert await answer_of(world, node, "first") == "done"
    assert await answer_of(world, node, "second") == "done"
    await world.comes_to_rest()
    assert paid_on == [1, 2], paid_on
    (account,) = await world.accounts()
    assert [account.totals[day].settled.tokens for day in ("2026-01-01", "2026-01-02")] == [90, 90]


async def restart(world: World) -> None:
    """A turn fails, and the node is restarted before the retry."""
    turns = []

    async def turn(turn: Turn) -> str | Nak:
        turns.append(turn)
        return Nak("it broke") if len(turns) == 1 else "done"

    company = DESK + "retry: {first_s: 10}"
    node = await world.start("n1", company, turn)
    await world.repeated(lambda: node.send("dev", "deploy", id="deploy", conversation="ops"))
    await world.until("the turn fails", lambda: turns)
    await world.stop(node)
    node = await world.start("n1", company, turn)
    assert await answer_of(world, node, "deploy", conversation="ops") == "done"
    await world.comes_to_rest()
    assert len(turns) == 2


async def death(world: World) -> None:
    """A node dies during a model's request. Its peer ends the task for the caller who waits."""
    requests = []

    async def decide(asked: ModelRequest) -> str:
        requests.append(asked)
        if len(requests) == 1:
            await asyncio.Event().wait()
        return "done"

    with standing_in(ScriptedModel(decide)):
        nodes = [await world.start(id, AGENT) for id in ("n1", "n2")]
        await world.repeated(lambda: nodes[1].send("dev", "work", id="work"))
        await world.until("the model is asked", lambda: requests)
        victim, peer = sorted(nodes, key=lambda node: not node.turns.all_running())
        answer, _ = await asyncio.gather(answer_of(world, peer, "work"), world.kill(victim))
        assert answer == "done"
        await world.comes_to_rest()
    # If an outage keeps the peer from storing the model's answer, the next attempt asks again.
    assert len(requests) in ((2, 3) if world.calls.is_outage else (2,)), len(requests)


STORIES = {story.__name__: story for story in (webhook, delayed_task, full_budget, restart, death)}
