"""Each way in which a model request can end, for each caller that pays for one."""

import asyncio
import json
from contextlib import aclosing, suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock

import httpx2
import pytest

from crewlet.adapters import meter as adapter
from crewlet.agents.gateway import providers
from crewlet.agents.gateway.meter import Allowance, Meter
from crewlet.agents.gateway.model import ModelRoute, Provider
from crewlet.agents.models import ModelChain
from crewlet.agents.models.answers.streams import EventReader
from crewlet.agents.models.reply import Usage
from crewlet.agents.services import agents_of
from crewlet.features.knowledge.vectors.embedder import NotEmbedded, TextRefused
from crewlet.features.knowledge.vectors.endpoint import EndpointEmbedder
from crewlet.features.spending.budgets import Budgets
from crewlet.features.spending.budgets.interrupted import Membership
from tests.node.operated import on_nodes

pytestmark = [pytest.mark.slow, pytest.mark.certifies(354, 369, 900)]

URL = "http://vendor.invalid/v1"
COMPANY = f"""
name: Acme
budget: {{month: 5 USD}}
roles: [{{name: Dev, budget: {{month: 9 USD}}}}, {{name: Ops}}]
models:
  m:
    openai: m
    api: responses
    base_url: {URL}
    price: {{input: 4, output: 20}}
    context_tokens: 200000
"""
TEXT = "word" * 2000
WRITTEN = "said" * 50
MESSAGE = {"type": "message", "content": [{"type": "output_text", "text": WRITTEN}]}
DELTA = {"type": "response.output_text.delta", "delta": WRITTEN}
STATED = {"type": "response.created", "response": {"usage": {"input_tokens": 1500}}}
HANG = object()


def completed(**usage):
    answer = {"status": "completed", "output": [MESSAGE], "usage": usage}
    return {"type": "response.completed", "response": answer}


ENDINGS = {
    # What the endpoint does; the input and output that count; whether they are an estimate.
    "answered": ([DELTA, completed(input_tokens=1500, output_tokens=70)], 1500, 70, False),
    "answered without counts": ([DELTA, completed()], 2000, 50, True),
    "refused": (401, 0, 0, False),
    "overloaded": (503, 0, 0, False),
    "not reached": (httpx2.ConnectError(""), 0, 0, False),
    "closed before an answer": (httpx2.RemoteProtocolError(""), 2000, 0, True),
    "timed out": ([httpx2.ReadTimeout("")], 2000, 0, True),
    "cut": ([DELTA, httpx2.ReadError("")], 2000, 50, True),
    "cut after stating its input": ([STATED, DELTA, httpx2.ReadError("")], 1500, 50, True),
    "ended early": ([DELTA], 2000, 50, True),
    "failed in the stream": ([DELTA, {"type": "error", "code": "server_error"}], 2000, 50, True),
    "cancelled": ([HANG], 2000, 0, True),
    "cancelled in the answer": ([DELTA, HANG], 2000, 50, True),
    "killed after 3 s": ([DELTA, HANG], 2000, 300, True),
}


def serve(monkeypatch, script):
    """Answer each HTTP request with `script(body)`, and return the list of the bodies."""
    seen = []

    async def chunks(steps, embeds):
        for step in steps:
            if isinstance(step, Exception):
                raise step
            if step is HANG:
                await asyncio.Event().wait()
            elif not embeds:
                yield f"data: {json.dumps(step)}\n\n".encode()
            elif step["type"] == "response.completed":
                usage = {"prompt_tokens": step["response"]["usage"].get("input_tokens", 0)}
                yield json.dumps({"data": [{"embedding": [1]}], "usage": usage}).encode()

    async def answer(transport, request):
        if request.method == "GET":
            return httpx2.Response(404)
        seen.append(json.loads(await request.aread()))
        if isinstance(steps := script(seen[-1]), Exception):
            raise steps
        if isinstance(steps, int):
            return httpx2.Response(steps)
        return httpx2.Response(200, content=chunks(steps, "embeddings" in request.url.path))

    monkeypatch.setattr(httpx2.AsyncHTTPTransport, "handle_async_request", answer)
    return seen


async def model_loop(turn, phase, text=TEXT):
    chain = ModelChain(agents_of(turn).company().models.values())
    async with chain.connected():
        return await chain.complete(turn, [{"role": "user", "content": text}])


async def gateway(turn, phase, text=TEXT, **more):
    async def stream(status, headers, chunks):
        async for _ in chunks:
            pass

    body = json.dumps({"model": "m", "input": text, "max_output_tokens": 128_000} | more)
    exchange = AsyncMock(method="POST", path="/responses", query="", headers=[], stream=stream)
    exchange.is_answered = False
    exchange.whole_body.return_value = body.encode()
    meter = Meter(turn, phase, Allowance(50, lambda _: None), lambda _: None)
    provider = Provider(api=providers.OPENAI, url=URL, key="k", allows=bool)
    async with aclosing(ModelRoute(provider, meter, None)) as route:
        await route(exchange)
    if meter.refusal:
        raise meter.refusal


async def framework(turn, phase):
    """Calls the meter as the hooks of a streaming framework do."""
    meter = adapter.Meter(turn, phase)
    await meter.begin(1, "m", len(TEXT), None)
    written = ""
    try:
        async with httpx2.AsyncClient(verify=False).stream("POST", URL, json={}) as response:
            async for chunk in response.raise_for_status().aiter_bytes():
                (event,) = EventReader().feed(chunk)
                written += event.get("delta", "")
        await meter.end(1, Usage(**event["response"]["usage"]), calls=False, written=written)
    except (httpx2.HTTPError, KeyError) as error:
        await meter.fail(1, error, written)
    finally:
        await meter.close()


async def embeddings(turn, phase):
    agents = agents_of(turn)
    host = SimpleNamespace(clock=agents.clock, queue=agents.queue)
    with suppress(NotEmbedded, TextRefused):
        await EndpointEmbedder(agents.company().models["m"], host, agents.budgets).embed([TEXT])


def successor(node, id="n1", alive=None):
    """The budgets of a process that starts now."""
    fleet = Membership(id, 20, alive)
    return Budgets(node.current.get, node.broker.store, node.queue, node.clock, fleet)


async def books(n1):
    """Return the published rounds, after checking that all books have their cost."""
    budget = next(one for one in await n1.ask("budget.ls") if one["unit"] == "USD")
    events = [*await n1.recorded("agent_phase_completed"), *await n1.recorded("auxiliary_spend")]
    rounds = [one for event in events for one in event.value("rounds", list, [])]
    assert budget["reserved"] == 0
    assert budget["spent"] == pytest.approx(sum(one["cost_usd"] for one in rounds), abs=1e-5)
    return rounds


@pytest.mark.parametrize("caller", [model_loop, gateway, framework, embeddings])
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_request_costs_its_input_and_the_output_that_arrived(monkeypatch, ending, caller):
    steps, read, written, estimated = ENDINGS[ending]
    if caller in (framework, embeddings) and estimated:
        read = 2000  # they see no counts before the end
    if caller is embeddings or (caller is framework and "cancelled" in ending):
        written = 0
    seen = serve(monkeypatch, lambda _: steps)

    async def handler(turn):
        async with turn.phase("execute") as phase:
            with suppress(TimeoutError):
                await asyncio.wait_for(caller(turn, phase), 4)

    async def test(n1):
        await n1.node.send("dev", "work")
        await asyncio.sleep(3 if "killed" in ending else 5)
        await successor(n1.node).usages(n1.node.current.get().budgets)
        paid = [one for one in await books(n1) if one["input_tokens"]]
        assert seen and len(paid) == (len(seen) if read else 0)
        for made in paid:
            assert made["input_tokens"] == pytest.approx(read, abs=10)
            assert (made["output_tokens"], made["estimated"]) == (written, estimated)
            assert made["cost_usd"] == pytest.approx((4 * read + 20 * written) / 1e6, abs=5e-5)

    on_nodes(test, turn=handler, company=COMPANY)


@pytest.mark.parametrize(("node", "published"), [("n1", 2), ("n2", 1)])
def test_a_dead_node_is_charged_at_most_a_lease_and_its_rounds_are_published_once(
    monkeypatch, node, published
):
    script = iter([ENDINGS["answered"][0]] * 2 + [[HANG]])
    serve(monkeypatch, lambda _: next(script))

    async def handler(turn):
        async with turn.phase("execute") as phase:
            for _ in range(3):
                await model_loop(turn, phase)

    async def test(n1):
        await n1.node.send("dev", "work")
        await asyncio.sleep(50)
        budgets = n1.node.current.get().budgets
        peer = successor(n1.node, "n2", AsyncMock(return_value=["n1", "n2"]))
        assert all(one.reserved and not one.lapsed for one in await peer.usages(budgets))
        for _ in range(2):
            found = await successor(n1.node, node, AsyncMock(return_value=[node])).usages(budgets)
        assert [one.lapsed for one in found] == [pytest.approx(48_000, abs=50)] * 2
        assert len(await n1.recorded("auxiliary_spend")) == published
        if node == "n1":  # another node waits for the turn's deadline
            assert [one["output_tokens"] for one in await books(n1)] == [2000, 140]

    on_nodes(test, turn=handler, company=COMPANY)


@pytest.mark.parametrize("caller", [model_loop, gateway])
def test_the_books_have_the_price_of_the_model_that_answered(monkeypatch, caller):
    answer = completed(input_tokens=1000)
    answer["response"]["model"] = "dear"
    serve(monkeypatch, lambda _: [DELTA, answer])
    dear = {"openai": "dear", "base_url": URL, "context_tokens": 200_000}
    dear["price"] = {"input": 9, "output": 9}

    async def handler(turn):
        async with turn.phase("execute") as phase:
            await caller(turn, phase)

    async def test(n1):
        await n1.node.send("dev", "work")
        await asyncio.sleep(5)
        assert [one["cost_usd"] for one in await books(n1)] == [0.009]

    on_nodes(test, turn=handler, company=f"{COMPANY}  dear: {json.dumps(dear)}")
