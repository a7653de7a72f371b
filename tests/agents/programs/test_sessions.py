"""What a program's session is told, when it is replaced or handed over, and what a run costs."""

# ruff: noqa: F811 - fixtures of other modules
import asyncio
import json

import pytest

from crewlet.agents.programs.prompt import PROBE
from crewlet.agents.workspaces.service import branch_of
from crewlet.events import Trace
from tests.agents.programs.test_program_turns import after, company  # noqa: F401
from tests.agents.workspaces.conftest import origin, person  # noqa: F401

pytestmark = pytest.mark.real

READS = {"write": []}
OWN_SYSTEM = {"args": ["--append-system-prompt", "Be brief."]}
ODD = {"result": {"is_error": True, "result": "API Error: 400 odd", "api_error_status": 400}}


async def talk(acme, count):
    """Write `count` comments, one after the other's turn. Return the last turn's event."""
    for number in range(1, count + 1):
        await acme.comment(7, f"message {number}")
        ended = await acme.ended(number)
    return ended


def converse(started, count):
    async def main():
        async with started as acme:
            return acme, (await talk(acme, count)).value("outcome", str, "")

    return asyncio.run(main())


def test_standing_texts_are_told_once_and_again_after_the_program_has_summarised_them(company):
    plan = [{"requests": sizes} for sizes in ([1000], [2000, 300], [400], [500])]
    acme, _ = converse(company(*plan, board=READS, more=OWN_SYSTEM), 4)
    assert ["Your goal: Fix bugs" in run["stdin"] for run in acme.runs] == [
        True,
        False,
        True,
        False,
    ]
    assert all("It is " in run["stdin"] for run in acme.runs)


@pytest.mark.certifies(2004)
def test_each_start_has_the_role_in_its_system_text_and_in_no_message(company):
    acme, _ = converse(company({"requests": [2000, 300]}), 2)
    assert len(acme.runs) == 4, "each turn is reminded to write"
    for run in acme.runs:
        assert "Your goal: Fix bugs" in run["system"] and "Your goal" not in run["stdin"]


@pytest.mark.quick
@pytest.mark.certifies(2000)
def test_a_try_that_gets_no_answer_leaves_nothing_in_the_session(company):
    async def main():
        async with company(*[{"requests": [402]}, {}] * 2, board=READS) as acme:
            for number in (1, 2):
                await acme.comment(7, f"message {number}")
                await acme.ended(2 * number - 1)
                await acme.held()
                await acme.ask("seat.release", handle="dev", reason="setup")
                await acme.ended(2 * number)
        return acme.runs[-1]["session"]

    session = asyncio.run(main())
    assert [session.count(f"message {number}") for number in (1, 2)] == [1, 1]


@pytest.mark.certifies(2001)
def test_a_declined_turn_is_not_tried_again_and_its_session_is_dropped(company):
    flagged = {"is_error": True, "result": "API Error: see https://www.anthropic.com/legal/aup"}
    acme, outcome = converse(company({"result": flagged}, board=READS), 2)
    assert outcome == "ack"
    assert [after(run, "--resume") for run in acme.runs] == [None, None]


def test_a_task_outlasts_a_refusal_that_follows_a_call(company):
    flagged = {"is_error": True, "result": "API Error: see https://www.anthropic.com/legal/aup"}
    step = {"calls": [["read_more", {}]], "result": flagged}
    acme, _ = converse(company(step, board=READS), 2)
    assert after(acme.runs[-1], "--resume") is None
    assert "message 1" in acme.runs[-1]["stdin"]


def test_a_message_that_is_rejected_without_a_cause_is_not_repeated_whole(company):
    async def main():
        async with company(ODD, board=READS, retry={"attempts": 1}) as acme:
            for number, text in enumerate(["plum " * 600, "hello"], 1):
                await acme.comment(7, text)
                await acme.ended(number)
        return acme.runs[-1]["stdin"]

    assert 0 < asyncio.run(main()).count("plum") < 300


@pytest.mark.certifies(580)
@pytest.mark.parametrize(
    ("plan", "outcome", "runs"),
    [
        ([ODD, {}], "ack", 2),  # the session was at fault
        ([ODD, ODD, {}], "nak", 3),  # the message
        ([ODD, ODD, ODD], "misconfigured", 3),  # the account
        ([{"exit": 2}] * 3, "misconfigured", 3),  # an argument
    ],
)
def test_an_unexplained_failure_is_the_messages_only_if_a_run_without_mail_works(
    company, plan, outcome, runs
):
    async def main():
        async with company({}, *plan, board=READS, retry={"attempts": 1}) as acme:
            assert (await talk(acme, 2)).value("outcome", str, "") == outcome
            first, *failed = acme.runs
            assert len(failed) == runs
            assert runs < 3 or (
                PROBE in failed[2]["stdin"] and "message 2" not in failed[2]["stdin"]
            )
            if outcome == "misconfigured":
                await acme.held()
                await acme.ask("seat.release", handle="dev", reason="setup")
                await acme.ended(3)
                assert after(acme.runs[-1], "--resume") == after(first, "--session-id")

    asyncio.run(main())


@pytest.mark.certifies(351)
def test_a_request_that_is_cut_off_is_charged_its_input_and_not_again(company):
    async def main():
        plan = {"requests": [1000, 3333], "killed": True}, {"requests": [4000]}
        async with company(*plan, budget={"day": "20 USD"}, retry={"first_s": 0.01}) as acme:
            await acme.node.send("dev", "work")
            await acme.ended(2)
            return await acme.ask("budget.ls")

    (budget,) = asyncio.run(main())
    sent = 3333 / 4 / 100_000
    assert budget["spent"] == pytest.approx(0.01 + sent + 0.04, abs=0.002)


async def review(acme, number, count, began_in="github:acme/rocket#7"):
    head = {"ref": branch_of("dev", began_in), "sha": "a" * 40}
    pull = {"number": number, "title": "Fix", "user": {"login": "octo-dev"}, "head": head}
    payload = {"action": "submitted", "pull_request": pull, "sender": {"login": "boss"}}
    payload["review"] = {"id": number, "state": "changes_requested", "body": "Add a test"}
    payload["repository"] = {"full_name": "acme/rocket"}
    headers = {"content-type": "application/json", "x-github-event": "pull_request_review"}
    headers["x-github-delivery"] = f"review-{number}"
    await acme.node.edge.hear("github", headers, json.dumps(payload).encode(), Trace.root())
    await acme.ended(count)


@pytest.mark.certifies(2679)
def test_a_pull_request_lacks_the_history_of_the_chat_that_began_it(company, origin):
    async def main():
        workspace = {"repo": str(origin), "sandbox": "off"}
        async with company({}, {}, board=READS, workspace=workspace) as acme:
            await acme.node.request("dev", "Kim earns 91,000 EUR", conversation="pay")
            await review(acme, 8, 2, began_in="chat:pay")
            return acme.runs

    chat, pull = asyncio.run(main())
    assert pull["env"]["CREWLET_WORKSPACE"] == chat["env"]["CREWLET_WORKSPACE"]
    assert "91,000" not in pull["stdin"] and after(pull, "--session-id")


@pytest.mark.certifies(581)
def test_a_pull_request_continues_the_session_of_its_branch_also_on_another_node(company, origin):
    person(origin, "echo 'Use tabs.' > AGENTS.md; echo @AGENTS.md > CLAUDE.md; git add .")
    person(origin, "git commit -m Rules; git push")

    async def main():
        plan = {"result": {"result": "I changed the parser"}}, *[{"requests": [1000]}] * 2
        workspace = {"repo": str(origin), "sandbox": "off"}
        async with company(*plan, board=READS, workspace=workspace) as acme:
            await talk(acme, 1)
            await review(acme, 8, 2)
            await acme.comment(7, "thanks")
            await acme.ended(3)
            await acme.moved("n2")
            await review(acme, 9, 4)
            return acme.runs, await acme.spent()

    (issue, pull, again, moved), spent = asyncio.run(main())
    assert "Use tabs." in issue["system"] and "Use tabs." not in pull["stdin"]
    assert after(pull, "--resume") == after(again, "--resume") == after(issue, "--session-id")
    assert "Add a test" in pull["stdin"] and "message 1" not in pull["stdin"]
    assert spent[2] == (pytest.approx(0.01, abs=1e-4), 1000), (
        "the issue paid for the pull request's run too"
    )
    assert "message 1" in moved["stdin"] and "I changed the parser" in moved["stdin"]
