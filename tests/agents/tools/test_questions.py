"""A server's question goes to a person, and a server with state outlasts the wait."""

import asyncio
import json

import pytest

from crewlet.agents.tools.turn_call import RESTARTED, TOO_LATE
from crewlet.broker.memory import MemoryBroker
from tests.agents.handlers.model_server import Models, calls, text
from tests.agents.tools.servers import (
    Seats,
    alive,
    answer,
    answers_of,
    calling,
    company_text,
    open_question,
    running,
    starts,
    tiny,
    until,
)
from tests.agents.tools.shop import open_shop

pytestmark = pytest.mark.real

ASK = calling(("t__ask", {}))


def asking(folder, **keys):
    return company_text({"t": tiny(folder, env={"EXTRA_TOOLS": "ask"}, **keys)}, ["dev"])


async def result_of(operated, answers):
    await until(lambda: answers)
    return json.loads(answers[0])


@pytest.mark.certifies(320)
@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("rules", [{}, {"write": ["ask"]}, {"write": ["ask"], "approve": ["ask"]}])
def test_the_call_waits_for_a_fitting_answer_and_is_made_once(tmp_path, rules):
    async def main():
        async with running(asking(tmp_path, **rules), ASK) as operated:
            answers = answers_of(operated)
            await operated.node.send("dev", "go")
            if "approve" in rules:
                await answer(operated, "yes")
            assert "t__ask needs an answer: How many?" in await answer(operated, "a few")
            assert "count is a whole number" in await answer(operated, "3")
            result = await result_of(operated, answers)
            assert json.loads(result["text"]) == {"action": "accept", "content": {"count": 3}}
            assert result["notice"] == ""

    asyncio.run(main())
    assert (tmp_path / "comments").read_text() == "asking\n"


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(("words", "action"), [("yes", "accept"), ("no, too risky", "decline")])
def test_a_model_gets_the_result_of_a_call_that_needed_input(words, action):
    models = Models(calls(("t__delete", {})), text("done"))

    async def main():
        async with open_shop() as shop, models.serving():
            handler = {"openai": {"model": "m", "base_url": models.url}}
            async with running(company_text({"t": shop.keys}, handler=handler)) as operated:
                answers = answers_of(operated)
                await operated.node.send("dev", "delete it")
                assert "Really delete?" in await answer(operated, words)
                await until(lambda: answers)
            assert shop.deleted == [{"ok": True}] * (action == "accept")

    asyncio.run(main())
    system, *rest = models.seen[-1]["messages"]
    assert "Amounts are in cents." in system["content"]
    [told] = [one["content"] for one in rest if one["role"] == "tool"]
    assert action in told and "unknown" not in told


async def after_a_move(company, handler, words):
    """Suspend a turn on one node, answer on the next one, and return the turn's result."""
    broker = MemoryBroker()
    async with running(company, handler, broker=broker) as first:
        await first.node.send("dev", "go")
        await open_question(first)
    async with running(company, handler, broker=broker, id="n2") as second:
        answers = answers_of(second)
        await answer(second, words)
        return await result_of(second, answers)


def test_a_call_that_the_server_had_ended_goes_on_on_another_node():
    async def main():
        async with open_shop() as shop:
            company = company_text({"t": shop.keys}, ["dev"])
            result = await after_a_move(company, calling(("t__delete", {})), "yes")
            assert (result["text"], shop.deleted) == ("accept", [{"ok": True}])

    asyncio.run(main())


@pytest.mark.certifies(320)
@pytest.mark.parametrize("writes", [False, True])
def test_a_write_that_was_cut_off_while_it_waited_is_not_repeated(tmp_path, writes):
    company = asking(tmp_path, write=["ask"] * writes)
    result = asyncio.run(after_a_move(company, ASK, "3"))
    assert result["unknown"] == writes == (TOO_LATE in result["notice"])
    assert writes or '"count": 3' in result["text"]
    assert (tmp_path / "comments").read_text().count("asking") == (1 if writes else 2)


def test_an_operator_answers_with_the_call(tmp_path):
    async def main():
        async with running(asking(tmp_path), ASK) as operated:
            call = {"handle": "dev", "tool": "ask"}
            asked = await operated.one("tools.call", **call)
            assert asked["failed"] and "How many?" in asked["text"] and "--answer" in asked["text"]
            wrong = await operated.one("tools.call", **call, answers=["x"])
            assert wrong["failed"] and "whole number" in wrong["text"]
            assert '"count": 4' in (await operated.one("tools.call", **call, answers=["4"]))["text"]

    asyncio.run(main())


def test_without_a_person_the_question_is_cancelled_and_told(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path, env={"EXTRA_TOOLS": "ask"})}) as seats:
            result = await seats.call("t__ask")
            assert '"cancel"' in result.text and "How many?" in result.notice

    asyncio.run(main())


APPROVED = calling(("t__comment", {"text": "opened"}), ("t__about", {}))


@pytest.mark.certifies(319)
def test_a_server_stays_up_during_an_approval(tmp_path):
    (tmp_path / "other").mkdir()
    servers = {
        "t": tiny(tmp_path, approve=["about"], idle_s=0.01),
        "u": tiny(tmp_path / "other", idle_s=0.05),
    }

    async def main():
        async with running(company_text(servers, ["dev"]), APPROVED) as operated:
            answers = answers_of(operated)
            await operated.node.send("dev", "go")
            await open_question(operated)
            # A server with a longer `idle_s` is used later, and still ends first.
            await operated.one("tools.call", handle="dev", tool="u__about")
            await until(lambda: not any(map(alive, starts(tmp_path / "other"))))
            pid = starts(tmp_path)[-1]
            assert alive(pid)
            await answer(operated, "yes")
            result = await result_of(operated, answers)
            assert (json.loads(result["text"])["pid"], result["notice"]) == (pid, "")
            await until(lambda: not alive(pid))

    asyncio.run(main())


@pytest.mark.certifies(319)
def test_a_restart_during_an_approval_is_told(tmp_path):
    company = company_text({"t": tiny(tmp_path, approve=["about"])}, ["dev"])
    assert asyncio.run(after_a_move(company, APPROVED, "yes"))["notice"] == RESTARTED.format("t")


def test_a_model_is_told_once_of_a_restart_after_a_crash(tmp_path):
    models = Models(
        *(calls((f"t__{name}", {})) for name in ("die", "comments", "about")), text(".")
    )

    async def main():
        async with models.serving():
            handler = {"openai": {"model": "m", "base_url": models.url}}
            async with running(company_text({"t": tiny(tmp_path)}, handler=handler)) as operated:
                answers = answers_of(operated)
                await operated.node.send("dev", "go")
                await until(lambda: answers)

    asyncio.run(main())
    told = [one["content"] for one in models.seen[-1]["messages"] if one["role"] == "tool"]
    assert [RESTARTED.format("t") in one for one in told] == [False, True, False]
