"""`crewlet.testing.company`, `turn`, the scripted model and `Node.request`."""

import asyncio
import sys

import pytest

from crewlet import Abandon, adapters, testing
from crewlet.company import parse_company
from crewlet.errors import ConfigError, NodeRefused, TaskFailed
from crewlet.testing import ScriptedModel, Step, run_virtual
from tests.doubles import strictly
from tests.node.operated import on_nodes

COMPANY = """
name: Shop
project: SUP
space: docs
iam: true
models:
  main: {anthropic: claude-sonnet-5-5, key: "${NO_SUCH_KEY}", price: {input: 3, output: 15},
         context_tokens: 100000}
handler: {agent: {models: [main]}}
notify: {url: "${NO_SUCH_URL}"}
roles:
  - {name: Ada, kind: human, manages: [support]}
  - name: Support
    budget: {day: 5 USD}
    tools:
      billing: {command: [no-such-server], read: [customer], write: [refund], approve: [refund]}
  - {name: Coder, handler: {program: claude}}
  - {name: Broken, handler: {python: "tests.python_users.test_local_company:broken"}}
"""


async def broken(turn):
    return {}["churn"]


@pytest.fixture
def play(tmp_path):
    (file := tmp_path / "company.yaml").write_text(COMPANY)

    def play(test, *steps, **tools):
        async def main():
            model = ScriptedModel(*steps)
            model.transport = strictly(model.transport.handler)
            async with testing.company(file, model=model, tools=tools) as co:
                await test(co)

        run_virtual(main)

    return play


@pytest.mark.real
def test_on_a_real_loop_the_report_has_what_was_just_done():
    async def main():
        company = parse_company("{name: Shop, project: SUP, roles: [{name: Dev}]}")
        async with testing.company(company) as co:
            await co.work.create("Refund Kim")
            await co.work.update("SUP-1", state="done")
            (report,) = await co.ask("report")
            assert [row["key"] for row in report["done"]] == ["SUP-1"]

    asyncio.run(main())


@pytest.mark.parametrize("approved", [True, False])
def test_an_item_leads_to_an_approval_and_an_answer(play, approved):
    refunds = []

    async def test(co):
        item = await co.work.create("Refund Kim", assignee="support")
        await co.idle()
        (asked,) = co.approvals
        assert (asked.tool, asked.arguments, refunds) == ("billing__refund", {"usd": 480}, [])
        await (co.approve(asked) if approved else co.refuse(asked, "too much"))
        await co.idle()
        assert refunds == [480] * approved and not co.approvals
        assert ("too much" in co.model.requests[-1].results[-1]) != approved
        assert (await co.work.get(item["key"]))["comments"][-1]["text"] == "Settled."
        assert (await co.ask("budget.ls"))[0]["spent"] > 0

    step = Step("billing__refund", {"usd": 480})
    play(test, step, "Settled.", billing__refund=lambda usd: refunds.append(usd))


def test_a_request_remembers_its_conversation_and_a_program_is_scripted(play):
    async def test(co):
        assert await co.request("coder", "I am Kim", conversation="user:7") == "coder False"
        await co.request("support", "the word is plum", conversation="user:7")
        assert await co.request("support", "which?", conversation="user:7") == "support True"
        assert await co.request("support", "which?", conversation="user:8") == "support False"

    play(test, lambda asked: f"{asked.seat} {'plum' in asked.text}")


def test_pages_can_be_written_and_read(play):
    async def test(co):
        page = await co.pages.create("Refunds", "Ask first.")
        await co.pages.edit(page["id"], "first", "Ada")
        assert (await co.pages.get(page["id"]))["body"] == "Ask Ada."
        await co.idle()

    play(test)


def test_idle_raises_the_traceback_of_a_failed_turn(play):
    async def test(co):
        await co.send("broken", "hello")
        with pytest.raises(AssertionError, match=r"(?s)turn of broken failed.*in broken.*churn"):
            await co.idle()
        with pytest.raises(AssertionError, match=r"not idle after 1 s: .*broken"):
            await co.idle(timeout_s=1, failures=True)

    play(test)


def test_a_request_raises_the_traceback_of_a_handler_that_keeps_raising(play):
    async def test(co):
        with pytest.raises(AssertionError, match=r"(?s)turn of broken failed.*in broken.*churn"):
            await co.request("broken", "hello", timeout_s=10)
        with pytest.raises(TimeoutError):
            await co.request("broken", "hello", timeout_s=60, failures=True)

    play(test)


def test_a_request_gets_the_answer_of_a_retry():
    async def main():
        role = f"{{name: A, handler: {{python: '{__name__}:moody'}}}}"
        async with testing.company(parse_company(f"name: S\nroles: [{role}]")) as co:
            asked = (co.request("a", "retry") for _ in range(4))
            assert await asyncio.gather(*asked) == ["RETRY"] * 4

    run_virtual(main)


def test_a_request_beyond_the_script_fails_the_test(play):
    with pytest.raises(AssertionError, match="no step left for a request of support"):
        play(lambda co: co.request("support", "hello"))


def test_a_tool_that_no_seat_has_is_refused(play):
    with pytest.raises(ConfigError, match="no seat has the tool billing__refnud"):
        play(None, billing__refnud=print)


def test_a_turn_for_a_unit_test():
    turn = testing.turn("a", "b", seat="dev", conversation="c", attempt=2)
    assert (turn.text, turn.seat.handle, turn.attempt) == ("a\n\nb", "dev", 2)
    assert turn.conversation.conversation_identity == "c"
    assert run_virtual(turn.tools) == ()


async def moody(turn):
    if turn.text == "give up":
        return Abandon("cannot")
    if turn.text == "retry" and turn.attempt == 1:
        raise ValueError("once")
    await asyncio.sleep(50 if turn.text == "slow" else 1)
    return turn.text.upper()


def test_requests_get_their_own_answers_from_any_node():
    async def test(one, other):
        node, texts = one.node, ["a", "retry", "b"]
        for handle in ("dev", "ops"):
            asked = (node.request(handle, text) for text in texts)
            assert await asyncio.gather(*asked) == ["A", "RETRY", "B"]
        with pytest.raises(TaskFailed, match="dev gave up: cannot") as failed:
            await node.request("dev", "give up")
        assert failed.value.outcome == "abandon"
        with pytest.raises(TimeoutError, match="stays in its inbox"):
            await node.request("dev", "slow", timeout_s=2)
        with pytest.raises(NodeRefused, match="conversation's name"):
            await node.request("dev", "a", conversation="two words")

    on_nodes(test, "n1", "n2", turn=moody)


def test_a_request_ends_when_its_node_stops():
    async def main():
        shop = parse_company(
            f"name: S\nroles: [{{name: A, handler: {{python: '{__name__}:moody'}}}}]"
        )
        async with testing.company(shop) as co:
            waiting = asyncio.create_task(co.request("a", "slow"))
            await asyncio.sleep(1)
        with pytest.raises(NodeRefused, match="node stopped before a answered"):
            await waiting

    run_virtual(main)


@pytest.mark.parametrize("name", adapters.__all__)
def test_an_adapter_names_its_missing_library(name, monkeypatch):
    for library in ("pydantic_ai", "langchain_core", "agents"):
        monkeypatch.setitem(sys.modules, library, None)
    with pytest.raises(ConfigError, match=f"pip install --upgrade {name.replace('_', '-')}"):
        getattr(adapters, name)(object())
