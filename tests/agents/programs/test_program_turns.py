"""Turns of `program:` and `command:` handlers, with a stand-in program and a real `crewlet mcp`."""

import asyncio
import json
import sys

import httpx2
import pytest

from crewlet.events import types
from tests.agents.programs.company import COMMENT, ENV, STAND_IN, Company, running, until
from tests.doubles import Answer, Failure, Vendor

pytestmark = pytest.mark.real


def counted(asked):
    """Count a stand-in's request as it says. One of 3,333 tokens is cut off, one of 402 refused."""
    tokens = int(asked.messages[-1]["text"].split()[0])
    if tokens == 3333:
        return httpx2.Response(200, content=b'data: {"type": "ping"}\n\n')
    if tokens == 402:
        return Failure(402, "Your credit balance is too low")
    return Answer("ok", usage=(tokens, 0))


@pytest.fixture
def company(tmp_path, monkeypatch):
    """Return a function that starts a node. The stand-in's files are outside of any sandbox."""
    for name, value in {**ENV, "STAND_IN": str(tmp_path), "OTHER_PASSWORD": "hunter2"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("CLAUDE_CODE_USE_VERTEX", "1")
    program = tmp_path / "claude"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -S {STAND_IN} "$@"\n')
    program.chmod(0o755)
    claude = {"program": "claude", "executable": str(program), "key": "${DEV_KEY}"}
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    vendor = Vendor(counted, thoughts=0)
    vendor.start()
    claude |= {"pass_env": ["STAND_IN"], "base_url": vendor.url}

    def start(*plan, handler=None, more=(), **seat):
        handler = handler or claude | dict(more)
        made = Company(tmp_path, handler, **{"workspace": {"sandbox": "off"}, **seat})
        made.plan(*plan)
        made.vendor = vendor
        return running(made)

    yield start
    vendor.shutdown()


def in_loop(test):
    """Run an async test that takes the `company` fixture."""

    def run(company):
        asyncio.run(test(company))

    return run


def after(run, flag):
    return run["argv"][run["argv"].index(flag) + 1] if flag in run["argv"] else None


@pytest.mark.certifies(350)
@pytest.mark.field("G9")
@in_loop
async def test_a_program_uses_the_seats_tools_and_gets_no_other_secret(company):
    calls = [COMMENT, COMMENT, ["board__die", {}], ["a2a_ask", {"handle": "qa", "brief": "Ok?"}]]
    step = {"calls": calls, "requests": [10], "result": {"result": f"see {ENV['DEV_KEY']}"}}
    async with company(step) as acme:
        await acme.comment(7, "it crashes")
        answer = (await acme.ended(1)).value("answer", str, "")
        await until(lambda: asyncio.sleep(0, acme.turns))
    run = acme.runs[0]
    assert answer.startswith("see ") and ENV["DEV_KEY"] not in answer
    assert {"board__comment", "board__comments", "a2a_ask", "ask_person"} <= set(run["tools"])
    assert acme.board == ["Fixed in 1.2"] * 2
    assert "no tool 'board__die'" in run["results"][2]
    assert acme.turns[0].text == "Ok?"
    opening, _, mail = run["stdin"].partition("\n<data-")
    role = run["system"] + opening
    assert "Your goal: Fix bugs" in role and "it crashes" not in role and "it crashes" in mail
    assert acme.vendor.keys == {ENV["DEV_KEY"]}
    assert "hunter2" not in json.dumps(run) and ENV["BOARD_TOKEN"] not in json.dumps(run)
    assert ENV["DEV_KEY"] not in json.dumps(run)


@in_loop
async def test_a_caller_gets_the_answer_that_follows_the_colleagues_reply(company):
    calls = [["a2a_ask", {"handle": "qa", "brief": "Ok?"}]]
    asks = {"calls": calls, "result": {"result": "I have asked QA."}}
    async with company(asks, {"result": {"result": "QA agrees."}}) as acme:
        assert await acme.node.request("dev", "Ship?", timeout_s=90) == "QA agrees."
    assert ["Only the answer" in run["stdin"] for run in acme.runs] == [False, True]


@pytest.mark.certifies(351)
@in_loop
async def test_a_conversation_resumes_its_session_and_another_node_starts_from_a_summary(company):
    async with company({"result": {"result": "first answer"}}, board={"write": []}) as acme:
        for count, (issue, text) in enumerate([(7, "one"), (7, "two"), (8, "other")], 1):
            await acme.comment(issue, f"message {text}")
            await acme.ended(count)
        await acme.moved("n2")
        await acme.comment(7, "message three")
        await acme.ended(4)
        assert await acme.spent() == [(0.25, 1000)] * 4
    first, second, other, moved = acme.runs
    assert after(second, "--resume") == after(first, "--session-id")
    assert "message two" in second["stdin"] and "message one" not in second["stdin"]
    assert after(other, "--resume") is None and "message one" not in other["stdin"]
    assert after(moved, "--resume") is None
    assert all(text in moved["stdin"] for text in ("message one", "first answer", "message three"))


@pytest.mark.certifies(352)
@in_loop
async def test_an_approved_call_is_made_by_the_node_and_its_result_is_told(company):
    other = ["board__comment", {"text": "something else"}]
    async with company({"calls": [COMMENT, other]}, board={"approve": ["comment"]}) as acme:
        await acme.node.send("dev", "announce the fix")
        assert (await acme.ended(1)).value("outcome", str, "") == "suspend"
        (run,) = await acme.questions()
        assert acme.board == []
        await acme.ask("run.answer", handle="dev", run_id=run["run_id"], text="yes")
        assert (await acme.ended(2)).value("outcome", str, "") == "ack"
    asked, resumed = acme.runs
    assert all("end your turn" in text for text in asked["results"])
    assert acme.board == ["Fixed in 1.2"]
    assert after(resumed, "--resume") == after(asked, "--session-id")
    assert 'board__comment {"text":"Fixed in 1.2"}\n\ncomment 1 added' in resumed["stdin"]


@pytest.mark.certifies(352)
@pytest.mark.parametrize(("answer", "board"), [("yes", ["Fixed in 1.2"]), ("no", [])])
def test_a_command_gets_the_result_of_its_parked_call_as_an_event(company, answer, board):
    async def main():
        handler = {"command": [sys.executable, "-S", str(STAND_IN)]}
        plan = {"calls": [COMMENT]}
        async with company(plan, handler=handler, board={"approve": ["comment"]}) as acme:
            await acme.node.send("dev", "announce the fix")
            await acme.ended(1)
            (run,) = await acme.questions()
            await acme.ask("run.answer", handle="dev", run_id=run["run_id"], text=answer)
            await acme.ended(2)
        return acme

    acme = asyncio.run(main())
    event = json.loads(acme.runs[1]["stdin"])["events"][-1]
    assert (event["type"], event["subject"]) == ("tool_result", "board__comment")
    assert event["metadata"] == {"arguments": COMMENT[1], "failed": answer == "no"}
    assert acme.board == board


@in_loop
async def test_an_equal_call_that_is_approved_a_second_time_is_made_a_second_time(company):
    plan = [{"calls": [COMMENT]}] * 2
    async with company(*plan, board={"approve": ["comment"]}) as acme:
        await acme.node.send("dev", "announce the fix twice")
        for turns in (1, 2):
            assert (await acme.ended(turns)).value("outcome", str, "") == "suspend"
            (run,) = await acme.questions()
            await acme.ask("run.answer", handle="dev", run_id=run["run_id"], text="yes")
        await acme.ended(3)
    assert acme.board == ["Fixed in 1.2"] * 2


@in_loop
async def test_a_session_that_replaces_a_failed_one_does_not_repeat_its_write(company):
    first = {"calls": [["board__comment", {"text": "On it"}]]}
    async with company(first, {"calls": [COMMENT], "exit": 1}, {"calls": [COMMENT]}) as acme:
        for count in (1, 2):
            await acme.comment(7, f"message {count}")
            await acme.ended(count)
    assert len(acme.runs) == 3 and acme.board == ["On it", "Fixed in 1.2"]


@in_loop
async def test_a_question_to_a_person_suspends_the_turn_until_the_answer(company):
    async with company({"calls": [["ask_person", {"question": "Which version?"}]]}) as acme:
        await acme.node.send("dev", "release it")
        await acme.ended(1)
        (run,) = await acme.questions()
        await acme.ask("run.answer", handle="dev", run_id=run["run_id"], text="Take 1.3")
        await acme.ended(2)
    assert run["text"] == "Which version?"
    assert "Take 1.3" in acme.runs[1]["stdin"]


@in_loop
async def test_an_empty_question_reaches_no_person(company):
    async with company(
        {"calls": [["ask_person", {"question": text}] for text in ("", " \n")]}
    ) as acme:
        await acme.node.send("dev", "release it")
        await acme.ended(1)
        assert await acme.questions() == []
    assert acme.runs[0]["results"] == ["a question is never empty"] * 2


@in_loop
async def test_a_rerun_is_told_of_its_writes_and_does_not_repeat_them(company):
    plan = {"calls": [COMMENT], "exit": 1}, {"calls": [COMMENT]}
    async with company(*plan, retry={"first_s": 0.01}) as acme:
        await acme.node.send("dev", "announce the fix")
        await acme.ended(2)
    assert 'board__comment {"text": "Fixed in 1.2"}: succeeded' in acme.runs[1]["stdin"]
    assert acme.board == ["Fixed in 1.2"]


@in_loop
async def test_a_session_that_cannot_be_resumed_is_replaced_in_the_same_turn(company):
    async with company({}, {"exit": 1}, board={"write": []}) as acme:
        for count in (1, 2):
            await acme.comment(7, f"message {count}")
            assert (await acme.ended(count)).value("outcome", str, "") == "ack"
    assert after(acme.runs[2], "--resume") is None and "message 1" in acme.runs[2]["stdin"]


@in_loop
async def test_a_program_that_wrote_nothing_where_it_was_addressed_is_told_once(company):
    async with company({}, {"result": {"result": "nothing to say"}}) as acme:
        await acme.comment(7, "it crashes")
        assert (await acme.ended(1)).value("answer", str, "") == "nothing to say"
    first, second = acme.runs
    assert after(second, "--resume") == after(first, "--session-id")
    assert "written nothing there" in second["stdin"]


@in_loop
async def test_the_rest_of_a_budget_is_passed_on_and_a_full_budget_starts_no_program(company):
    more = {"max_cost_usd": 0.4, "pass_env": ["STAND_IN", "CLAUDE_CODE_USE_VERTEX"]}
    async with company(budget={"day": "0.5 USD"}, more=more) as acme:
        for count in (1, 2):
            await acme.node.send("dev", "work")
            await acme.ended(count)
        await acme.node.send("dev", "work")
        assert "used up" in await acme.held()
    assert [float(after(run, "--max-budget-usd")) for run in acme.runs] == [0.4, 0.25]


@in_loop
async def test_a_run_at_a_cloud_that_times_out_is_charged_by_its_time(company):
    more = {"max_cost_usd": 1, "timeout_s": 0.2, "pass_env": ["STAND_IN", "CLAUDE_CODE_USE_VERTEX"]}
    seat = {"budget": {"day": "1 USD"}, "retry": {"attempts": 1}}
    async with company({"hang": True}, more=more, **seat) as acme:
        await acme.node.send("dev", "work")
        await acme.ended(1)
        (phase,) = await acme.recorded("agent_phase_completed")
        (budget,) = await acme.ask("budget.ls")
    (made,) = phase.value("rounds", list, [])
    assert made["estimated"] and made["output_tokens"] == pytest.approx(made["ms"] / 10, abs=1)
    assert budget["spent"] == made["cost_usd"] == pytest.approx(made["output_tokens"] * 50 / 1e6)


@in_loop
async def test_a_wrong_key_holds_the_seat_and_keeps_the_message(company):
    error = {"is_error": True, "result": "Failed to authenticate", "api_error_status": 401}
    async with company({"result": error}) as acme:
        await acme.node.send("dev", "work")
        why = await acme.held()
        assert await acme.waiting() == 1
        (phase,) = await acme.recorded(types.AGENT_PHASE_COMPLETED)
    assert "Failed to authenticate" in why and "check `key`" in why
    assert phase.value("failed", bool, False)


@in_loop
async def test_a_program_reads_what_it_remembered_in_another_conversation(company):
    async with company({"calls": [["remember", {"key": "day", "text": "Ship Mondays"}]]}) as acme:
        for count in (1, 2):
            await acme.node.send("dev", "work")
            await acme.ended(count)
    assert after(acme.runs[1], "--resume") is None and "Ship Mondays" in acme.runs[1]["stdin"]


@pytest.mark.long
@pytest.mark.certifies(3105)
@in_loop
async def test_a_message_that_the_vendor_refuses_as_invalid_gets_three_attempts(company):
    error = {"is_error": True, "result": "API Error: 400 odd", "api_error_status": 400}
    refused, probe = {"result": error}, {}
    again = [refused, refused, probe]  # in its session, and then in a new one
    async with company(refused, probe, *again, *again) as acme:
        await acme.node.send("dev", "work")
        (dead,) = await until(lambda: acme.recorded(types.DEAD_LETTER_STORED))
        assert "after 3 attempts: claude: API Error: 400 odd" in dead.summary
