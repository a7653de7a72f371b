"""Agents of the real frameworks that say little or nothing on purpose."""

import asyncio

import pytest

from crewlet import adapters
from crewlet.errors import TaskFailed
from tests.doubles import Answer, Failure
from tests.real import test_adapters as base
from tests.real.test_adapters import _libraries, call, chat_model, client, shop  # noqa: F401

pytestmark = [base.pytestmark, pytest.mark.certifies(2024)]

OWN = call(("stock", {"item": "a"}))


def answer_of(make, *script):
    async def main():
        async with shop(make, *script, billing__customer=lambda: "Kim") as (co, _):
            try:
                return await co.request("support", "go")
            except TaskFailed as error:
                await co.idle(failures=True)
                return error.outcome

    return asyncio.run(main())


def with_a_subgraph(url):
    from langchain.agents import create_agent
    from langgraph.graph import START, MessagesState, StateGraph

    def build(tools):
        inner = create_agent(chat_model(url), [*tools, base.stock])
        return StateGraph(MessagesState).add_node("a", inner).add_edge(START, "a").compile()

    return adapters.langgraph(build)


@pytest.mark.parametrize("make", [base.with_langgraph, with_a_subgraph, base.with_openai_agents])
@pytest.mark.parametrize(
    ("steps", "answer"),
    [
        ([OWN], ""),
        ([OWN, Failure(503, "busy")], ""),
        ([call(("work_create", {"title": "Plums"}))], ""),
        ([call(("billing__customer", {}))], "dead_letter"),
    ],
    ids=["own", "outage", "write", "read"],
)
def test_work_with_tools_needs_no_text(make, steps, answer):
    assert answer_of(make, *steps, Answer("")) == answer


def chain(*nodes, **options):
    from langgraph.graph import START, MessagesState, StateGraph

    named = [(f"step{number}", node) for number, node in enumerate(nodes)]
    return StateGraph(MessagesState).add_sequence(named).add_edge(START, "step0").compile(**options)


def nested(ask, work):
    return chain(chain(ask, work))


def functional(ask, work):
    from langgraph.func import entrypoint, task

    @entrypoint()
    async def flow(state):
        state = await ask.ainvoke(state)
        await task(work)(state)
        return state

    return flow


def hidden(ask, work):
    return chain(ask, work).with_config(tags=["langsmith:hidden"])


def work_first(ask, work):
    return chain(work, ask)


def interrupted(ask, work):
    return chain(ask, work, interrupt_before=["step1"])


def routed_to_the_end(ask, work):
    from langgraph.graph import END, START, MessagesState, StateGraph

    def triage(state):
        return END

    graph = StateGraph(MessagesState).add_node("triage", ask).add_node("work", work)
    return graph.add_edge(START, "triage").add_conditional_edges("triage", triage).compile()


def parsed(ask, work):
    return chain(ask | (lambda state: state))


@pytest.mark.parametrize(
    ("shape", "answer", "times"),
    [
        (chain, "", 1),
        (nested, "", 1),
        (functional, "", 1),
        (hidden, "", 1),
        (work_first, "dead_letter", 1),
        (interrupted, "dead_letter", 0),
        (routed_to_the_end, "dead_letter", 0),
        (parsed, "dead_letter", 0),
    ],
)
def test_only_a_later_node_may_do_the_work_after_an_empty_answer(shape, answer, times):
    from langchain.agents import create_agent

    filed = []

    def work(state):
        filed.append(state)

    def make(url):
        return adapters.langgraph(shape(create_agent(chat_model(url)), work))

    assert (answer_of(make, Answer("")), len(filed)) == (answer, times)


def test_middleware_does_not_excuse_an_empty_answer():
    from langchain.agents import create_agent
    from langchain.agents.middleware import ModelCallLimitMiddleware, after_agent

    @after_agent
    async def judge(state, _):
        await chain(lambda state: None).ainvoke(state)

    def make(url):
        middleware = [ModelCallLimitMiddleware(run_limit=9), judge]
        return adapters.langgraph(create_agent(chat_model(url), middleware=middleware))

    assert answer_of(make, Answer("")) == "dead_letter"


def limited(url, limit=1, kind="OpenAIChatCompletionsModel", **options):
    import agents

    model = getattr(agents, kind)("house-1", client(url))
    settings = agents.ModelSettings(max_tokens=limit)
    agent = agents.Agent("Desk", model=model, model_settings=settings, **options)
    return adapters.openai_agents(agent)


def limited_graph(url):
    from langchain.agents import create_agent

    return adapters.langgraph(create_agent(chat_model(url).model_copy(update={"max_tokens": 1})))


def limited_pydantic_ai(url):
    return base.with_pydantic_ai(url, model_settings={"max_tokens": 1})


@pytest.mark.parametrize("make", [limited, limited_graph, limited_pydantic_ai])
def test_a_classifier_answers_with_one_token(make):
    assert answer_of(make, Answer("spam", cut=True, usage=(100, 1))) == "spam"


@pytest.mark.parametrize(
    ("options", "text", "answer"),
    [
        ({"kind": "OpenAIResponsesModel"}, "It fits.", "It fits."),
        ({"output_type": int}, '{"response": 7}', "7"),
    ],
)
def test_a_whole_answer_may_use_the_last_token(options, text, answer):
    assert answer_of(lambda url: limited(url, 16, **options), Answer(text, usage=(9, 16))) == answer
