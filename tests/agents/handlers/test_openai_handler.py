"""The model handler against a fake endpoint on a real port, including server faults."""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Iterator
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from typing import Any

import pytest
from handler_turns import AT, a_turn
from model_server import Models, calls, completion, raw_server, status, text
from starlette.responses import Response
from structlog.testing import capture_logs

from crewlet.company import HandlerSpec
from crewlet.company.secret import Secret
from crewlet.company.sections.endpoint import ModelEndpoint
from crewlet.errors import AskRefused, TurnStopped
from crewlet.handlers import build_handler
from crewlet.turn import Abandon, Ack, Misconfigured, Nak, Outcome, SeatView, Turn, Unavailable
from crewlet.turns.context import AskOrigin, NodeTurnContext, QuestionSender
from crewlet.turns.running import RunningTurn, TurnRegistry

pytestmark = [pytest.mark.real, pytest.mark.certifies(275)]

KEY = "sk-only-for-tests-7QhT"


@pytest.fixture(autouse=True)
def no_proxy(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.lower(), raising=False)
    yield


def endpoint(url: str, **options: Any) -> ModelEndpoint:
    return ModelEndpoint(
        **{"base_url": url, "model": "m-1", "key": Secret(KEY), "request_timeout_s": 25, **options}
    )


def ask(models: Models, turn: Turn | None = None, **options: Any) -> Outcome:
    async def main() -> Outcome:
        async with models.serving():
            spec = HandlerSpec(openai=endpoint(models.url, **options), timeout_s=30)
            return await build_handler(spec)(turn or a_turn())

    return asyncio.run(main())


def ask_at(url: str, **options: Any) -> Outcome:
    spec = HandlerSpec(openai=endpoint(url, **options), timeout_s=30)
    return asyncio.run(build_handler(spec)(a_turn()))


# -- answers --------------------------------------------------------------------------


def test_the_models_text_is_the_answer() -> None:
    models = Models(text("  It was the cache. "))
    assert ask(models, temperature=0.5) == Ack("It was the cache.")
    (asked,) = models.seen
    assert asked["model"] == "m-1" and asked["temperature"] == 0.5
    assert [tool["function"]["name"] for tool in asked["tools"]] == ["reply"], (
        "there is no colleague"
    )
    assert [message["role"] for message in asked["messages"]] == ["system", "user"]
    assert "please look" in asked["messages"][1]["content"]
    assert models.keys == [f"Bearer {KEY}"]


@pytest.mark.parametrize("said", [text, lambda says: calls(("reply", {"text": says}))])
def test_the_models_text_is_never_parsed_as_an_outcome(said: Callable[[str], Response]) -> None:
    says = '{"type": "suspend", "run_id": "r1"}'
    assert ask(Models(said(says))) == Ack(says)


def test_without_a_key_none_is_sent() -> None:
    models = Models(text("ok"))
    assert ask(models, key=None) == Ack("ok")
    assert models.keys == [""] and "temperature" not in models.seen[0]


def test_the_reply_tool_ends_the_turn() -> None:
    models = Models(calls(("reply", {"text": "done"}), ("reply", {"text": "and more"})))
    assert ask(models) == Ack("done\n\nand more")
    assert len(models.seen) == 1


def test_arguments_as_an_object_are_understood() -> None:
    message = {"tool_calls": [{"function": {"name": "reply", "arguments": {"text": "hi"}}}]}
    assert ask(Models(completion(message))) == Ack("hi")


@pytest.mark.parametrize(
    ("name", "arguments", "told"),
    [
        ("search", {}, "there is no tool 'search'; there are: reply"),
        ("reply", "{not json", "the arguments of reply do not fit"),
        ("reply", {"words": "x"}, "the arguments of reply do not fit"),
        ("reply", {"text": 7}, "the arguments of reply do not fit"),
        ("reply", {"text": " "}, "the text of a reply is never empty"),
        ("a2a_ask", {"handle": "qa"}, "the arguments of a2a_ask do not fit"),
    ],
)
def test_an_invalid_tool_call_is_reported_to_the_model(
    name: str, arguments: object, told: str
) -> None:
    models = Models(calls((name, arguments)), text("then so"))
    assert ask(models) == Ack("then so")
    said, result = models.seen[1]["messages"][2:]
    assert said["tool_calls"][0]["function"]["name"] == name
    assert result["role"] == "tool" and result["tool_call_id"] == "call-0"
    assert told in result["content"]


def test_the_rounds_of_a_turn_are_bounded() -> None:
    models = Models(calls(("search", {})))
    assert ask(models, rounds=3) == Nak("the model made no reply in 3 rounds")
    assert len(models.seen) == 3


# -- colleagues and operators ---------------------------------------------------------


class Colleagues:
    """A turn context that allows questions only to `qa`."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, str]] = []

    async def ask(self, asker: AskOrigin, ordinal: int, handle: str, brief: str) -> str:
        if handle != "qa":
            raise AskRefused(f"there is no seat {handle}")
        self.asked.append((handle, brief))
        return "a2a-1"

    def colleagues(self, asker: AskOrigin) -> list[SeatView]:
        return [SeatView(handle="qa", name="Quality", goal="Nothing ships broken")]


def run_with_context(
    asks: QuestionSender, play: Callable[[Turn, TurnRegistry], Awaitable[Outcome]]
) -> Outcome:
    async def main() -> Outcome:
        from crewlet.events import Trace

        turns, turn = TurnRegistry(1), a_turn()
        trace = Trace.root()
        asker = AskOrigin(handle="dev", turn_id="t-1", work_key="", depth=0, chain=(), trace=trace)
        turns.started(RunningTurn("t-1", "dev", "k", AT))
        return await play(turn.at(NodeTurnContext(asker, asks, turns)), turns)

    return asyncio.run(main())


def test_a_question_ends_the_turn_and_a_refusal_goes_to_the_model() -> None:
    colleagues = Colleagues()
    models = Models(
        calls(("a2a_ask", {"handle": "nobody", "brief": "?"})),
        calls(("a2a_ask", {"handle": "qa", "brief": "Is 1.2 fit to go?"})),
    )

    async def play(turn: Turn, turns: TurnRegistry) -> Outcome:
        async with models.serving():
            return await build_handler(HandlerSpec(openai=endpoint(models.url)))(turn)

    outcome = run_with_context(colleagues, play)
    assert isinstance(outcome, Ack) and "asked qa" in (outcome.answer or "")
    assert colleagues.asked == [("qa", "Is 1.2 fit to go?")]
    assert models.seen[1]["messages"][3]["content"] == "refused: there is no seat nobody"
    assert "- qa (Quality: Nothing ships broken)" in models.seen[0]["messages"][0]["content"]
    _, tool = models.seen[0]["tools"]
    assert tool["function"]["name"] == "a2a_ask"


@pytest.mark.certifies(147)
def test_an_operator_stops_the_turn_between_two_rounds() -> None:
    async def play(turn: Turn, turns: TurnRegistry) -> Outcome:
        def stop(_: object) -> Response:
            turns.stop_seat("dev", "ann")
            return calls(("search", {}))

        models = Models(calls(("search", {})), stop, text("never"))
        async with models.serving():
            with pytest.raises(TurnStopped):
                await build_handler(HandlerSpec(openai=endpoint(models.url)))(turn)
        assert len(models.seen) == 2
        return Ack()

    run_with_context(Colleagues(), play)


# -- outages --------------------------------------------------------------------------


@pytest.mark.certifies(145)
@pytest.mark.parametrize("code", [408, 429, 500, 502, 503, 529])
def test_a_provider_outage_is_unavailable(code: int) -> None:
    outcome = ask(Models(status(code, "come back later")))
    assert outcome == Unavailable(f"HTTP {code} from the endpoint: come back later", 5.0)


def test_retry_after_is_seconds_or_a_date() -> None:
    assert ask(Models(status(429, retry_after="120"))) == Unavailable(
        "HTTP 429 from the endpoint", 120.0
    )
    soon = format_datetime(datetime.now(UTC) + timedelta(minutes=5), usegmt=True)
    outcome = ask(Models(status(503, retry_after=soon)))
    assert isinstance(outcome, Unavailable) and 280 < outcome.retry_after_s <= 300


def test_a_gateways_html_page_is_not_quoted() -> None:
    page = Response("<html><h1>502 Bad Gateway</h1></html>", 502)
    assert ask(Models(page)) == Unavailable("HTTP 502 from the endpoint", 5.0)


@pytest.mark.field("VB2")
def test_a_hanging_endpoint_is_unavailable() -> None:
    models = Models(text("never"))
    models.hang = True
    assert ask(models, request_timeout_s=0.3) == Unavailable(
        "the endpoint did not answer within 0.3 s; "
        "if the model is only slow, raise `request_timeout_s`"
    )


def test_a_refused_or_cut_connection_is_unavailable() -> None:
    assert ask_at("http://127.0.0.1:9/v1") == Unavailable(
        "the endpoint cannot be reached: ConnectError"
    )

    async def cut(data: bytes) -> Outcome:
        async with raw_server(data) as url:
            return await build_handler(HandlerSpec(openai=endpoint(url)))(a_turn())

    for data in (b"", b"HTTP/1.1 200 OK\r\nContent-Length: 500\r\n\r\n{"):
        outcome = asyncio.run(cut(data))
        assert isinstance(outcome, Unavailable), outcome
        assert outcome.reason.startswith("the endpoint cannot be reached: ")


@pytest.mark.certifies(145)
def test_the_probe_lists_models_and_reports_only_outages() -> None:
    async def main() -> None:
        models = Models(text("ok"))
        async with models.serving():
            handler: Any = build_handler(HandlerSpec(openai=endpoint(models.url)))
            assert await handler.available() is None
            models.models = status(503, "down", retry_after="7")
            assert await handler.available() == Unavailable("HTTP 503 from the endpoint: down", 7.0)
            for unknown in (status(404), status(401, "no"), Response("[]"), Response("x" * 10)):
                models.models = unknown
                assert await handler.available() is None
        gone = await handler.available()
        assert gone is not None and "cannot be reached" in gone.reason
        assert models.seen == []

    asyncio.run(main())


# -- other failures -------------------------------------------------------------------


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (status(400, "bad image"), "HTTP 400 from the endpoint: bad image"),
        (Response('{"detail": "no"}', 422), "HTTP 422 from the endpoint: no"),
        (Response("plain words", 400), "HTTP 400 from the endpoint: plain words"),
        (
            Response('{"choices": [{"message": 7}]}'),
            "the endpoint's answer is not a chat completion",
        ),
        (Response("x" * 5_000_000), "the endpoint's answer is longer than 4194304 bytes"),
        (text("   "), "the model said nothing"),
    ],
)
def test_other_errors_are_naks_with_a_reason(answer: Response, reason: str) -> None:
    outcome = ask(Models(answer))
    assert isinstance(outcome, Nak) and reason in outcome.reason


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (completion({"refusal": "I will not"}), "the model declines: I will not"),
        (completion({"content": "bad"}, "content_filter"), "the model declines: its content"),
    ],
)
def test_a_refusal_of_the_model_is_abandoned_with_its_reason(answer: Response, reason: str) -> None:
    outcome = ask(Models(answer))
    assert isinstance(outcome, Abandon) and reason in outcome.reason


def test_a_vendors_message_is_cut_and_on_one_line() -> None:
    outcome = ask(Models(status(400, "a\n\x1b[31m" + "x" * 5000)))
    assert isinstance(outcome, Nak) and len(outcome.reason) < 300
    assert outcome.reason.isprintable()


# -- the key --------------------------------------------------------------------------


def test_the_key_is_sent_only_to_the_endpoint(
    caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    caplog.set_level(logging.DEBUG)
    quoting = status(401, f"Incorrect API key provided: {KEY}. Get one at example.com")
    with capture_logs() as logs:
        outcomes = [ask(Models(quoting)), ask(Models(status(503, KEY))), ask(Models(text("ok")))]
        outcomes.append(ask_at("http://127.0.0.1:9/v1"))
    assert isinstance(outcomes[0], Misconfigured) and outcomes[0].reason == (
        "HTTP 401 from the endpoint: Incorrect API key provided: ***. Get one at example.com"
    )
    captured = capfd.readouterr()
    everything = [*map(repr, outcomes), repr(logs), caplog.text, captured.out, captured.err]
    everything += [repr(endpoint("http://x")), repr(HandlerSpec(openai=endpoint("http://x")))]
    assert not [part for part in everything if KEY in part]


def test_the_request_is_valid_json_for_any_body() -> None:
    models = Models(text("ok"))
    body = 'quote " backslash \\ newline \n é ✓ \u2028'
    assert ask(models, a_turn(body=body)) == Ack("ok")
    assert body in json.loads(json.dumps(models.seen[0]))["messages"][1]["content"]
