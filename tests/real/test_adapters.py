"""The adapters with the real libraries, on a node, against the vendors' strict doubles."""

import asyncio
import os
import sys
import threading
from contextlib import asynccontextmanager
from functools import partial

import pytest

from crewlet import adapters, testing
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.errors import SeatBlocked, TaskFailed
from crewlet.framework.feature import Parts
from crewlet.testing.offline import FunctionTools, node_of, offline
from tests.docs.pages import section
from tests.doubles import Answer, Failure, Vendor
from tests.real.parts import need

# pytest-xdist crashes on this warning, because only a worker can import its class.
pytestmark = pytest.mark.filterwarnings("ignore:This run is about to make model request")

COMPANY = """
name: Shop
project: SUP
models:
  own: {openai: house-1, price: {input: 1000, output: 1000}, context_tokens: 100000}
roles:
  - name: Support
    goal: Keep customers happy
    handler: {python: "tests.real.test_adapters:HANDLER"}
    budget: {day: 1000 USD}
    tools:
      billing: {command: [none], read: [customer], write: [refund, mail], approve: [refund]}
"""
HANDLER = None
STOCK = []
INSTRUCTIONS = "Be brief."


@pytest.fixture(autouse=True)
def _libraries(monkeypatch):
    """They come after crewlet's own packages, and none may upload traces."""
    (folder,) = map(str, need("frameworks").glob("lib/*/site-packages"))
    if folder not in sys.path:
        sys.path.append(folder)
    for name in [name for name in os.environ if name.startswith(("LANGSMITH_", "LANGCHAIN_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("LANGSMITH_TRACING", "false")
    monkeypatch.setenv("OPENAI_AGENTS_DISABLE_TRACING", "1")
    monkeypatch.setenv("PYDANTIC_AI_NO_VERSION_CHECK", "1")
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    STOCK.clear()


def stock(item: str) -> str:
    """Count an item."""
    STOCK.append(item)
    return "17 in stock"


def client(url):
    from openai import AsyncOpenAI

    return AsyncOpenAI(base_url=f"{url}/v1", api_key="key", max_retries=0)


def with_pydantic_ai(url, kind="OpenAIChatModel", **options):
    from pydantic_ai import Agent
    from pydantic_ai.models import openai
    from pydantic_ai.providers.openai import OpenAIProvider

    model = getattr(openai, kind)("house-1", provider=OpenAIProvider(openai_client=client(url)))
    return adapters.pydantic_ai(Agent(model, system_prompt=INSTRUCTIONS, tools=[stock], **options))


def with_pydantic_ai_responses(url):
    return with_pydantic_ai(url, "OpenAIResponsesModel")


def chat_model(url):
    from langchain_openai import ChatOpenAI

    return ChatOpenAI(model="house-1", base_url=f"{url}/v1", api_key="key", max_retries=0)


def with_langgraph(url):
    from langchain.agents import create_agent

    model = chat_model(url)
    return adapters.langgraph(
        lambda tools: create_agent(model, [stock, *tools], system_prompt=INSTRUCTIONS),
        recursion_limit=20,
    )


def with_a_graph_of_plain_functions(url):
    """Its model runs in a thread, and its tool node turns every exception into text."""
    from langgraph.graph import START, MessagesState, StateGraph
    from langgraph.prebuilt import ToolNode, tools_condition

    def build(tools):
        model, graph = chat_model(url).bind_tools([stock, *tools]), StateGraph(MessagesState)

        def think(state):
            return {"messages": model.invoke([("system", INSTRUCTIONS), *state["messages"]])}

        graph.add_node(think).add_node(ToolNode([stock, *tools], handle_tool_errors=True))
        graph.add_edge(START, "think").add_edge("tools", "think")
        return graph.add_conditional_edges("think", tools_condition).compile()

    return adapters.langgraph(build, recursion_limit=20)


def with_openai_agents(url, kind="OpenAIResponsesModel"):
    import agents

    model, tools = getattr(agents, kind)("house-1", client(url)), [agents.function_tool(stock)]
    agent = agents.Agent("Desk", instructions=INSTRUCTIONS, model=model, tools=tools)
    return adapters.openai_agents(agent, run_config=agents.RunConfig(tracing_disabled=True))


def with_openai_agents_chat(url):
    return with_openai_agents(url, "OpenAIChatCompletionsModel")


each = pytest.mark.parametrize(
    "make",
    [
        with_pydantic_ai,
        with_pydantic_ai_responses,
        with_langgraph,
        with_a_graph_of_plain_functions,
        with_openai_agents,
        with_openai_agents_chat,
    ],
)


def call(*pairs):
    return Answer(calls=list(pairs), usage=(100, 10))


def results(asked):
    return [one["text"] for one in asked.messages if one["role"] == "tool"]


@asynccontextmanager
async def shop(make, *script, company=COMPANY, **tools):
    global HANDLER
    with Vendor(*script).serving() as vendor:
        HANDLER = make(vendor.url)
        async with testing.company(parse_company(company), tools=tools) as co:
            co.request = partial(co.request, timeout_s=30)
            yield co, vendor


@each
def test_tools_history_and_spend(make):
    async def main():
        first = call(("work_create", {"title": "Order plums"}), ("stock", {"item": "plum"}))
        async with shop(make, first, Answer("Ordered.", usage=(200, 20))) as (co, vendor):
            assert await co.request("support", "buy plums", conversation="kim") == "Ordered."
            assert (await co.work.get("SUP-1"))["title"] == "Order plums"
            assert INSTRUCTIONS in vendor.seen[0].system
            assert "Keep customers happy" in vendor.seen[0].system
            (budget,) = await co.ask("budget.ls")
            assert (budget["spent"], budget["reserved"]) == (pytest.approx(0.33), 0)
            assert (co.turns[0].spend.rounds, co.turns[0].spend.tool_calls) == (2, 2)

            await co.request("support", "thanks", conversation="kim")
            said = str(vendor.seen[-1].messages)
            assert all(one in said for one in ("buy plums", "17 in stock", "SUP-1", "Ordered."))
            await co.request("support", "hello", conversation="lee")
            assert "plum" not in str(vendor.seen[-1].messages)

    asyncio.run(main())


@each
@pytest.mark.parametrize("approved", [True, False])
def test_an_approval_resumes_without_asking_the_model_again(make, approved):
    made = []

    async def main():
        first = call(
            ("billing__refund", {"usd": 5}), ("stock", {"item": "a"}), ("billing__mail", {})
        )
        tools = {
            "billing__refund": lambda usd: made.append(usd),
            "billing__mail": lambda: made.append("mail"),
        }
        async with shop(make, first, "Settled.", **tools) as (co, vendor):
            answer = asyncio.create_task(co.request("support", "refund Kim"))
            await asyncio.sleep(0)
            await co.idle()
            (asked,) = co.approvals
            assert (asked.arguments, made, len(vendor.seen)) == ({"usd": 5}, [], 1)
            await (co.approve(asked) if approved else co.refuse(asked, "too much"))
            assert await answer == "Settled."
            assert (made, STOCK, len(vendor.seen)) == ([5] * approved + ["mail"], ["a"], 2)
            assert results(vendor.seen[1])[1] == "17 in stock"
            assert ("too much" in results(vendor.seen[1])[0]) != approved

    asyncio.run(main())


@each
def test_an_approved_call_is_made_after_another_turn_has_closed_it(make):
    made = []

    def in_step(url):
        agent = make(url)

        async def handler(turn):
            async def answer(key):
                return (await agent(turn)).answer

            return await turn.step("agent", answer)

        return handler

    async def main():
        first = call(("billing__refund", {"usd": 5}))
        tools = {"billing__refund": lambda usd: made.append(usd) or "refunded"}
        async with shop(in_step, first, "Hello.", "Settled.", **tools) as (co, vendor):
            answer = asyncio.create_task(co.request("support", "refund Kim", conversation="kim"))
            await asyncio.sleep(0)
            await co.idle()
            assert await co.request("support", "hello", conversation="kim") == "Hello."
            (asked,) = co.approvals
            await co.approve(asked)
            assert await answer == "Settled."
            assert (made, results(vendor.seen[2])[-1]) == ([5], "refunded")

    asyncio.run(main())


@each
def test_a_node_that_dies_during_a_write_is_continued_without_repeating_it(make):
    made, numbers = [], iter(range(99))

    def choose(asked):
        count = len(results(asked))
        return "Done." if count == 2 else call(("billing__mail", {"n": next(numbers)}))

    async def main():
        global HANDLER
        hangs, company, broker = asyncio.Event(), parse_company(COMPANY), MemoryBroker()

        async def mail(n):
            made.append(n)
            if n == 1:
                hangs.set()
                await asyncio.Event().wait()
            return "sent"

        added = Parts(tools=(FunctionTools(company, {"billing__mail": mail}),))
        company = offline(company, lambda spec: False)
        with Vendor(choose).serving() as vendor:
            HANDLER, dying = make(vendor.url), broker.client("a")
            async with node_of(company, None, dying, None, added) as node:
                await node.send("support", "write twice")
                await hangs.wait()
                dying.crash()
                node.failed = True
            async with node_of(company, None, broker.client("b"), None, added) as node:
                answers = asyncio.Queue()
                node.on_answer(lambda _, answer: answers.put_nowait(answer))
                assert await asyncio.wait_for(answers.get(), 120) == "Done."
        assert (made, len(vendor.seen)) == ([0, 1], 3)
        assert results(vendor.seen[2])[1].startswith("Outcome unknown")

    asyncio.run(main())


@each
def test_the_budget_ends_the_run_before_the_request_that_would_pass_it(make):
    async def main():
        costly = Answer(calls=[("stock", {"item": "a"})], usage=(5000, 5000))
        company = COMPANY.replace("1000 USD", "45 USD").replace("project: SUP\n", "")
        async with shop(make, costly, company=company) as (co, vendor):
            await co.send("support", "count")
            await co.idle()
            (budget,) = await co.ask("budget.ls")
            assert budget["spent"] == 10 * len(vendor.seen) == 40
            assert co.node.outages.holding("support").hold == "budget"

    asyncio.run(main())


@each
def test_a_stop_ends_a_request_that_is_under_way(make):
    asked, release = threading.Event(), threading.Event()

    def slow(_):
        asked.set()
        release.wait(60)
        return "too late"

    async def main():
        async with shop(make, slow) as (co, _):
            answer = asyncio.create_task(co.request("support", "think"))
            assert await asyncio.to_thread(asked.wait, 50)
            co.node.turns.stop_turn(co.node.turns.running("support"), "ada")
            with pytest.raises(TaskFailed, match="was stopped"):
                await answer
            release.set()
            (budget,) = await co.ask("budget.ls")
            assert budget["reserved"] == 0 < budget["spent"]

    asyncio.run(main())


@each
@pytest.mark.parametrize(("status", "hold"), [(401, "setup"), (503, "provider")])
def test_a_refused_key_or_an_outage_holds_the_seat(make, status, hold):
    async def main():
        async with shop(make, Failure(status, "no")) as (co, _):
            await co.send("support", "hello")
            async with asyncio.timeout(60):
                while (outage := co.node.outages.holding("support")) is None:
                    await asyncio.sleep(0.05)
            assert outage.hold == hold
            assert (await co.ask("budget.ls"))[0]["spent"] == 0

    asyncio.run(main())


@each
def test_an_agent_that_never_ends_is_not_retried(make):
    async def main():
        company = COMPANY.replace("    budget: {day: 1000 USD}\n", "")
        async with shop(make, call(("stock", {"item": "a"})), company=company) as (co, _):
            with pytest.raises(TaskFailed):
                await co.request("support", "count", timeout_s=120)
            assert len(co.turns) == 1

    asyncio.run(main())


def nested_in_pydantic_ai(url):
    from pydantic_ai import Agent, RunContext
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    model = OpenAIChatModel("house-1", provider=OpenAIProvider(openai_client=client(url)))

    async def expert(ctx: RunContext[str], input: str) -> str:
        STOCK.append(ctx.deps)
        return (await Agent(model).run(input, usage=ctx.usage)).output

    return adapters.pydantic_ai(Agent(model, tools=[expert]), deps=lambda turn: turn.seat.handle)


def nested_in_openai_agents(url):
    import agents

    def instructions(context, _):
        STOCK[:] = [context.context]
        return INSTRUCTIONS

    model = agents.OpenAIResponsesModel("house-1", client(url))
    tools = [agents.Agent("Expert", model=model).as_tool("expert", "Ask.")]
    agent = agents.Agent("Desk", instructions=instructions, model=model, tools=tools)
    return adapters.openai_agents(agent, context=lambda turn: turn.seat.handle)


def nested_in_langgraph(url):
    from langchain.agents import create_agent
    from langchain_core.runnables import RunnableConfig

    async def expert(input: str, config: RunnableConfig) -> str:
        """Ask."""
        STOCK.append(config["configurable"]["turn"].seat.handle)
        return (await chat_model(url).ainvoke(input, config)).text

    return adapters.langgraph(create_agent(chat_model(url), [expert]))


@pytest.mark.parametrize(
    "make", [nested_in_pydantic_ai, nested_in_openai_agents, nested_in_langgraph]
)
def test_a_nested_agent_is_charged_and_the_turn_reaches_the_users_code(make):
    async def main():
        answers = [Answer(text, usage=(100, 10)) for text in ("inner", "outer")]
        async with shop(make, call(("expert", {"input": "why?"})), *answers) as (co, _):
            assert await co.request("support", "ask") == "outer"
            assert (await co.ask("budget.ls"))[0]["spent"] == pytest.approx(0.33)
            assert STOCK == ["support"]

    asyncio.run(main())


def test_a_graph_that_would_block_the_node_makes_no_request():
    from langgraph.graph import START, MessagesState, StateGraph

    async def think(state):
        return {"messages": chat_model(vendor.url).invoke(state["messages"])}

    graph = StateGraph(MessagesState).add_node(think).add_edge(START, "think").compile()
    with Vendor("Hello.").serving() as vendor, pytest.raises(SeatBlocked, match="would block"):
        asyncio.run(adapters.langgraph(graph)(testing.turn("hi")))
    assert not vendor.seen


def test_structured_output_is_json_also_outside_a_node():
    from pydantic import BaseModel

    class Verdict(BaseModel):
        refund: bool

    with Vendor(call(("final_result", {"refund": True}))).serving() as vendor:
        handler = with_pydantic_ai(vendor.url, output_type=Verdict)
        assert asyncio.run(handler(testing.turn("well?"))).answer == '{"refund":true}'


def test_the_examples_of_the_guide(monkeypatch):
    page = section("guide/handlers.md", "Your framework as a seat")
    *blocks, desk = [part.partition("```")[0] for part in page.split("```python\n")[1:]]
    assert len(blocks) == 3
    with Vendor("Hello.").serving() as vendor:
        monkeypatch.setenv("OPENAI_BASE_URL", f"{vendor.url}/v1")
        monkeypatch.setenv("OPENAI_API_KEY", "key")
        for block in blocks:
            exec(block, names := {})
            assert asyncio.run(names["handler"](testing.turn("hi"))).answer == "Hello."
        exec(blocks[0], names := {})
        exec(desk, names := {"triage": names["handler"], "writer": names["handler"]})
        assert asyncio.run(names["desk"](testing.turn("hi"))) == "Hello."
