"""Reading a program's output and errors, and its keys in the company file.

The error texts are those that the real programs printed against a scripted endpoint.
"""

import asyncio
import json
from functools import partial

import pytest

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.models.reply import Usage
from crewlet.agents.processes.stderr import LineSplitter
from crewlet.agents.programs import output
from crewlet.agents.programs.environment import credentials
from crewlet.agents.programs.failures import outcome_for_error
from crewlet.agents.programs.handler import PRESETS
from crewlet.agents.programs.instructions import with_imports
from crewlet.agents.programs.preset import Report
from crewlet.agents.programs.prompt import answer_in
from crewlet.agents.programs.sessions import ProgramSession
from crewlet.company import parse_company
from crewlet.company.load import check_text
from crewlet.company.sections.program import ProgramSpec
from crewlet.turn import Misconfigured, Nak, Unavailable

pytestmark = pytest.mark.slow


def failed(name, message, status=0):
    """Return stdout and stderr of a failed run."""
    if name == "claude":
        fields = {"type": "result", "is_error": True, "api_error_status": status or None}
        return json.dumps(fields | {"result": message}), ""
    if name == "codex":
        return json.dumps({"type": "turn.failed", "error": {"message": message}}), ""
    if status == 41:  # it ends before its first line of output
        return "", f"    at Turn.run (chunk.js:1:2)\n{message}"
    said = json.dumps({"error": {"code": status, "message": message}}) if status else message
    error = {"type": "Error", "message": f"[API Error: {said}]"}
    return json.dumps({"type": "result", "status": "error", "error": error}), ""


@pytest.mark.parametrize(
    ("name", "message", "status", "expected"),
    [
        ("claude", "Failed to authenticate. API Error: 401 invalid key", 401, Misconfigured),
        ("claude", "Not logged in · Please run /login", 0, Misconfigured),
        ("claude", "Credit balance is too low", 400, Misconfigured),
        ("claude", "API Error: 503 down. This is a server-side issue", 503, Unavailable),
        ("claude", "API Error: Connection refused (ECONNREFUSED)", 0, Unavailable),
        ("claude", "API Error: 400 an image is invalid", 400, Nak),
        ("codex", "unexpected status 401 Unauthorized: invalid key", 0, Misconfigured),
        ("codex", "Missing environment variable: `CODEX_API_KEY`.", 0, Misconfigured),
        ("codex", "unexpected status 503 Service Unavailable: down", 0, Unavailable),
        ("codex", "exceeded retry limit, last status: 429 Too Many Requests", 0, Unavailable),
        ("codex", "Connection failed: error sending request", 0, Unavailable),
        ("gemini", "invalid key", 401, Misconfigured),
        ("gemini", "When using Gemini API, you must specify the GEMINI_API_KEY", 41, Misconfigured),
        ("gemini", "down", 503, Unavailable),
        ("gemini", "exception TypeError: fetch failed sending request", 0, Unavailable),
    ],
)
@pytest.mark.quick
def test_only_an_error_of_the_message_costs_an_attempt(name, message, status, expected):
    report = PRESETS[name].report(*failed(name, message, status))
    outcome = outcome_for_error(name, PRESETS[name], report)
    assert type(outcome) is expected and message in outcome.reason


@pytest.mark.quick
@pytest.mark.certifies(3102)
@pytest.mark.parametrize(
    ("name", "field", "good", "bad"),
    [
        ("claude", "subtype", "success", "error_max_turns"),
        ("claude", "terminal_reason", "completed", "aborted_streaming"),
        ("claude", "stop_reason", "end_turn", "max_tokens"),
        ("gemini", "status", "success", "cancelled"),
    ],
)
def test_only_a_known_good_ending_gives_a_programs_answer(name, field, good, bad):
    def report(value):
        said = {"type": "message", "role": "assistant", "content": "Half", "delta": True}
        result = {"type": "result", "is_error": False, "result": "Half", field: value}
        return PRESETS[name].report(f"{json.dumps(said)}\n{json.dumps(result)}", "")

    assert (report(good).answer, report(good).error) == ("Half", "")
    for value in (bad, "a_new_word"):
        outcome = outcome_for_error(name, PRESETS[name], report(value))
        assert (report(value).answer, type(outcome), value in outcome.reason) == ("", Nak, True)


@pytest.mark.parametrize("name", PRESETS)
@pytest.mark.parametrize("text", ["", "Segmentation fault", '{"type": 1}\n[2]', '{"a": ' * 9999])
def test_output_without_a_result_is_no_report(name, text):
    assert PRESETS[name].report(text, text) is None


@pytest.mark.quick
@pytest.mark.certifies(3755)
@pytest.mark.parametrize(("phase", "answer"), [(None, ""), ("final_answer", "Let me look.")])
def test_what_codex_says_before_a_call_is_no_answer_unless_it_is_marked(phase, answer):
    said = {"type": "agent_message", "text": "Let me look.", "phase": phase}
    lines = [{"type": "item.completed", "item": one} for one in (said, {"type": "mcp_tool_call"})]
    stdout = "\n".join(map(json.dumps, [*lines, {"type": "turn.completed"}]))
    assert PRESETS["codex"].report(stdout, "").answer == answer


@pytest.mark.quick
def test_codex_answers_with_its_last_message_and_earlier_runs_are_subtracted():
    lines = [
        {"type": "thread.started", "thread_id": "--not-an-id"},
        {"type": "item.completed", "item": {"type": "agent_message", "text": "looking"}},
        {"type": "item.completed", "item": {"type": "agent_message", "text": "done"}},
        {"type": "turn.completed", "usage": {"input_tokens": 3000, "output_tokens": 60}},
    ]
    report = PRESETS["codex"].report("\n".join(map(json.dumps, lines)), "")
    session = ProgramSession(id="ours", usage=Usage(2000, 40))
    assert report.answer == "done"
    assert session.own_share(report, PRESETS["codex"]).usage == Usage(1000, 20)
    assert session.own_share(report, PRESETS["gemini"]).usage == Usage(3000, 60)
    assert session.after(report, report).id == "ours"


@pytest.mark.quick
def test_a_run_that_reaches_its_own_limit_is_not_paid_again():
    report = Report(error="Reached maximum budget ($2)", at_limit=True)
    outcome = outcome_for_error("claude", PRESETS["claude"], report)
    assert type(outcome) is Nak and not outcome.retry and "max_cost_usd" in outcome.reason


@pytest.mark.parametrize(
    ("message", "remedy"),
    [
        ("unexpected status 401 Unauthorized: no, url: http://h/v1/responses", "check `key`"),
        ("unexpected status 404 Not Found: no, url: http://h/v1/responses", "check `model`"),
        ("unexpected status 402 Payment Required: no, url: http://h/v1/responses", "add credit"),
    ],
)
@pytest.mark.quick
def test_the_address_in_an_error_of_codex_does_not_choose_the_remedy(message, remedy):
    report = PRESETS["codex"].report(*failed("codex", message))
    assert remedy in outcome_for_error("codex", PRESETS["codex"], report).fix


@pytest.mark.quick
def test_a_full_context_of_codex_is_not_tried_again():
    report = Report(error="Codex ran out of room in the model's context window.")
    assert not outcome_for_error("codex", PRESETS["codex"], report).retry


@pytest.mark.parametrize(
    ("text", "answer"),
    [
        ("NO_REPLY", ""),
        ("**NO_REPLY**.\n", ""),
        ("This is for the reviewer.\n\n`NO_REPLY`", ""),
        ("Set NO_REPLY", "Set NO_REPLY"),
        ("NO_REPLY\nis the name of the constant.", "NO_REPLY\nis the name of the constant."),
    ],
)
def test_the_word_for_silence_counts_only_as_the_last_line(text, answer):
    assert answer_in(text) == answer


def test_imports_of_the_instructions_stay_in_the_repository_and_end():
    files = {
        ".claude/CLAUDE.md": "@../a.md @/etc/passwd @../../x a@b.md",
        "a.md": "A @a.md @d/b.md",
    }
    asked = []

    async def read(name):
        asked.append(name)
        return files.get(name, "B" * 50_000)

    text = asyncio.run(with_imports(".claude/CLAUDE.md", read))
    assert asked == [".claude/CLAUDE.md", "a.md", "d/b.md"]
    assert "# a.md\nA" in text and "[cut;" in text and len(text) < 41_000


def test_a_program_without_a_key_gets_only_its_vendors_variable():
    node = {"OPENAI_API_KEY": "o", "ANTHROPIC_API_KEY": "a"}
    found = {name: credentials(ProgramSpec(name=name), one, node) for name, one in PRESETS.items()}
    assert found == {
        "claude": {"ANTHROPIC_API_KEY": "a"},
        "codex": {"CODEX_API_KEY": "o"},
        "gemini": {},
    }


@pytest.mark.parametrize(
    ("handler", "problem"),
    [
        ("{program: claud}", "claude or codex or gemini is needed"),
        ("{program: claude, key: sk-1}", "a secret must not be written into the file"),
        ("{program: claude, pass_env: [A=1]}", "a list of variable names"),
        ("{command: x, model: m}", "`model` belongs to `program`"),
        ("{openai: {model: m}, system: s}", "indent it below `openai`"),
    ],
)
def test_a_wrong_key_is_reported(handler, problem):
    (found,) = check_text(f"{{name: O, roles: [name: A], handler: {handler}}}", env={})
    assert problem in found.message


def test_the_key_is_a_secret_of_the_company():
    text = '{name: O, roles: [name: A], handler: {program: codex, key: "${K}"}}'
    assert parse_company(text, env={"K": "the-key-of-codex"}).secrets() == ["the-key-of-codex"]


@pytest.mark.parametrize(
    ("handler", "problem"),
    [
        ("{program: claude, timeout_s: 86401}", "0.01 to 86400"),
        ("{program: claude, detach: false, timeout_s: 1801}", "only a detached `program`"),
        ("{command: work, timeout_s: 1801}", "only a detached `program`"),
        ("{program: {acp: []}}", "the command is empty"),
        ("{program: {api: openai}}", "'acp' is missing"),
        ("{program: {acp: a}, base_url: 'http://h'}", "needs `api`"),
        ("{program: {acp: a}, executable: b}", "the first word of `acp`"),
    ],
)
def test_a_wrong_key_of_a_run_is_refused(handler, problem):
    (found,) = check_text(f"name: A\nroles: [name: B]\nhandler: {handler}", env={})
    assert problem in str(found)


def test_only_a_detached_program_has_hours_by_default():
    def limit(handler):
        return parse_company(f"name: A\nroles: [name: B]\nhandler: {handler}").handler.timeout_s

    assert limit("{program: claude}") == limit("{program: {acp: [a]}}") == 4 * 3600
    assert limit("{program: claude, detach: false}") == limit("{command: a}") == 1800


@pytest.mark.parametrize("name", PRESETS)
def test_a_line_of_another_shape_is_no_step(name):
    odd = [None, 1, "text", [], [1, {"type": []}], {"type": {}, "content": [[]]}]
    for kind in ("assistant", "user", "item.completed", "tool_use", "tool_result", []):
        for value in odd:
            line = dict.fromkeys(("message", "item", "error", "role", "content"), value)
            rows = PRESETS[name].rows(line | {"type": kind})
            assert not any(row.kind == "text" and row.text for row in rows)


def test_an_adopted_run_repeats_no_row_and_the_transcript_is_bounded(tmp_path, monkeypatch):
    monkeypatch.setattr(output, "MAX_ROWS", 4)
    pieces = [{"role": "assistant", "content": text} for text in ("Let me ", "look.")]
    call = {"type": "tool_use", "tool_name": "ls", "tool_id": "1", "parameters": {}}
    result = {"type": "tool_result", "tool_id": "1", "output": "x" * 9000 + "the end"}
    text = "".join(f"{json.dumps(line)}\n" for line in [*pieces, call, result] * 3)

    async def main():
        log = ConversationLog()
        monkeypatch.setattr(log, "_apply", partial(keep, log._apply))
        for size in (text.index("tool_result"), len(text)):
            (tmp_path / "stdout").write_text(text[:size])
            await output.Follower(
                tmp_path, "a", PRESETS["gemini"], log, LineSplitter(id), int
            ).catch_up()

    def keep(apply, position, row):
        rows.append(row)
        apply(position, row)

    rows = []
    asyncio.run(main())
    assert [row.kind for row in rows] == ["text", "call", "result", "text", "text"]
    assert rows[0].text == "Let me look." and rows[-1].text == output.FULL
    assert rows[2].text.endswith("the end") and len(rows[2].text) < 4100
