"""Reading an OpenAI-compatible server: streams, flaws that can be mended, costs, context sizes."""

import asyncio
import json
from itertools import pairwise

import httpx2
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.system import run_virtual
from crewlet.agents.models.answers.streams import EventReader
from tests.agents.models.rig import asking, chain_of, company_of, running
from tests.doubles import Failure, Vendor

LOCAL = "openai: m, base_url: 'http://local.test/v1', price: {input: 1, output: 10}"
HI = {"choices": [{"message": {"content": "hi"}}]}


def ask(step, entry=LOCAL):
    """Return the result of one request, and its round."""

    async def main():
        vendor = step if isinstance(step, Vendor) else Vendor(step)
        async with asking(chain_of(vendor.transport, entry)) as (complete, phase):
            return await complete(), phase.rounds[-1]

    return run_virtual(main)


def body(value):
    content = value if isinstance(value, bytes) else json.dumps(value).encode()
    return httpx2.Response(200, content=content, headers={"content-type": "application/json"})


def chunk(finish=None, **delta):
    return f"data: {json.dumps({'choices': [{'delta': delta, 'finish_reason': finish}]})}\n\n"


def stream(*pieces):
    """A number is a pause in seconds, and an exception is raised."""

    async def content():
        for piece in pieces:
            if isinstance(piece, Exception):
                raise piece
            if isinstance(piece, str):
                yield piece.encode()
            else:
                await asyncio.sleep(piece)

    return lambda _: httpx2.Response(200, content=content())


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        ({"choices": [{"message": {"content": "hi", "refusal": False}}]}, "hi"),
        ({"choices": [{"message": {"content": "hi", "tool_calls": {}}, "finish_reason": 0}]}, "hi"),
        ({"choices": [{"message": {"content": "hi"}}, 7]}, "hi"),
        ({"choices": [{"message": {"content": "hi"}, "logprobs": float("-inf")}]}, "hi"),
        ({"choices": [{"message": {"content": "hi \ud83d"}}]}, "hi \ufffd"),
        (b'{"choices": [{"message": {"content": "hi \xf0\x9f"}}]}', "hi \ufffd"),
        (b"\xef\xbb\xbf" + json.dumps(HI).encode(), "hi"),
        (json.dumps(HI).encode() + b"\n\ndata: [DONE]\n\n", "hi"),
        (f"data: {json.dumps(HI)}\ndata: [DONE]".encode(), "hi"),
        ((chunk(content="\ud83d") + chunk("stop", content="\ude00")).encode(), "\U0001f600"),
    ],
)
def test_an_answer_is_taken_despite_a_flaw_that_can_be_mended(answer, text):
    assert ask(body(answer))[0].text == text


def test_half_a_character_in_a_calls_arguments_is_mended():
    function = {"name": "look", "arguments": r'{"what": "\ud83d\ude00 \\ud83d \ud83d"}'}
    reply, _ = ask(body({"choices": [{"message": {"tool_calls": [{"function": function}]}}]}))
    assert json.loads(reply.calls[0].arguments) == {"what": "\U0001f600 \\ud83d \ufffd"}


@settings(max_examples=30)
@given(st.lists(st.integers(0, 70)), st.sampled_from([b"\n", b"\r\n"]))
def test_events_are_the_same_however_the_stream_is_cut(cuts, line_break):
    text = ': hi\n\nevent: x\ndata: {"a":\ndata: "é"}\n\ndata:{"b": 2}\n\n'.encode()
    text, reader = text.replace(b"\n", line_break), EventReader()
    places = [0, *sorted(cuts), len(text)]
    pieces = [text[start:end] for start, end in pairwise(places)]
    assert [one for piece in pieces for one in reader.feed(piece)] == [{"a": "é"}, {"b": 2}]


@pytest.mark.parametrize("index", [{"index": 0}, {}])
def test_streamed_calls_are_told_apart_by_their_ids(index):
    pieces = [
        {"id": "a", "function": {"name": "look", "arguments": '{"what"'}},
        {"id": "", "function": {"name": "", "arguments": ': "x"}'}},
        {"id": "b", "function": {"name": "look", "arguments": "{}"}},
    ]
    reply, _ = ask(stream(*(chunk(tool_calls=[one | index]) for one in pieces), "data: [DONE]\n"))
    assert [(one.id, one.arguments) for one in reply.calls] == [("a", '{"what": "x"}'), ("b", "{}")]


def test_streamed_reasoning_is_joined_for_the_next_request():
    text = {"type": "reasoning.text", "index": 0}
    details = [text | {"text": "a"}, text | {"text": "b"}, text | {"signature": "S"}]
    details.append({"type": "reasoning.encrypted", "index": 0, "data": "D"})
    pieces = (chunk(reasoning_details=[one], reasoning_content="r") for one in details)
    reply, _ = ask(stream(*pieces, chunk("stop", content="hi")))
    assert reply.message["reasoning_content"] == "rrrr"
    assert reply.message["reasoning_details"] == [
        text | {"text": "ab", "signature": "S"},
        details[3],
    ]


@pytest.mark.certifies(342)
@pytest.mark.field("VB2")
def test_a_slow_stream_may_take_longer_than_the_limit():
    reply, made = ask(stream(*[100, chunk(content="a")] * 5, chunk("stop")))
    assert reply.text == "aaaaa" and made.ms == pytest.approx(500_000)


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        ([121], "was silent for 120 s"),
        ([50, ": keep-alive\n\n"] * 3, "was silent for 120 s"),
        ([100, chunk(content="a")] * 40, "ran for 3600 s"),
        ([], "ended before the answer"),
        ([httpx2.ReadError("reset")], "cannot be reached"),
    ],
)
@pytest.mark.certifies(342)
def test_a_broken_stream_is_an_outage_and_what_it_wrote_is_charged(rest, reason):
    error, made = ask(stream(chunk(content="word" * 500), *rest))
    assert error.kind == "outage" and reason in error.reason
    assert made.estimated and made.input_tokens and 500 <= made.output_tokens < 600


def test_an_answer_counts_although_its_stream_never_ends():
    assert ask(stream(chunk("stop", content="hi"), 500))[0].text == "hi"


def test_a_stream_has_a_limit_in_size(monkeypatch):
    monkeypatch.setattr("crewlet.agents.models.connections.MAX_STREAM_BYTES", 1000)
    assert "longer than 1000 bytes" in ask(stream("data: ", *["x" * 100] * 11))[0].reason


@pytest.mark.parametrize(
    "refusal",
    [
        Failure(400, "Your organization must be verified to stream this model."),
        Failure(422, "Extra inputs are not permitted: stream_options"),
        Failure(403, "not authorized to perform: bedrock:InvokeModelWithResponseStream"),
    ],
)
def test_a_server_that_refuses_streams_is_asked_without_from_then_on(refusal):
    vendor = Vendor(lambda asked: refusal if asked.body["stream"] else "hi")

    async def main():
        async with asking(chain_of(vendor.transport, LOCAL)) as (complete, _):
            assert (await complete()).text == (await complete()).text == "hi"

    run_virtual(main)
    assert [asked.body["stream"] for asked in vendor.seen] == [True, False, False]


REASONED = {"completion_tokens_details": {"reasoning_tokens": 3000}}


@pytest.mark.parametrize(
    ("usage", "usd"),
    [
        (REASONED | {"total_tokens": 4100}, 0.032),
        (REASONED, 0.032),
        ({"total_tokens": 4100}, 0.032),
        (REASONED | {"completion_tokens": 3100, "total_tokens": 4100}, 0.032),
        ({"completion_tokens": 3100.0}, 0.032),
        ({"cost": 0.02}, 0.02),
        ({"cost": {"total_cost": 0.02}}, 0.02),
        ({"cost_in_usd_ticks": 200_000_000}, 0.02),
        (
            {"cost": 0.001, "is_byok": True, "cost_details": {"upstream_inference_cost": 0.02}},
            0.021,
        ),
        ({"cost": 0}, 0.002),
        ({"cost": -1}, 0.002),
        ({"cost": "much"}, 0.002),
    ],
)
def test_all_that_a_response_reports_is_charged_once(usage, usd):
    counts = {"prompt_tokens": 1000, "completion_tokens": 100} | usage
    assert ask(body(HI | {"usage": counts}))[1].cost_usd == pytest.approx(usd)


@pytest.mark.parametrize(
    "name", ["openai/gpt-5.4", "anthropic/claude-sonnet-5-5", "models/gemini-3.8-flash"]
)
def test_a_name_with_the_vendor_in_front_has_its_price(name):
    entry = "openai: %s, base_url: 'http://gateway.test/v1'"
    answer = body(HI | {"usage": {"prompt_tokens": 1000}})
    assert (
        ask(answer, entry % name)[1].cost_usd
        == ask(answer, entry % name.split("/")[1])[1].cost_usd
        > 0
    )


def test_the_responses_api_answers_with_the_final_message_and_counts_cache_writes():
    def said(phase, text):
        return {
            "type": "message",
            "phase": phase,
            "content": [{"type": "output_text", "text": text}],
        }

    output = [said("commentary", "Let me check."), said("final_answer", "It is fixed.")]
    usage = {"input_tokens": 100_000, "input_tokens_details": {"cache_write_tokens": 100_000}}
    answer = body({"output": output, "usage": usage})
    reply, made = ask(answer, "openai: gpt-5.6-terra, api: responses")
    assert reply.text == "It is fixed." and made.cost_usd == pytest.approx(0.25)


@pytest.mark.parametrize(
    ("listed", "tokens"),
    [
        ({"id": "file.gguf", "owned_by": "llamacpp", "meta": {"n_ctx": 8192}}, 8192),
        ({"id": "m", "max_model_len": 32768}, 32768),
        ({"id": "m", "context_length": 262_144}, 262_144),
        ({"id": "other", "context_length": 4096}, 128_000),
        (7, 128_000),
    ],
)
def test_the_context_size_follows_the_servers_list(listed, tokens):
    vendor = Vendor()
    chain = chain_of(vendor.transport, LOCAL)

    async def main():
        for listing, expected in (({"id": "m", "context_window": 2048}, 2048), (listed, tokens)):
            vendor.listing = {"data": [listing]}
            async with chain.connected():
                assert chain.context_tokens == expected
            await asyncio.sleep(61)

    run_virtual(main)


def test_the_context_size_is_learnt_from_an_overflow():
    vendor = Vendor(context_tokens=2000, expected="context")
    chain = chain_of(vendor.transport, f"{LOCAL}, context_tokens: 9000")

    async def main():
        async with asking(chain) as (complete, _):
            await complete([{"role": "user", "content": "word " * 2000}])
        async with chain.connected():
            assert chain.context_tokens == 2000

    run_virtual(main)


@pytest.mark.real
def test_an_unreadable_ca_bundle_is_named_with_its_path(monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", "/nowhere/ca.pem")

    async def main():
        async with asking(chain_of(None, "openai: m, base_url: 'http://127.0.0.1:9'")) as (one, _):
            return await one()

    error = asyncio.run(main())
    assert error.kind == "setup" and "/nowhere/ca.pem" in error.reason
    assert "SSL_CERT_FILE" in error.fix


@pytest.mark.real
@pytest.mark.parametrize(
    "entry", ["openai: m", pytest.param("anthropic: m, key: '${KEY}'", marks=pytest.mark.long)]
)
def test_a_connection_serves_many_turns_and_ends_with_its_revision_or_node(entry):
    async def closed(vendor):
        async with asyncio.timeout(60):
            while vendor.open_connections:
                await asyncio.sleep(0.01)

    async def main(vendor):
        models = f"models: {{main: {{{entry}, base_url: '{vendor.url}'}}}}\n"
        company = company_of(models + "handler: {agent: {models: [main]}}")
        async with running(company) as rig:
            assert (await rig.turn())["answer"] == (await rig.turn())["answer"] == "hi"
            assert vendor.connections == vendor.open_connections == 1
            current = rig.node.current
            old = current.handlers  # so that no collection closes the socket
            current._use_handlers(current.build_handlers(company))
            await closed(vendor)
            await rig.turn()
        await closed(vendor)
        assert vendor.connections == 2 and old

    with Vendor("hi").serving() as vendor:
        asyncio.run(main(vendor))
