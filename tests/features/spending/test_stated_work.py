"""The bill follows the model and the steps that an answer states."""

import asyncio
from datetime import UTC, datetime

import pytest

from crewlet.agents.models.ending import ReceivedAnswer
from crewlet.agents.models.payment import Payment, Request
from crewlet.agents.models.prices import PriceList, price_list_by_name
from crewlet.company.sections.models import Price

pytestmark = pytest.mark.real

SONNET = "claude-sonnet-4-5"
OPUS = "claude-opus-4-5"
USAGE = {"input_tokens": 23_000, "output_tokens": 1000}
AS_SONNET = 0.084
AS_OPUS = 0.14


def charged(*events, asked=SONNET, price=None):
    rounds = []

    async def main():
        prices = PriceList(price) if price else await price_list_by_name(asked)
        request = Request(model=asked, prices=prices, approx_tokens=1, most_tokens=1)
        arrival = ReceivedAnswer()
        for event in events:
            arrival.add(event)
        now = datetime(2026, 1, 1, tzinfo=UTC)
        await Payment(request, None, lambda: now, rounds.append).end(arrival.whole("stop"))

    asyncio.run(main())
    return rounds[0]


def streamed(*steps):
    start = {"type": "message_start", "message": {"model": SONNET, "usage": USAGE}}
    return start, {"type": "message_delta", "usage": USAGE | {"iterations": list(steps)}}


def test_a_compaction_is_charged_at_the_rate_of_its_own_length():
    compaction = {"type": "compaction", "input_tokens": 180_000, "output_tokens": 2000}
    made = charged(*streamed(compaction, {"type": "message", **USAGE}))
    assert made.input_tokens == 203_000
    assert made.cost_usd == pytest.approx(AS_SONNET + 0.57)


@pytest.mark.parametrize(
    ("kind", "usd"), [("advisor_message", AS_SONNET + AS_OPUS), ("fallback_message", AS_OPUS)]
)
def test_a_step_of_another_model_has_its_price(kind, usd):
    made = charged(*streamed({"type": "message", **USAGE}, {"type": kind, "model": OPUS, **USAGE}))
    assert made.cost_usd == pytest.approx(usd)


@pytest.mark.parametrize(
    ("answering", "recorded", "usd"),
    [(OPUS, OPUS, AS_OPUS), (f"{SONNET}-20250929", SONNET, AS_SONNET), ("x", SONNET, AS_SONNET)],
)
def test_the_answering_models_price_counts_if_it_is_known(answering, recorded, usd):
    made = charged({"model": answering, "usage": USAGE})
    assert made.model == recorded
    assert made.cost_usd == pytest.approx(usd)


def test_gemini_names_the_answering_model_in_its_own_field():
    answer = {"modelVersion": "gemini-2.5-pro", "usageMetadata": {"promptTokenCount": 1000}}
    assert charged(answer, asked="gemini-2.5-flash").cost_usd == pytest.approx(0.00125)


@pytest.mark.parametrize(
    ("asked", "usd"),
    [("our-deployment", 0.024), (f"us.anthropic.{OPUS}-20251101-v1:0", 0.024), (SONNET, AS_OPUS)],
)
def test_the_companys_price_holds_unless_it_is_for_another_model(asked, usd):
    made = charged({"model": OPUS, "usage": USAGE}, asked=asked, price=Price(input=1, output=1))
    assert made.cost_usd == pytest.approx(usd)
