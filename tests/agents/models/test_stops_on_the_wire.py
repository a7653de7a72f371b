"""A cancel closes the connection of a slow request, at each API and through each client."""

import asyncio
import json
import time

import pytest

from crewlet.agents.models.ending import ReceivedAnswer
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.company.model_names import CURRENT
from crewlet.framework.feature import Parts
from crewlet.testing.offline import node_of
from tests.clocks import within
from tests.doubles import Answer
from tests.doubles.stalling import Stalling

pytestmark = [pytest.mark.real, pytest.mark.timed]

APIS = {
    "chat": ({"openai": "m"}, "/v1"),
    "responses": ({"openai": CURRENT["openai"], "api": "responses"}, "/v1"),
    "anthropic": ({"anthropic": CURRENT["anthropic"]}, ""),
    "gemini": ({"gemini": CURRENT["gemini"]}, ""),
    "any-llm": ({"provider": "deepseek", "model": "m"}, "/v1"),
    "the handler openai": ({"model": "m"}, "/v1"),
}


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


def company_at(url, api, stream):
    keys, path = APIS[api]
    model = keys | {"base_url": url + path, "key": "${KEY}", "stream": stream}
    text = f"handler: {json.dumps({'openai': model})}"
    if api != "the handler openai":
        text = f"models: {json.dumps({'m': model})}\nhandler: {{agent: {{models: [m]}}}}"
    return parse_company(f"name: T\nroles: [name: Dev]\n{text}", env={"KEY": "not-a-real-key"})


async def until(holds):
    async with asyncio.timeout(30):
        while not holds():
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("stream", [True, False], ids=["streamed", "whole"])
@pytest.mark.parametrize("api", APIS)
@pytest.mark.certifies(2420)
def test_a_cancel_closes_the_connection_and_the_next_task_is_answered(api, stream):
    # The stop comes in the second round, so the log has reasoning, a call and its result.
    steps = ["Hello.", Answer(calls=[("look", {})]), "Once upon a time.", "Sunny."]
    vendor = Stalling(*steps, stalls=lambda asked: len(vendor.seen) == 3, events=1)

    async def main():
        async with vendor.listening():
            company = company_at(vendor.url, api, stream)
            async with node_of(company, None, MemoryBroker().client("n1"), None, Parts()) as node:
                await story(node)

    async def story(node):
        assert await node.request("dev", "Hi", conversation="c") == "Hello."
        await node.send("dev", "Write a story", conversation="c", id="a")
        await until(lambda: vendor.stalled)
        began = time.monotonic()
        await node.cancel("dev", "a")
        async with asyncio.timeout(20):
            while not (status := await node.status("dev", "a")).has_ended:
                await asyncio.sleep(0.01)
        stopped_s = time.monotonic() - began
        assert (status.outcome, status.answer) == ("stopped", None)
        await until(lambda: vendor.closed_at)
        assert within(max(stopped_s, vendor.closed_at[0] - began), 2.0)
        assert await node.request("dev", "Weather?", conversation="c") == "Sunny."

    asyncio.run(main())
    assert (len(vendor.seen), vendor.refused) == (4, [])


@pytest.mark.parametrize("api", ["chat", "responses", "anthropic", "gemini"])  # those that stream
@pytest.mark.certifies(2421)
def test_an_answer_stands_if_only_the_end_of_its_body_is_missing(api, monkeypatch):
    # All events are sent, and the body lacks its last bytes.
    vendor = Stalling("The end.", stalls=lambda asked: True, events=1000, padding=b"\n\n\n\n")
    arrived = []
    add = ReceivedAnswer.add
    monkeypatch.setattr(ReceivedAnswer, "add", lambda *args: (arrived.append(1), add(*args)))

    async def main():
        async with vendor.listening():
            company = company_at(vendor.url, api, True)
            async with node_of(company, None, MemoryBroker().client("n1"), None, Parts()) as node:
                asking = asyncio.ensure_future(node.request("dev", "Write a story", id="a"))
                await until(lambda: vendor.stalled and arrived)
                node.parts.turns.stop_seat("dev", "ada")
                assert await asyncio.wait_for(asking, 20) == "The end."

    asyncio.run(main())
