"""A reservation is near what a request can cost, and a bill has all that the vendor states."""

import asyncio
import base64

import pytest

from crewlet.agents.models.ending import ReceivedAnswer
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.models.prices import price_list_by_name
from crewlet.events.phases import Round
from tests.features.spending.test_endings import (
    COMPANY,
    HANG,
    books,
    completed,
    gateway,
    model_loop,
    serve,
)
from tests.node.operated import on_nodes

pytestmark = pytest.mark.certifies(901)


def play(work, *texts, company=COMPANY):
    """Return the rounds, the turns' ends and the seat's state after these messages."""
    found = []

    async def handler(turn):
        async with turn.phase("execute") as phase:
            await work(turn, phase)

    async def test(n1):
        for text in texts or ["work"]:
            await n1.node.send("dev", text)
            await asyncio.sleep(10)
        found.append(await books(n1))
        ended = await n1.recorded("agent_turn_completed")
        found.append([one.value("outcome", str, "") for one in ended])
        found.append((await n1.ask("why", handle="dev"))[0]["code"])

    on_nodes(test, turn=handler, company=company)
    return found


@pytest.mark.parametrize("caller", [model_loop, gateway])
@pytest.mark.parametrize(("limit", "usd"), [("5 USD", 5), ("300k tokens", 5.3)])
def test_nine_tenths_of_a_budget_can_be_used_and_never_more(monkeypatch, caller, limit, usd):
    def greedy(body):
        return [completed(input_tokens=1500, output_tokens=min(8192, body["max_output_tokens"]))]

    async def work(turn, phase):
        while True:
            await caller(turn, phase)

    seen = serve(monkeypatch, greedy)
    rounds, _, state = play(work, company=COMPANY.replace("5 USD", f"{usd} USD, week: {limit}"))
    assert 0.9 * usd < sum(one["cost_usd"] for one in rounds) <= usd and state == "budget"
    assert sum(one["input_tokens"] + one["output_tokens"] for one in rounds) <= 300_000
    assert min(one["max_output_tokens"] for one in seen) >= 4096


@pytest.mark.parametrize(("thinking", "limits"), [(20_000, [28_000]), (25_000, [])])
def test_a_lowered_limit_leaves_room_for_the_thinking_budget(monkeypatch, thinking, limits):
    seen = serve(monkeypatch, lambda _: [completed(input_tokens=1)])
    small = COMPANY.replace("5 USD", "0.6 USD")
    play(lambda *of: gateway(*of, thinking={"budget_tokens": thinking}), company=small)
    assert [round(one["max_output_tokens"], -3) for one in seen] == limits


def test_a_request_waits_for_the_reservations_that_leave_it_no_room(monkeypatch):
    script = iter([[HANG], [completed(input_tokens=1)]])
    seen = serve(monkeypatch, lambda _: next(script))

    async def work(*of):
        first = asyncio.create_task(gateway(*of))
        await asyncio.sleep(1)
        asyncio.get_running_loop().call_later(2, first.cancel)
        await gateway(*of)
        assert first.done()

    assert play(work, company=COMPANY.replace("5 USD", "0.6 USD"))[1] == ["ack"]
    assert seen[1]["max_output_tokens"] > 27_000


def test_an_answer_that_the_budget_has_cut_waits_for_room(monkeypatch):
    def answer(body):
        event = completed(input_tokens=1500, output_tokens=body["max_output_tokens"])
        if body["max_output_tokens"] < 8192:
            cut = {"status": "incomplete", "incomplete_details": {"reason": "max_output_tokens"}}
            event["response"] |= cut
        return [event]

    serve(monkeypatch, answer)
    rounds, ends, _ = play(model_loop, "a", "b", company=COMPANY.replace("5 USD", "0.3 USD"))
    assert (len(rounds), ends) == (2, ["ack", "over_budget"])


@pytest.mark.parametrize("caller", [model_loop, gateway])
def test_a_message_that_is_too_expensive_fails_alone(monkeypatch, caller):
    serve(monkeypatch, lambda _: [completed(input_tokens=1)])
    _, ends, _ = play(
        lambda turn, phase: caller(turn, phase, "x" * int(turn.text)),
        "150000",
        "9",
        company=COMPANY.replace("5 USD", "0.6 USD"),
    )
    assert ends == ["nak", "ack"]


def test_instructions_that_are_too_expensive_hold_the_seat(monkeypatch):
    assert not serve(monkeypatch, lambda _: 500)
    assert play(lambda *of: gateway(*of, instructions="x" * 2_000_000))[2] == "setup"


DATA = "A" * 640_000
PICTURE = {"type": "image", "source": {"media_type": "image/png", "data": DATA}}
PDF = base64.b64encode(b"<</Type /Pages>> <</Type /Page>>" + bytes(480_000)).decode()


@pytest.mark.parametrize(
    ("message", "tokens"),
    [
        ({"content": [{"type": "tool_result", "content": [PICTURE]}]}, 13_000),
        ({"output": [{"image_url": f"data:image/png;base64,{DATA}"}]}, 13_000),
        ({"parts": [{"inlineData": {"mimeType": "image/jpeg", "data": DATA}}]}, 13_000),
        ({"content": [{"source": {"media_type": "application/pdf", "data": PDF}}]}, 13_000),
        ({"content": [{"source": {"media_type": "text/plain", "data": DATA}}]}, 641_000),
        ({"content": [{"type": "tool_use", "input": PICTURE}]}, 641_000),
    ],
)
def test_a_picture_is_not_bounded_by_its_bytes(message, tokens):
    assert round(RequestSizes({"messages": [message]}).most_tokens(None), -3) == tokens


@pytest.mark.parametrize(
    ("model", "usd"),
    [
        ("claude-opus-9-1", 0.0055),
        ("us.anthropic.claude-sonnet-9-20290101-v1:0", 0.0022),
        ("gpt-9.1-sol", 0.0022),
        ("of-no-family", 0.011),
    ],
)
def test_a_model_without_a_price_gets_a_careful_one(monkeypatch, model, usd):
    serve(monkeypatch, lambda _: [completed(input_tokens=1000, output_tokens=20)])
    (made,), ends, _ = play(lambda *of: gateway(*of, model=model))
    assert (made["cost_usd"], ends) == (pytest.approx(usd), ["ack"])


@pytest.mark.parametrize(
    ("more", "usd"),
    [
        ({}, 0.0625),
        ({"cache_creation": {"ephemeral_1h_input_tokens": 25_000}}, 0.10),
        ({"cache_creation": {"ephemeral_1h_input_tokens": 5000}}, 0.07),
        ({"server_tool_use": {"web_search_requests": 3}}, 0.0925),
    ],
)
def test_long_cache_writes_and_searches_have_their_own_prices(more, usd):
    arrival = ReceivedAnswer()
    arrival.add({"usage": {"cache_creation_input_tokens": 25_000} | more})
    prices = asyncio.run(price_list_by_name("claude-sonnet-5-5"))
    made = Round(input_tokens=25_000, cache_write_tokens=25_000)
    assert prices.cost_usd(made, arrival.usage) == pytest.approx(usd)
    assert prices.most_usd(25_000, 0, for_an_hour=True) == pytest.approx(0.10)


def test_the_cost_that_a_router_states_wins_in_the_gateway(monkeypatch):
    serve(monkeypatch, lambda _: [completed(input_tokens=1000, cost=0.25)])
    assert play(gateway)[0][0]["cost_usd"] == 0.25


def test_rounds_that_an_event_cannot_list_still_count(monkeypatch):
    monkeypatch.setattr("crewlet.turns.contract.phases.MAX_LISTED", 3)

    async def work(turn, phase):
        for _ in range(9):
            phase.add_round("m", input_tokens=1000)

    assert [one["input_tokens"] for one in play(work)[0]] == [1000, 1000, 7000]
