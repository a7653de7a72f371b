"""OpenAI stops a conversation of an `agent`, of the real frameworks and of the real Codex."""

import asyncio
from functools import partial

import pytest

from crewlet import adapters
from crewlet.errors import TaskFailed
from tests.doubles.monitor import ERROR, FORMS, WORDS, has_reasoning, stop
from tests.features.landing.checks import shop as checks
from tests.real import test_adapters as base
from tests.real.test_adapters import _libraries, call, chat_model, shop  # noqa: F401
from tests.real.vendor_server import VendorServer, handler_for, shell
from tests.real.vendor_server import call as tool
from tests.stories.test_safety_stops import AUTO, DELETE, waits_for_a_comment_and_a_yes

pytestmark = [base.pytestmark, pytest.mark.certifies(2220, 2221)]


def graph(url, streaming=False):
    """Its middleware would ask again, and then ask another model."""
    from langchain.agents import create_agent
    from langchain.agents.middleware import ModelFallbackMiddleware, ModelRetryMiddleware

    options = {"use_responses_api": True, "streaming": streaming}
    model = chat_model(url).model_copy(update=options)
    middleware = [ModelFallbackMiddleware(model), ModelRetryMiddleware(initial_delay=0)]
    return adapters.langgraph(create_agent(model, [base.stock], middleware=middleware))


def streaming_pydantic_ai(url):
    from pydantic_ai import Agent
    from pydantic_ai.models.openai import OpenAIResponsesModel
    from pydantic_ai.providers.openai import OpenAIProvider

    async def watch(_, events):
        async for _ in events:
            pass

    model = OpenAIResponsesModel("m", provider=OpenAIProvider(openai_client=base.client(url)))
    return adapters.pydantic_ai(Agent(model, tools=[base.stock]), event_stream_handler=watch)


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    "make",
    [
        base.with_openai_agents,
        base.with_pydantic_ai_responses,
        streaming_pydantic_ai,
        graph,
        partial(graph, streaming=True),
    ],
)
def test_a_frameworks_conversation_waits_for_a_person(make, form):
    async def main():
        script = call(("stock", {"item": "a"})), partial(stop, form), "Hello."
        async with shop(make, *script) as (co, vendor):
            for options in ({}, {"outsider": True}):
                with pytest.raises(TaskFailed, match=WORDS):
                    await co.node.request("support", "count", conversation="kim", **options)
            assert len(vendor.seen) == 2
            assert WORDS in str((await co.ask("report"))[0]["needs_you"])
            assert await co.request("support", "hi", conversation="lee") == "Hello."
            assert await co.request("support", "go on", conversation="kim") == "Hello."
            assert not has_reasoning(vendor.seen[-1])

    asyncio.run(main())


@pytest.mark.parametrize("make", [base.with_pydantic_ai, base.with_langgraph])
def test_the_code_in_the_error_of_an_own_tool_is_no_stop(make, monkeypatch):
    errors = [ValueError(f"cannot parse the line `code: {ERROR['code']}`")]

    def stock(item: str) -> str:
        """Count an item."""
        if errors:
            raise errors.pop()
        return "17 in stock"

    monkeypatch.setattr(base, "stock", stock)

    async def main():
        async with shop(make, call(("stock", {"item": "a"})), "Hello.") as (co, _):
            assert await co.request("support", "count") == "Hello."

    asyncio.run(main())
    assert not errors


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("kind", ["agent", "codex"])
def test_an_item_waits_and_its_work_is_merged_only_by_a_yes(kind, form, monkeypatch):
    monkeypatch.setenv("DEV_KEY", "sk-not-a-real-key-0123456789")
    stops = []

    def monitor(asked):
        if "sealed-rs_1_" in str(asked.body):  # the reasoning of the first answer
            stops.append(asked)
            return stop(form)
        return None

    with VendorServer().serving() as model:
        model.refuse = monitor
        done = tool("work_update", key="ENG-1", state="done")
        workspace = dict(AUTO)
        if kind == "codex":
            workspace["sandbox"] = "required"
            options = {"handler": handler_for("codex", model.url)}
            push = shell(kind, "git commit -qam Tidy; git push -q")
            model.script = [shell(kind, DELETE), push, done, "Finished."]
        else:
            options = {"models": {"m": {"openai": "gpt-6", "base_url": f"{model.url}/v1"}}}
            options["models"]["m"]["api"] = "responses"
            model.script = [checks.run(DELETE), checks.PUSH, done, "Finished."]
        with checks.running({"dev": workspace}, **options) as office:
            key = office.file("dev")
            office.after(key)
            assert len(model.seen) == 2
            waits_for_a_comment_and_a_yes(office, key)
    assert len(stops) == 1
