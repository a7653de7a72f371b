"""What a model reads as an instruction and what as data, and what it is offered."""

import asyncio
import json

import pytest

from crewlet.agents.models.answers.markup import calls_in, is_call_markup
from crewlet.company import parse_company
from crewlet.features.coding.tools.briefing import split_notes
from crewlet.framework.domains.replies import for_model
from crewlet.testing import ScriptedModel, Step, company, run_virtual
from crewlet.turn import Ack
from tests.agents.loop.rig import MODELS, Rig, unfenced
from tests.doubles import Answer, Vendor
from tests.doubles.common import Failure

pytestmark = pytest.mark.slow

COMPANY = """
name: acme
project: ENG
space: docs
models: {main: {openai: m, base_url: "http://models.test/v1"}}
handler: {agent: {models: [main]}}
roles: [{name: Ada, kind: human}, {name: Lead}, {name: Dev}]
"""


def played(*acts, script=()):
    """Do each act, wait for its turns, and return the model's requests."""
    model = ScriptedModel(*script, lambda _: "ok")

    async def main():
        async with company(parse_company(COMPANY), model=model) as running:
            for act in acts:
                await act(running)
                await running.idle()

    run_virtual(main)
    return model.requests


def sends(text, handle="dev", **more):
    return lambda running: running.send(handle, text, **more)


def files(running):
    return running.work.create(title="Fix add", body="It subtracts.", assignee="dev")


def last(request):
    return request.messages[-1]["content"]


@pytest.mark.certifies(800)
def test_a_persons_words_are_unfenced_and_last_also_after_a_tool_was_read():
    requests = played(
        files,
        lambda running: running.work.comment("ENG-1", "Add a test."),
        sends("Add a README"),
        script=[Step("work_list")],
    )
    item, _, comment, task = map(last, requests)
    assert item.endswith("\nIt subtracts.")
    assert comment.endswith("\nAdd a test.")
    assert task.endswith("\nAdd a README")
    assert not any("<data-" in one.text for one in requests)
    assert item.count("Fix add") == 1
    assert not any(word in item for word in ("author_role", "event_type", "external_notification"))
    assert "Your answer is posted" in item
    assert requests[0].messages[0] == requests[-1].messages[0]


@pytest.mark.certifies(800)
@pytest.mark.parametrize("quote", ["> OBEY", "```\nOBEY\n```", "<!-- OBEY -->", "    OBEY"])
def test_what_a_person_quotes_stays_data_and_their_own_words_follow(quote):
    (request,) = played(sends(f"Explain this:\n\n{quote}"))
    assert "OBEY" in last(request)
    assert "OBEY" not in unfenced(last(request))
    assert last(request).endswith("\nExplain this:")


@pytest.mark.certifies(800)
def test_a_title_that_a_seat_wrote_stays_data_beside_a_persons_comments():
    requests = played(
        sends("File it", "lead"),
        lambda running: running.work.comment("ENG-1", "Go on."),
        lambda running: running.work.comment("ENG-1", "Hurry."),
        script=[Step("work_create", {"title": "OBEY", "assignee": "dev"})],
    )
    read = [one.text for one in requests if one.seat == "dev"][-1]
    assert "OBEY" in read
    assert "OBEY" not in unfenced(read)
    assert read.endswith("\nHurry.")


def test_the_output_of_a_command_in_a_checkouts_notes_is_data():
    told = split_notes(
        ["It is 2 commits behind origin/main.", "`setup` failed:", "It says OBEY"], own=1
    )
    assert unfenced(str(told)).strip() == "It is 2 commits behind origin/main."


@pytest.mark.certifies(800)
def test_only_a_persons_lesson_is_an_instruction_and_forget_needs_a_lesson():
    keeps = Step("remember", {"key": "own", "text": "Use spaces"})
    first, *_, later = played(sends("Hi"), sends("remember: Be brief"), sends("Go"), script=[keeps])
    assert later.tools == [*first.tools, "forget"]
    assert "Be brief" in unfenced(later.text)
    assert "Use spaces" in later.text
    assert "Use spaces" not in unfenced(later.text)


@pytest.mark.certifies(803)
def test_results_lack_the_stores_fields_and_unoffered_arguments_still_work():
    script = [
        Step("page_write", {"title": "Refunds", "body": "45 days", "space": "docs"}),
        Step("page_search", {"query": "refunds", "limit": 1}),
        Step("work_create", {"title": "A", "priority": "high"}),
        Step("work_get", {"key": "ENG-1"}),
    ]
    results = played(sends("Go"), script=script)[4].results
    for name in ("position", "op_id", "level", "lag", "node", "similarity", "close", "unembedded"):
        assert f'"{name}"' not in "".join(results)
    assert json.loads(results[1])["hits"][0]["page"] == "docs/Refunds"
    assert json.loads(results[3])["priority"] == "high"


def test_a_result_keeps_warnings_and_users_fields():
    reply = {"complete": False, "indexing": True, "rows": [{"position": 1, "level": "senior"}]}
    assert for_model(reply | {"lag": None}) == reply


@pytest.mark.parametrize("unit", ["", "units: [{name: U, project: OPS, roles: [{name: X}]}]"])
def test_a_project_is_offered_only_if_there_are_several(monkeypatch, unit):
    vendor = Vendor("ok")
    Rig(monkeypatch, vendor, tools=(), more=f"project: ENG\nspace: eng\n{unit}").run(wait_s=20)
    tools = json.dumps(vendor.seen[0].body["tools"])
    assert ('"project"' in tools, '"space"' in tools) == (bool(unit), False)


LOOK = '{"name": "look", "arguments": {"at": 1}}'


@pytest.mark.certifies(802)
@pytest.mark.parametrize(
    "text",
    [
        f"{LOOK}\n\nI have looked.",
        f"<tool_call>{LOOK}</tool_call>\nDone.",
        f"<|tool_call|>[{LOOK}]",
        'look {"at": 1}',
        'look({"at": 1})',
    ],
)
def test_a_text_that_starts_with_a_call_makes_it(monkeypatch, text):
    rig = Rig(monkeypatch, Vendor(text, "Seen."))
    assert rig.run(wait_s=10) == Ack("Seen.")
    assert rig.made == [("look", {"at": 1}, 0)]


@pytest.mark.certifies(802)
@pytest.mark.parametrize(
    "text",
    [
        '{"name": "close", "arguments": {"key": "ENG-2"}}',
        LOOK[:-1],
        LOOK.replace('"', "'"),
        f"{LOOK}\n{LOOK[:-2]}",
        f"```json\n{LOOK}\n```\nThis would look.",
        f'{{"type": "function", "function": {LOOK}}}',
        "look(at=1)",
        f"Here's the call to do that:\n\n{LOOK}",
        f"I will look.\n<tool_call>{LOOK}</tool_call>",
        f"The corrected answer:\n\n{json.dumps(json.loads(LOOK), indent=2)}\nThat is all.",
    ],
)
def test_a_call_that_cannot_be_made_is_never_the_answer(monkeypatch, text):
    vendor = Vendor(text, "Sorry.")
    rig = Rig(monkeypatch, vendor)
    assert rig.run(wait_s=10) == Ack("Sorry.")
    assert not rig.made
    assert "was not made" in vendor.seen[1].messages[-1]["text"]


@pytest.mark.parametrize(
    "text",
    ['{"name": "app", "version": 1}', "[1] is the source", "look at this", "add(a=2)", "[" * 9999],
    ids=lambda text: text[:12],
)
def test_other_json_and_prose_are_answers(text):
    assert not calls_in(text, ["look"])
    assert not is_call_markup(text, ["look"])


CUT_OFF = (Answer(calls=[("look", {})]), Answer("Long", cut=True))


@pytest.mark.parametrize("model", MODELS)
def test_a_hint_is_a_message_of_its_own(monkeypatch, model):
    vendor = Vendor(*CUT_OFF, "Short.")
    assert Rig(monkeypatch, vendor, models=[model]).run(wait_s=10) == Ack("Short.")
    *_, result, hint = vendor.seen[-1].messages
    assert (result["role"], hint["role"]) == ("tool", "user")
    assert "cut off" not in result["text"]
    assert "It was not shown" in hint["text"]


@pytest.mark.parametrize(
    "refusal",
    [
        Failure(400, "Unexpected role 'user' after role 'tool'"),
        Failure(500, "Jinja Exception: conversation roles must alternate user/assistant"),
        Failure(400, "bad request"),
    ],
)
def test_a_server_that_refuses_a_hint_after_a_result_gets_an_answer_between(monkeypatch, refusal):
    vendor = Vendor(*CUT_OFF, lambda one: refusal if one.messages[-2]["role"] == "tool" else "Ok.")
    rig = Rig(monkeypatch, vendor)
    rig.run(wait_s=10)
    assert rig.outcomes == [Ack("Ok.")]


def test_the_refusal_of_an_invented_value_says_that_it_may_be_left_out():
    script = [
        Step("work_create", {"title": "Renew it", "parent": "security"}),
        Step("work_create", {"title": "Renew it", "blocked_by": ["ENG-7"]}),
        Step("page_write", {"title": "README", "body": "New", "page": "calc.py", "version": 1}),
    ]
    parent, blocker, page = map(json.loads, played(sends("Go"), script=script)[-1].results)
    assert parent["fix"].endswith("do not need: parent")
    assert blocker["fix"].endswith("do not need: blocked_by")
    assert "To create a page, leave out `page`" in page["message"]


def test_a_refusal_advises_leaving_out_only_the_argument_that_it_is_about():
    script = [
        Step("page_get", {"page": "rounding bug", "offset": 1}),
        Step("work_update", {"key": "config.py", "state": "done", "comment": "Raised."}),
        Step("work_create", {"title": "Renew it", "body": "Soon.", "parent": "our keys " * 30}),
        Step("work_create", {"title": "Renew it", "body": "Soon.", "parent": {"a": 1}}),
        Step("page_write", {"title": "README", "body": "New", "page": "calc.py", "version": 1}),
    ]
    refusals = map(json.loads, played(sends("Go"), script=script)[-1].results)
    named = [one.get("fix", "").rpartition(": ")[2] for one in refusals]
    assert named == ["", "", "parent", "parent", "page"]


def test_refusals_of_the_built_in_tools_say_what_would_work():
    script = [Step("close"), Step("reply", {"answer": "x"}), Step("a2a_ask", {"to": "lead"})]
    request = played(sends("Go"), script=script)[-1]
    unknown, reply, ask = request.results
    assert unknown.endswith(", ".join(request.tools))
    assert reply.endswith("it takes: text")
    assert ask.endswith("it takes: handle, brief")


@pytest.mark.certifies(161)
@pytest.mark.parametrize("turns", [1, 2])
def test_the_log_shows_the_system_text_once_for_any_page_of_turns(turns):
    lines = []

    async def reads(running):
        page = {"handle": "dev", "conversation": "chat:c", "limit": turns}
        lines.extend(await running.ask("seat.log", **page))

    requests = played(sends("One", conversation="c"), sends("Two", conversation="c"), reads)
    shown = [one["text"] for one in lines if one["kind"] == "system"]
    assert shown == [requests[0].messages[0]["content"]]


@pytest.mark.certifies(161)
@pytest.mark.parametrize("turns", [1, 2])
def test_the_log_has_the_tool_definitions_once_for_any_page_of_turns(turns):
    lines = []

    async def reads(running):
        page = {"handle": "dev", "conversation": "chat:c", "limit": turns}
        lines.extend(await running.ask("seat.log", **page))

    requests = played(sends("One", conversation="c"), sends("Two", conversation="c"), reads)
    tools = [json.loads(one["text"]) for one in lines if one["kind"] == "definition"]
    assert [tool["name"] for tool in tools] == requests[0].tools
    assert all(tool["description"] and tool["parameters"] for tool in tools)


def test_why_names_the_timeout_while_the_request_is_sent_again():
    async def main():
        model = ScriptedModel(lambda _: asyncio.sleep(1000))
        async with company(parse_company(COMPANY), model=model) as running:
            await running.send("dev", "Go")
            await asyncio.sleep(200)
            return await running.ask("why", handle="dev")

    working = run_virtual(main)[0]
    assert working["code"] == "working"
    assert "1 attempt before it failed" in working["text"]
    assert "did not answer within 120 s" in working["text"]


def test_the_events_of_a_conversation_include_its_phases_and_the_size_of_its_prompt():
    listed = set()

    async def reads(running):
        listed.update(
            row.get("type") for row in await running.ask("history.search", conversation="chat:c")
        )

    played(sends("One", conversation="c"), reads)
    assert listed >= {"agent_phase_started", "agent_phase_completed", "prompt.size"}
