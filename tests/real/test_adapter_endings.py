"""Guardrails, failed answers, handoffs and inner agents of the real frameworks."""

import asyncio

import pytest

from crewlet import adapters
from crewlet.errors import TaskFailed
from tests.doubles import Answer, Failure
from tests.real import test_adapters as base
from tests.real.test_adapters import COMPANY, _libraries, call, chat_model, client, each, shop  # noqa: F401

pytestmark = base.pytestmark

FORBIDDEN = "kim@example.com"
FREE = COMPANY.replace("    budget: {day: 1000 USD}\n", "")


def desk(url, name="Desk", **options):
    import agents

    return agents.Agent(name, model=agents.OpenAIResponsesModel("house-1", client(url)), **options)


async def failure(co, text="hello"):
    with pytest.raises(TaskFailed) as failed:
        await co.request("support", text, conversation="kim", timeout_s=10)
    await co.idle(failures=True)
    return failed.value


def input_guardrail(url, *, in_config=False):
    import agents

    @agents.input_guardrail
    async def no_address(ctx, agent, input):
        result = await agents.Runner.run(desk(url, instructions="Judge."), input)
        ctx.usage.add(result.context_wrapper.usage)
        return agents.GuardrailFunctionOutput(None, result.final_output == "bad")

    if in_config:
        return adapters.openai_agents(desk(url), run_config={"input_guardrails": [no_address]})
    return adapters.openai_agents(desk(url, input_guardrails=[no_address]))


def guardrail_of_the_run(url):
    return input_guardrail(url, in_config=True)


def output_guardrail(url):
    import agents

    @agents.output_guardrail
    def no_address(ctx, agent, output):
        return agents.GuardrailFunctionOutput(None, FORBIDDEN in output)

    return adapters.openai_agents(desk(url, output_guardrails=[no_address]))


def tool_guardrail(url):
    import agents

    @agents.tool_input_guardrail
    def no_address(data):
        return agents.ToolGuardrailFunctionOutput.raise_exception()

    tool = agents.function_tool(base.stock, tool_input_guardrails=[no_address])
    return adapters.openai_agents(desk(url, instructions="Count.", tools=[tool]))


def pii_middleware(url):
    from langchain.agents import create_agent
    from langchain.agents.middleware import PIIMiddleware

    blocks = PIIMiddleware("email", strategy="block")
    return adapters.langgraph(create_agent(chat_model(url), middleware=[blocks]))


def echo(asked):
    is_bad = FORBIDDEN in str(asked.messages)
    if "Judge." in asked.system:
        return Answer("bad" if is_bad else "fine", usage=(100, 10))
    if is_bad and "Count." in asked.system:
        return call(("stock", {"item": FORBIDDEN}))
    return Answer(FORBIDDEN if is_bad else "Hello.", usage=(100, 10))


@pytest.mark.certifies(2023)
@pytest.mark.parametrize(
    "make",
    [input_guardrail, guardrail_of_the_run, output_guardrail, tool_guardrail, pii_middleware],
)
def test_a_tripped_guardrail_costs_one_attempt_and_the_conversation_goes_on(make):
    async def main():
        async with shop(make, echo) as (co, vendor):
            await co.request("support", "I like plums", conversation="kim")
            before = len(vendor.seen)
            error = await failure(co, f"write to {FORBIDDEN}")
            name = "PIIDetectionError" if make is pii_middleware else "no_address"
            assert (error.outcome, name in str(error), len(co.turns)) == ("abandon", True, 2)
            assert len(vendor.seen) - before == (make is not pii_middleware)
            for _ in range(3):
                assert await co.request("support", "hi", conversation="kim") == "Hello."
            assert "plums" in str(vendor.seen[-1].messages)
            assert (await co.ask("budget.ls"))[0]["spent"] == pytest.approx(0.11 * len(vendor.seen))
            (row,) = (await co.ask("report"))[0]["needs_you"]
            assert name in str(row)

    asyncio.run(main())


FAILED = {"id": "r", "object": "response", "status": "failed", "output": [], "choices": []}


@pytest.mark.certifies(2023)
@pytest.mark.parametrize("trouble", [Failure(503, "busy"), FAILED], ids=["503", "no answer"])
@pytest.mark.parametrize(
    "make",
    [
        input_guardrail,
        output_guardrail,
        pii_middleware,
        base.with_pydantic_ai,
        base.with_openai_agents_chat,
    ],
)
def test_an_outage_is_still_tried_again(make, trouble):
    async def main():
        async with shop(make, trouble, echo) as (co, _):
            assert await co.request("support", "hi") == "Hello."

    asyncio.run(main())


def chat_with_a_limit(url):
    import agents

    model = agents.OpenAIChatCompletionsModel("house-1", client(url))
    settings = agents.ModelSettings(max_tokens=10)
    return adapters.openai_agents(agents.Agent("Desk", model=model, model_settings=settings))


@pytest.mark.certifies(2023)
@pytest.mark.parametrize(
    "make", [base.with_pydantic_ai, base.with_langgraph, base.with_openai_agents_chat]
)
def test_an_answer_that_the_provider_has_filtered_is_final(make):
    message = {"role": "assistant", "content": None}
    choice = {"index": 0, "message": message, "finish_reason": "content_filter"}
    body = {"id": "c", "object": "chat.completion", "created": 1, "model": "m", "choices": [choice]}

    async def main():
        async with shop(make, body) as (co, vendor):
            assert ((await failure(co)).outcome, len(vendor.seen)) == ("abandon", 1)

    asyncio.run(main())


def test_a_message_that_is_rejected_without_a_cause_is_not_repeated_whole():
    def choose(asked):
        return Failure(400, "odd") if str(asked.messages).count("plum") > 300 else "Hello."

    async def main():
        company = FREE + "retry: {attempts: 1}\n"
        async with shop(base.with_pydantic_ai, choose, company=company) as (co, _):
            await failure(co, "plum " * 600)
            assert await co.request("support", "hi", conversation="kim") == "Hello."

    asyncio.run(main())


def limited_by_middleware(url):
    from langchain.agents import create_agent
    from langchain.agents.middleware import ModelCallLimitMiddleware

    limit = ModelCallLimitMiddleware(run_limit=2, exit_behavior="error")
    return adapters.langgraph(create_agent(chat_model(url), [base.stock], middleware=[limit]))


@pytest.mark.certifies(2024)
def test_a_limit_of_the_framework_is_not_tried_again():
    async def main():
        async with shop(limited_by_middleware, call(("stock", {"item": "a"}))) as (co, _):
            assert ((await failure(co)).outcome, len(co.turns)) == ("dead_letter", 1)

    asyncio.run(main())


def test_a_graph_may_cut_an_inner_answer_call_a_tool_on_the_loop_and_say_nothing():
    from langchain_core.tools import tool
    from langgraph.graph import START, MessagesState, StateGraph

    def make(url):
        async def sort(state):
            tool(base.stock).invoke({"item": (await chat_model(url).ainvoke("Which?")).text})

        graph = StateGraph(MessagesState).add_node(sort).add_edge(START, "sort")
        return adapters.langgraph(graph.compile())

    async def main():
        async with shop(make, Answer("a", cut=True)) as (co, _):
            assert (await co.request("support", "sort"), base.STOCK) == ("", ["a"])

    asyncio.run(main())


@pytest.mark.certifies(2025)
@pytest.mark.parametrize("outage", [False, True])
def test_a_resumed_inner_agent_knows_its_earlier_calls(outage):
    from langchain.agents import create_agent
    from langgraph.graph import START, MessagesState, StateGraph

    made, troubles = [], [Failure(503, "busy")] * outage

    def make(url):
        def build(tools):
            inner = create_agent(chat_model(url), [*tools, base.stock])
            return StateGraph(MessagesState).add_node("a", inner).add_edge(START, "a").compile()

        return adapters.langgraph(build)

    def choose(asked):
        known = str(asked.messages)
        if "17 in stock" not in known:
            return call(("stock", {"item": "a"}))
        if "mail 41 is out" not in known:
            return call(("billing__mail", {"wording": len(known)}))
        if "paid back" not in known:
            return call(("billing__refund", {"usd": 5}))
        return troubles.pop() if troubles else "Settled."

    tools = {
        "billing__mail": lambda wording: made.append("mail") or "mail 41 is out",
        "billing__refund": lambda usd: made.append(usd) or "paid back",
    }

    async def main():
        async with shop(make, choose, **tools) as (co, vendor):
            answer = asyncio.create_task(co.request("support", "refund Kim"))
            await asyncio.sleep(0)
            await co.idle()
            await co.approve(*co.approvals)
            await co.idle()
            assert (made, base.STOCK) == (["mail", 5], ["a"])
            assert await answer == "Settled."
            last = str(vendor.seen[-1].messages)
            assert (made, last.count("17 in stock"), "unknown" in last) == (["mail", 5], 1, False)

    asyncio.run(main())


@pytest.mark.certifies(2026)
def test_the_role_follows_a_handoff_and_the_users_filter_still_runs():
    import agents

    def signed(data):
        data.model_data.instructions += " Signed."
        return data.model_data

    def make(url):
        expert = desk(url, "Expert", instructions="Know.").as_tool("expert", "Ask.")
        billing = desk(url, "Billing", instructions="Bill.", tools=[expert])
        config = agents.RunConfig(call_model_input_filter=signed)
        return adapters.openai_agents(desk(url, handoffs=[billing]), run_config=config)

    async def main():
        script = call(("transfer_to_billing", {})), call(("expert", {"input": "?"})), "Done."
        async with shop(make, *script, company=COMPANY + "policies: [Never guess]") as (co, vendor):
            await co.request("support", "refund")
            for text in ("Keep customers happy", "Never guess"):
                assert [one.system.count(text) for one in vendor.seen] == [1, 1, 0, 1]
            assert vendor.seen[1].system.startswith("Bill.")
            assert all(one.system.endswith("Signed.") for one in vendor.seen)

    asyncio.run(main())


@pytest.mark.certifies(2026)
@each
def test_a_seat_that_is_set_up_as_in_the_guide_gets_its_lessons(make):
    page = base.section("guide/handlers.md", "Your framework as a seat")
    role = page.split("```yaml\n")[1].partition("```")[0]
    company = "name: Shop\n" + role.replace("desk:handler", "tests.real.test_adapters:HANDLER")

    async def main():
        async with shop(make, "Noted.", company=company) as (co, vendor):
            await co.ask("send", handle="support", text="remember: sign as Sam")
            await co.idle()
            await co.request("support", "hello", conversation="lee")
            assert "sign as Sam" in str(vendor.seen[-1].messages)

    asyncio.run(main())


@each
def test_a_conversation_that_outgrows_the_context_goes_on(make):
    async def main():
        async with shop(make, "Noted.", company=FREE.replace("project: SUP\n", "")) as (co, vendor):
            vendor.context_tokens, vendor.expected = 5000, "context"
            for n in range(30):
                text = f"fact {n}: " + "plum " * 300
                assert await co.request("support", text, conversation="kim") == "Noted."
            assert vendor.refused
            assert (len(co.turns), "fact 28" in str(vendor.seen[-1].messages)) == (30, True)

    asyncio.run(main())
