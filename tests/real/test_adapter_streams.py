"""The adapters with `stream=True`, with the real libraries, against a model that stalls."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest

from crewlet import adapters, testing
from crewlet.company import parse_company
from tests.doubles import Answer
from tests.node.streams.reader import Reader, drafts
from tests.node.streams.test_apis import TEXT, Halting
from tests.real import test_adapters as base
from tests.real.test_adapters import _libraries, chat_model, client, each, pytestmark  # noqa: F401

pytestmark = [pytestmark, pytest.mark.certifies(2858)]

WITHOUT_TOOLS = """
name: Shop
roles: [{name: Support, memory: false, handler: {python: "tests.real.test_adapters:HANDLER"}}]
"""
LOOKS = Answer("Let me count.", [("stock", {"item": "plum"})])


@pytest.fixture(autouse=True)
def _streaming(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    for name in adapters.__all__:
        monkeypatch.setattr(adapters, name, partial(getattr(adapters, name), stream=True))


@asynccontextmanager
async def reading(make, *script, company=base.COMPANY, **options):
    """The model stalls in the middle of TEXT."""
    vendor = Halting(*script, stalls=lambda asked: len(vendor.seen) == len(script))
    async with vendor.listening():
        base.HANDLER = make(vendor.url)
        async with testing.company(parse_company(company)) as co, asyncio.timeout(50):
            await co.node.send("support", "Tell a story", id="a", **options)
            reader = Reader(co.node.stream("support", "a"))
            while not vendor.stalled:
                assert not reader.task.done(), reader.pieces
                await asyncio.sleep(0.01)
            yield co, vendor, reader


def seen_while_stalled(make, *script, **options):
    async def main():
        async with reading(make, *script, **options) as (_, vendor, reader):
            await reader.shows(TEXT[: len(TEXT) // 2])
            before = drafts(reader.pieces)[:-1]
            vendor.go.set()
            assert (await reader.end()).text == TEXT
            return before

    return asyncio.run(main())


@each
def test_the_answer_streams_after_a_tool_round(make):
    assert seen_while_stalled(make, LOOKS, TEXT) in ([], ["Let me count."])
    assert base.STOCK == ["plum"]


@each
def test_a_cancel_closes_the_request_and_what_was_spent_is_charged(make):
    async def main():
        async with reading(make, LOOKS, TEXT) as (co, vendor, reader):
            await reader.shows(TEXT[: len(TEXT) // 2])
            await co.node.cancel("support", "a")
            assert (await reader.end()).status.outcome == "stopped"
            while make is not base.with_a_graph_of_plain_functions and not vendor.closed_at:
                await asyncio.sleep(0.01)
            (budget,) = await co.ask("budget.ls")
            assert (budget["spent"] > 0, budget["reserved"]) == (True, 0)
            vendor.go.set()

    asyncio.run(main())


@each
def test_an_outsider_gets_only_the_end_from_an_agent_with_tools(make):
    async def main():
        async with reading(make, LOOKS, TEXT, outsider=True) as (_, vendor, reader):
            vendor.go.set()
            assert [await reader.end()] == reader.pieces

    asyncio.run(main())


def pydantic_agent(url, **options):
    from pydantic_ai import Agent
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    provider = OpenAIProvider(openai_client=client(url))
    return Agent(OpenAIChatModel("house-1", provider=provider), **options)


def graph(url, tools=(), **options):
    from langchain.agents import create_agent

    return create_agent(chat_model(url), tools, **options)


def sdk_agent(url, **options):
    import agents

    return agents.Agent(
        "Desk", model=agents.OpenAIResponsesModel("house-1", client(url)), **options
    )


@pytest.mark.parametrize(
    "make",
    [
        lambda url: adapters.pydantic_ai(pydantic_agent(url)),
        lambda url: adapters.langgraph(graph(url)),
        lambda url: adapters.openai_agents(sdk_agent(url)),
    ],
    ids=["pydantic_ai", "langgraph", "openai_agents"],
)
def test_an_outsider_sees_an_agent_without_tools(make):
    assert seen_while_stalled(make, TEXT, company=WITHOUT_TOOLS, outsider=True) == []


def pydantic_ai_with_a_helper(url):
    async def research(input: str) -> str:
        """Ask a helper."""
        return (await pydantic_agent(url).run(input)).output

    return adapters.pydantic_ai(pydantic_agent(url, tools=[research]))


def langgraph_with_a_helper(url):
    async def research(input: str) -> str:
        """Ask a helper."""
        return (await graph(url).ainvoke({"messages": [input]}))["messages"][-1].text

    return adapters.langgraph(graph(url, [research]))


def openai_agents_with_a_helper(url):
    research = sdk_agent(url).as_tool("research", "Ask a helper.")
    return adapters.openai_agents(sdk_agent(url, tools=[research]))


@pytest.mark.parametrize(
    "make", [pydantic_ai_with_a_helper, langgraph_with_a_helper, openai_agents_with_a_helper]
)
def test_a_sub_agents_words_never_show(make):
    delegates = Answer(calls=[("research", {"input": "Find a plot."})])
    assert seen_while_stalled(make, delegates, "Between us.", TEXT) == []


def test_a_graphs_summary_never_shows():
    def make(url):
        from langchain.agents.middleware import SummarizationMiddleware

        summaries = SummarizationMiddleware(
            chat_model(url), trigger=("messages", 4), keep=("messages", 2)
        )
        return adapters.langgraph(graph(url, [base.stock], middleware=[summaries]))

    looks = Answer(calls=LOOKS.calls)
    assert seen_while_stalled(make, looks, "A private summary.", TEXT) == []
