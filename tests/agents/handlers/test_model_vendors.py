"""The model handler and its client against the answers and errors of different vendors."""

import asyncio

import pytest
from starlette.responses import Response

from crewlet.agents.handlers.openai import OpenAi
from crewlet.agents.models.openai_client import Client
from crewlet.agents.models.reply import Usage
from crewlet.common.network import proxy_for
from crewlet.company import check_text, parse_company
from crewlet.company.secret import Secret
from crewlet.company.sections.endpoint import ModelEndpoint
from crewlet.errors import AskRefused
from crewlet.turn import Abandon, Ack, Misconfigured, Nak, SeatView, Unavailable
from tests.agents.handlers.handler_turns import a_turn
from tests.agents.handlers.model_server import Models, calls, completion, raw, status, text

URL = "http://models.test/v1"


class Team:
    """A turn context with the colleagues `qa` and `ops`."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    async def ask(self, handle: str, brief: str) -> Ack:
        if handle not in ("qa", "ops"):
            raise AskRefused(f"there is no seat {handle}")
        self.asked.append(handle)
        return Ack(f"asked {handle}")

    def colleagues(self) -> list[SeatView]:
        return [SeatView(handle=handle, name=handle) for handle in ("qa", "ops")]

    def checkpoint(self) -> None:
        pass


def run(models: Models, team: Team | None = None, **options):
    handler = OpenAi(ModelEndpoint(base_url=URL, model="m", **options), models.transport)
    return asyncio.run(handler(a_turn().at(team or Team())))


def error(code: int, message: str, /, **more) -> Response:
    return raw({"error": {"message": message, **more}}, code)


def question(handle: str) -> tuple[str, dict[str, str]]:
    return "a2a_ask", {"handle": handle, "brief": "Ready?"}


def company(block: str) -> str:
    return f"name: A\nroles: [name: Dev]\nhandler:\n  openai: {{model: m, {block}}}\n"


# -- errors ---------------------------------------------------------------------------


@pytest.mark.real
@pytest.mark.field("A1", "R05", "V2", "V9", "VB7")
@pytest.mark.parametrize(
    ("answer", "fix"),
    [
        (status(401, "expired"), "`key`"),
        (raw([{"error": {"code": 400, "message": "API key not valid."}}], 400), "`key`"),
        (status(402, "pay first"), "credit"),
        (status(400, "Your credit balance is too low"), "credit"),
        (error(429, "over the limit", code="insufficient_quota"), "credit"),
        (error(200, "pay first", code=402), "credit"),
        (status(403, "not in your region"), "may use this model"),
        (status(404), "`model`"),
        (status(400, "no such model: m"), "`model`"),
        (status(302, location="http://elsewhere.test/"), "`base_url`"),
        (status(400, "m does not support tools"), "`tools: false`"),
        (status(500, "tools need the --jinja flag"), "`tools: false`"),
        (status(400, "start me with --enable-auto-tool-choice"), "`tools: false`"),
        (status(400, "for function tools use /v1/responses"), "`api: responses`"),
        (status(404, "m is only supported in v1/responses"), "`api: responses`"),
        (error(400, "only 1 is allowed", param="temperature"), "`temperature`"),
    ],
)
def test_an_error_that_concerns_no_message_is_a_wrong_setup(answer: Response, fix: str) -> None:
    outcome = run(Models(answer), temperature=0.2)
    assert isinstance(outcome, Misconfigured) and fix in outcome.fix, outcome


@pytest.mark.real
@pytest.mark.field("R01", "V9")
@pytest.mark.parametrize(
    ("answer", "kind", "reason"),
    [
        (error(200, "slow down", code=429), Unavailable, "slow down"),
        (raw({"choices": None, "error": {"message": "full", "code": "503"}}), Unavailable, "full"),
        (raw({"detail": "the server is overloaded"}), Unavailable, "overloaded"),
        (completion({"content": "First, sto"}, "error"), Nak, "finish reason is 'error'"),
        (raw({"choices": [{"error": {"code": 502, "message": "gone"}}]}), Unavailable, "gone"),
        (raw({"choices": []}), Unavailable, "without an answer"),
        (Response("<html>Wait</html>"), Unavailable, "without an answer"),
        (Response(""), Unavailable, "without an answer"),
        (Response(b"\xff\xfe"), Unavailable, "without an answer"),
        (Response("[" * 200_000), Unavailable, "without an answer"),
        (error(200, "bad image", code=400), Nak, "bad image"),
        (raw([{"error": {"message": "bad image"}}], 400), Nak, "bad image"),
        (error(400, "filtered", code="content_filter"), Abandon, "filtered"),
        (error(403, "your input was flagged"), Abandon, "flagged"),
    ],
)
def test_an_error_is_read_wherever_it_stands(answer: Response, kind: type, reason: str) -> None:
    outcome = run(Models(answer, text("to a probe")))
    assert type(outcome) is kind and reason in outcome.reason, outcome


@pytest.mark.real
def test_text_that_an_error_quotes_does_not_hold_the_seat() -> None:
    quoting = status(400, "cannot parse " + "x" * 200 + " my credit balance")
    assert type(run(Models(quoting, text("to a probe")))) is Nak


@pytest.mark.real
def test_a_key_is_hidden_where_the_message_is_cut() -> None:
    key = "sk-" + "k" * 60
    for code in (200, 401):
        outcome = run(Models(error(code, "x" * 160 + key)), key=Secret(key))
        assert "sk-k" not in outcome.reason


@pytest.mark.real
@pytest.mark.field("VB6")
def test_a_prompt_beyond_the_context_is_not_retried() -> None:
    outcome = run(Models(error(400, "too many tokens", code="context_length_exceeded")))
    assert isinstance(outcome, Nak) and not outcome.retry and "larger context" in outcome.reason


# -- answers --------------------------------------------------------------------------


@pytest.mark.real
@pytest.mark.field("R02", "V9", "VB4")
@pytest.mark.parametrize(
    "content",
    [
        [{"type": "thinking", "text": "hm"}, {"type": "text", "text": "Yes."}, {"type": "new"}, 7],
        "<think>\nhm\n</think>\n\nYes.",
        "hm\n</think>\n\nYes.",
    ],
)
def test_reasoning_is_not_part_of_the_answer(content: object) -> None:
    assert run(Models(completion({"content": content}))) == Ack("Yes.")


@pytest.mark.real
@pytest.mark.field("R04", "V9")
def test_a_cut_answer_is_asked_for_again_once() -> None:
    fragment = completion({"content": "First, sto"}, "length")
    models = Models(fragment, text("Stop it."))
    assert run(models) == Ack("Stop it.")
    assert "more briefly" in models.seen[1]["messages"][-1]["content"]
    models = Models(fragment)
    outcome = run(models)
    assert not outcome.retry and "cut off" in outcome.reason and len(models.seen) == 2
    assert "cut off" in run(Models(fragment), rounds=1).reason


@pytest.mark.real
@pytest.mark.field("R06", "VB3")
@pytest.mark.parametrize(
    ("made", "answer"),
    [
        ((question("qa"), question("ops")), "asked qa\n\nasked ops"),
        ((("reply", {"text": "I asked."}), question("qa"), question("ops")), "I asked."),
        ((question("qa"), ("reply", {"text": "I asked."}), question("ops")), "I asked."),
    ],
)
def test_every_call_of_an_answer_is_run(made, answer: str) -> None:
    team = Team()
    assert run(Models(calls(*made)), team) == Ack(answer)
    assert team.asked == ["qa", "ops"]


@pytest.mark.real
@pytest.mark.field("R06")
def test_one_failed_call_is_reported_and_no_question_is_repeated() -> None:
    team = Team()
    first = calls(("reply", {"text": "I asked both."}), question("qa"), question("opps"))
    models = Models(first, calls(question("qa"), question("ops")))
    assert run(models, team) == Ack("asked qa\n\nasked ops")
    assert team.asked == ["qa", "ops"]
    results = [message["content"] for message in models.seen[1]["messages"][3:]]
    assert "not sent" in results[0]
    assert results[1:] == ["asked qa", "refused: there is no seat opps"]


REPLY = '{"name": "reply", "arguments": {"text": "Yes."}}'


@pytest.mark.real
@pytest.mark.field("R08")
@pytest.mark.parametrize(
    ("content", "answer"),
    [
        (f"<tool_call>\n{REPLY}\n</tool_call>", "Yes."),
        (REPLY, "Yes."),
        (f"```json\n{REPLY}\n```", "Yes."),
        (f"[TOOL_CALLS][{REPLY}]", "Yes."),
        ('{"name": "a2a_ask", "parameters": {"handle": "qa", "brief": "?"}}', "asked qa"),
        ("<tool_call><function=reply>Yes.</function></tool_call>", "second round"),
        (f"Write {REPLY} to answer.", None),
        ('{"name": "Ann", "arguments": {}}', None),
        ("Models end their reasoning with </think> and then answer.", None),
    ],
)
def test_a_call_written_as_text_is_a_call(content: str, answer: str | None) -> None:
    assert run(Models(text(content), text("second round"))) == Ack(answer or content)


@pytest.mark.real
@pytest.mark.field("V9", "VB5")
def test_the_next_round_gets_reasoning_signatures_and_usable_ids() -> None:
    made = [
        {"id": given, "function": {"name": "reply", "arguments": None}, "extra_content": {"s": 1}}
        for given in (None, 0, "same", "same")
    ]
    models = Models(completion({"reasoning_content": "hm", "tool_calls": made}), text("ok"))
    assert run(models) == Ack("ok")
    said, *results = models.seen[1]["messages"][2:]
    assert said["reasoning_content"] == "hm"
    assert [call["extra_content"] for call in said["tool_calls"]] == [{"s": 1}] * 4
    ids = [call["id"] for call in said["tool_calls"]]
    assert ids == [result["tool_call_id"] for result in results]
    assert len(set(ids)) == 4 and all(isinstance(one, str) and one for one in ids)


# -- requests -------------------------------------------------------------------------


@pytest.mark.real
@pytest.mark.field("V2", "VC6", "A7")
def test_the_settings_of_the_company_file_reach_the_request() -> None:
    block = "tools: false, reasoning_effort: none, max_completion_tokens: 99, temperature: 1, "
    block += """extra_body: '{"top_k": 5, "temperature": null}'"""
    endpoint = parse_company(company(f"base_url: '{URL}', {block}")).handler.openai
    models = Models(text(REPLY))
    assert asyncio.run(OpenAi(endpoint, models.transport)(a_turn().at(Team()))) == Ack(REPLY)
    (sent,) = models.seen
    system = sent.pop("messages")[0]["content"]
    assert "`reply`" not in system and "a2a_ask" not in system
    assert sent == {
        "model": "m",
        "reasoning_effort": "none",
        "max_completion_tokens": 99,
        "top_k": 5,
        "stream": True,
        "stream_options": {"include_usage": True},
    }


@pytest.mark.field("VB2")
def test_a_reasoning_model_gets_more_time() -> None:
    for block, limit_s in (("rounds: 8", 120), ("reasoning_effort: high", 600)):
        assert parse_company(company(block)).handler.openai.request_timeout_s == limit_s


@pytest.mark.parametrize(
    ("body", "problem"), [("[1]", "a JSON object"), ('{"stream": true}', "sets `stream` itself")]
)
def test_a_wrong_extra_body_is_refused(body: str, problem: str) -> None:
    (found,) = check_text(company(f"extra_body: '{body}'"))
    assert problem in str(found)


def said(words: str) -> dict[str, object]:
    return {"type": "message", "content": [{"type": "output_text", "text": words}]}


@pytest.mark.real
@pytest.mark.field("V2", "VC6")
def test_a_turn_of_two_rounds_over_the_responses_api() -> None:
    thought = {"type": "reasoning", "id": "r1", "summary": [], "encrypted_content": "sealed"}
    call = {"type": "function_call", "call_id": "c1", "name": "search", "arguments": "{}"}
    models = Models(raw({"output": [thought, call]}), raw({"output": [said("Yes.")]}))
    assert run(models, api="responses", reasoning_effort="low") == Ack("Yes.")
    assert models.paths == ["/v1/responses"] * 2
    sent = models.seen[1]
    assert (sent["store"], sent["reasoning"]) == (False, {"effort": "low"})
    assert [tool["name"] for tool in sent["tools"]] == ["reply", "a2a_ask"]
    assert sent["input"][2:4] == [thought, call]
    assert (sent["input"][4]["type"], sent["input"][4]["call_id"]) == ("function_call_output", "c1")


@pytest.mark.real
@pytest.mark.parametrize(
    ("body", "kind"),
    [
        ({"status": "incomplete", "output": [said("First, sto")]}, Nak),
        ({"status": "failed", "output": [], "error": {"code": "server_error"}}, Unavailable),
        ({"output": [{"type": "message", "content": [{"refusal": "no"}]}]}, Abandon),
    ],
)
def test_failures_of_the_responses_api(body: object, kind: type) -> None:
    assert type(run(Models(raw(body)), api="responses")) is kind


@pytest.mark.real
def test_the_client_returns_message_finish_reason_and_usage_for_both_apis() -> None:
    cached = {"cached_tokens": 4}
    chat = {"prompt_tokens": 9, "completion_tokens": 2, "prompt_tokens_details": cached}
    other = {"input_tokens": 9, "output_tokens": 2, "input_tokens_details": cached}
    for api, answer in (
        ("chat", completion({"content": "Yes."}, usage=chat)),
        ("responses", raw({"output": [said("Yes.")], "usage": other})),
    ):
        client = Client(ModelEndpoint(base_url=URL, model="m", api=api), Models(answer).transport)
        reply = asyncio.run(client.complete([{"role": "user", "content": "Ready?"}]))
        assert reply.message == {"role": "assistant", "content": "Yes."}
        assert (reply.finish_reason, reply.usage) == ("stop", Usage(9, 2, 4))


# -- the environment ------------------------------------------------------------------


@pytest.mark.real
@pytest.mark.field("R10")
def test_odd_proxy_variables_cost_no_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with Models(text("ok")).serving() as models:
            endpoint = ModelEndpoint(base_url=models.url, model="m")
            monkeypatch.setenv("http_proxy", models.url.replace("http://", "gopher://u:hunter2@"))
            monkeypatch.setenv("no_proxy", "fd07::/64,[::1],:,127.0.0.1")
            assert await OpenAi(endpoint)(a_turn()) == Ack("ok")
            monkeypatch.setenv("no_proxy", "fd07::/64")
            outcome = await OpenAi(endpoint)(a_turn())
            assert isinstance(outcome, Misconfigured) and "http_proxy" in outcome.reason
            assert "hunter2" not in repr(outcome)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("host", "entry", "direct"),
    [
        ("[fd07::1]", "fd07::/64", True),
        ("[::1]:81", "[::1]:81", True),
        ("10.1.2.3", "10.0.0.0/8", True),
        ("a.corp.test", ".corp.test", True),
        ("corp.test:81", "corp.test:81", True),
        ("corp.test", "*", True),
        ("corp.test:81", "corp.test:82", False),
        ("notcorp.test", "corp.test", False),
    ],
)
def test_no_proxy_matches_hosts_networks_and_ports(host: str, entry: str, direct: bool) -> None:
    found = proxy_for(f"https://{host}/v1", {"HTTPS_PROXY": "proxy.test:1", "NO_PROXY": entry})
    assert found == (None if direct else ("HTTPS_PROXY", "http://proxy.test:1"))
