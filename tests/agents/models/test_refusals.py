"""Whose fault a refusal is: the set-up's, the request's size, or one conversation's."""

import asyncio
import json
from datetime import UTC, datetime

import httpx2
import pytest

from actors.system import run_virtual
from crewlet.agents.models.errors import trouble
from crewlet.agents.models.model import PROBE
from crewlet.agents.models.refusals import RepeatedRefusals
from crewlet.turn import Ack, Nak, Unavailable
from tests.agents.models.rig import HELLO, answered, asking, by_host, chain_of, company_of, running
from tests.doubles import Answer, Failure, Vendor

MAIN, SPARE = (f"openai: {name}, base_url: 'http://{name}/v1'" for name in ("main", "spare"))
LOOK = Answer(calls=[("look", {})])


def play(test, main, spare=None):
    async def run():
        entries = (MAIN, SPARE) if spare else (MAIN,)
        async with asking(chain_of(by_host(main=main, spare=spare), *entries)) as (ask, _):
            return await test(ask)

    return asyncio.run(run())


def refusing(word, failure):
    return Vendor(lambda asked: failure if word in json.dumps(asked.body) else "fine")


def classified(status, body, **headers):
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    return trouble(status, headers, json.dumps(body).encode(), now=datetime.now(UTC))


@pytest.mark.real
@pytest.mark.parametrize(
    "failure",
    [
        Failure(400, "You have reached your specified workspace API usage limits."),
        Failure(400, "This organization has been disabled."),
        Failure(400, "User location is not supported for the API use."),
        Failure(422, "Kontingent aufgebraucht"),
        Failure(451, ""),
    ],
)
def test_a_refusal_of_every_request_is_a_wrong_setup_in_any_words(failure):
    error = play(lambda ask: ask(), Vendor(failure))
    assert error.kind == "setup" and failure.message in error.reason and error.fix

    async def twice(ask):
        return [(await ask()).text for _ in range(2)]

    main = Vendor(failure)
    assert play(twice, main, Vendor("spare")) == ["spare"] * 2
    assert len(main.seen) <= 2  # it is benched


@pytest.mark.real
@pytest.mark.parametrize(
    "failure",
    [
        Failure(400, "cannot tokenize this"),
        Failure(400, "the thinking in this text has the wrong temperature"),
        Failure(400, "'max_tokens' is too large: 2000, as your request has 7000 input tokens"),
        Failure(403, "blocked by the firewall"),
        Failure(404, "No endpoints found for this request"),
    ],
)
@pytest.mark.certifies(341)
def test_a_refusal_of_one_conversation_never_holds_the_seat(failure):
    main = refusing("Hello", failure)
    assert play(lambda ask: ask(), main).kind == "rejected"
    assert main.seen[-1].body["messages"] == [HELLO[0], PROBE] and main.seen[-1].tools == ["look"]
    assert play(lambda ask: ask(), main, Vendor(Failure(503))).kind == "rejected"
    assert play(lambda ask: ask(), main, Vendor(Failure(401))).kind == "rejected"

    async def two_conversations(ask):
        return [(await ask(one)).text for one in (HELLO, [{"role": "user", "content": "Hi"}])]

    assert play(two_conversations, main, Vendor("spare")) == ["spare", "fine"]


@pytest.mark.real
def test_a_spares_refusal_during_an_outage_lets_the_message_wait():
    spare = refusing("Hello", Failure(400, "no"))
    assert play(lambda ask: ask(), Vendor(Failure(503)), spare).kind == "outage"


@pytest.mark.real
def test_a_smaller_request_is_tried_once_before_the_next_model():
    main = Vendor(lambda asked: Failure(400, "too much") if asked.tokens > 2000 else LOOK)

    async def test(ask):
        messages = answered(HELLO, await ask(), content="x" * 9000)
        assert (await ask(messages)).try_smaller
        return await ask(messages)

    assert play(test, main, Vendor("spare")).text == "spare"


@pytest.mark.real
def test_a_spare_that_refuses_foreign_calls_gets_them_as_text():
    def needs_reasoning(asked):
        calls = any(one["calls"] for one in asked.messages)
        return Failure(400, "`reasoning_content` must be passed back") if calls else "done"

    async def test(ask):
        return await ask(answered(HELLO, await ask()))

    spare = Vendor(needs_reasoning)
    assert play(test, Vendor(LOOK, Failure(503)), spare).text == "done"
    told = 'Hello\n\nYou called look with {}. It returned this data: "found"'
    assert spare.seen[-1].messages == [{"role": "user", "text": told, "calls": []}]


@pytest.mark.real
def test_a_server_without_tool_choice_still_gives_the_last_answer():
    main = refusing("tool_choice", Failure(400, "unknown field"))
    assert play(lambda ask: ask(final=True), main).text == "fine"


ROUTED = {"error": {"message": "prompt is too long: 9000 tokens > 8192 maximum"}}


@pytest.mark.parametrize(
    ("status", "error", "tokens"),
    [
        (400, "Input length 131393 exceeds the maximum allowed input length of 131040", 131040),
        (400, "input length and `max_tokens` exceed context limit: 197000 + 8192 > 200000", 200000),
        (500, "no user query found in messages", 0),
        (400, {"message": "the request exceeds the available context size", "n_ctx": 2048}, 2048),
        (400, "This model's maximum prompt length is 131072 but the request has 140000", 131072),
        (400, "The input (9000 tokens) is longer than the model's context length (8192)", 8192),
        (
            400,
            {"message": "Provider returned error", "metadata": {"raw": json.dumps(ROUTED)}},
            8192,
        ),
    ],
)
def test_an_overflow_is_recognised_with_the_size_that_it_states(status, error, tokens):
    found = classified(status, {"error": error})
    assert (found.kind, found.context_tokens) == ("too_long", tokens)


@pytest.mark.parametrize(
    ("headers", "message", "wait_s"),
    [
        ({"retry_after": "11.5"}, "", 11.5),
        ({"retry_after": "30s"}, "", 30),
        ({"retry_after": "30, 30"}, "", 30),
        ({"retry_after_ms": "11500"}, "", 11.5),
        ({}, "Rate limit reached. Please try again in 18.2s.", 18.2),
        ({"retry_after": "nan"}, "", 5),
        ({"retry_after": "-3"}, "", 5),
    ],
)
def test_the_wait_is_read_in_its_usual_spellings(headers, message, wait_s):
    assert classified(429, {"error": message}, **headers).retry_after_s == wait_s


def test_a_programs_refusal_for_two_conversations_is_an_outage_until_one_succeeds():
    def kinds(*turns):
        refusals = RepeatedRefusals()
        return [type(refusals.judged(outcome, conversation)) for conversation, outcome in turns]

    one, two = (Nak(f"claude: API Error: 400 The account rests (req_{n}x)") for n in (1, 2))
    assert kinds(("a", one), ("a", two), ("b", two), ("a", one)) == [Nak, Nak, *[Unavailable] * 2]
    assert kinds(("a", one), ("c", Ack()), ("b", one)) == [Nak, Ack, Nak]
    for own in (Nak("claude: API Error: 400 messages.3: no"), Nak("exited with code 1")):
        assert kinds(("a", own), ("b", own)) == [Nak, Nak]


def on_a_node(monkeypatch, vendor, test):
    monkeypatch.setattr("crewlet.agents.models.connections._new_pool", lambda *_: vendor.transport)
    text = f"models: {{main: {{{MAIN}}}}}\nhandler: {{agent: {{models: [main]}}}}\n"

    async def main():
        async with running(company_of(text + "retry: {attempts: 1}")) as rig:
            await test(rig)

    run_virtual(main)


@pytest.mark.certifies(341)
def test_an_unknown_refusal_of_the_account_holds_the_seat_and_loses_no_mail(monkeypatch):
    vendor = Vendor(httpx2.Response(400, text="Das Konto ruht"))

    async def test(rig):
        await rig.node.send("dev", "first")
        await asyncio.sleep(900)
        assert list(await rig.node.holds_of("dev")) == ["setup"]
        vendor.script = ["back"]
        await asyncio.sleep(120)
        assert (await rig.events("agent_turn_completed"))[-1]["answer"] == "back"

    on_a_node(monkeypatch, vendor, test)
