"""A model request reserves the most that it can cost, and is booked once at what it did cost."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from crewlet.agents.models import payment
from crewlet.agents.models.ending import RequestEnd
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.models.payment import MAX_COUNT, Payment, Request
from crewlet.agents.models.prices import PriceList
from crewlet.agents.models.reply import Usage
from crewlet.agents.ports import Amount, Reservation, amount_of
from crewlet.company.sections.models import Price
from tests.features.spending.spending import turn_of
from tests.guards.virtual import virtual
from tests.inbound.inbound_bench import LoopClock

PRICES = PriceList(Price(input=1.0, output=10.0, cached=0.5))
REQUEST = Request(model="m", prices=PRICES, approx_tokens=30, most_tokens=100, output_limit=9000)
USED = Usage(20, 5)


class Till:
    """Stands for the budgets. It grants `room`, or else all that is asked."""

    def __init__(self):
        self.room = None
        self.in_money = True
        self.booked = []
        self.rounds = []
        self.counted = {}

    def counts_money(self, turn):
        return self.in_money

    async def reserve(self, turn, *, tokens, usd, model, quote):
        await asyncio.sleep(5)
        self.payer, self.asked, self.quote = turn, amount_of(tokens, usd), quote
        return Reservation("1", self.room or self.asked)

    async def reserve_for_company(self, *, within_s, **call):
        return await self.reserve("company", **call)

    async def settle(self, reservation, *, tokens, usd, made):
        self.booked.append(amount_of(tokens, usd))

    def payment(self, seat="a", **changes):
        turn = turn_of(seat, LoopClock()) if seat else None
        request = replace(REQUEST, **changes)
        return Payment(request, turn, LoopClock().now, self.rounds.append, None if turn else self)

    async def reserved(self, seat="a", **changes):
        await (made := self.payment(seat, **changes)).reserve()
        return made


@pytest.fixture
def till(monkeypatch):
    async def prices_of(model, *rest):
        if model == "unreadable":
            raise OSError
        return PriceList(Price(input=100.0, output=100.0)) if model == "dear" else None

    till = Till()
    agents = SimpleNamespace(counted=till.counted, company=lambda: SimpleNamespace(models={}))
    monkeypatch.setattr(payment, "budgets_for", lambda turn: till)
    monkeypatch.setattr(payment, "agents_of", lambda turn: turn.seat and agents)
    monkeypatch.setattr(payment, "price_list_instead", prices_of)
    return till


@pytest.mark.parametrize("seat", ["a", ""])
@pytest.mark.parametrize(
    ("changes", "most", "least"),
    [
        ({}, (9100, 90_100), None),
        ({"may_lower": True, "thinking_tokens": 4}, (9100, 90_100), (4200, 41_100)),
        ({"may_lower": True, "output_limit": 10}, (110, 200), None),
        ({"most_tokens": 10**13, "output_limit": 10**13}, (2 * 10**13, 11 * MAX_COUNT), None),
        ({"prices": PriceList()}, (9100, 451_250), None),
        ({"prices": PriceList(), "output_limit": 0}, (100, 20), None),
    ],
)
@virtual
async def test_the_highest_cost_is_reserved_before_a_request(till, seat, changes, most, least):
    await till.reserved(seat, **changes)
    assert (till.asked, till.quote.least) == (Amount(*most), Amount(*(least or most)))
    assert (till.payer == "company") == (not seat)


@pytest.mark.parametrize(
    ("room", "limit"), [((9100, 90_100), 9000), ((5100, 90_100), 5000), ((9100, 50_109), 5000)]
)
@virtual
async def test_an_answer_cannot_be_longer_than_the_budget_has_granted(till, room, limit):
    till.room = Amount(*room)
    assert (await till.reserved(may_lower=True)).output_limit == limit


@pytest.mark.parametrize(
    ("changes", "ending", "cost"),
    [
        ({}, RequestEnd(usage=USED), (25, 70)),
        ({}, RequestEnd(usage=USED, cost_usd=0.001), (25, 1000)),
        ({}, RequestEnd(usage=USED, cost_usd=0.0), (25, 70)),
        ({}, RequestEnd(usage=Usage(20, 5, cached_tokens=99)), (25, 60)),
        ({}, RequestEnd(usage=USED, model="dear"), (25, 2500)),
        ({}, RequestEnd(usage=USED, model="unknown", side_work=(("dear", USED),)), (50, 2570)),
        ({}, RequestEnd(usage=Usage(10**30)), (MAX_COUNT, MAX_COUNT)),
        ({}, RequestEnd(error_kind="refused"), (0, 0)),
        ({}, RequestEnd(is_cut=True), (30, 30)),
        ({"approx_tokens": 500}, RequestEnd(is_cut=True, output_bytes=10**6), (9100, 90_100)),
        ({"output_limit": 1}, RequestEnd(usage=USED), (25, 70)),
        ({"output_limit": 0}, RequestEnd(usage=USED, is_cut=True), (25, 70)),
    ],
)
@virtual
async def test_a_request_is_booked_once_at_its_cost(till, changes, ending, cost):
    made = await till.reserved(**changes)
    await asyncio.sleep(2)
    await made.end(ending)
    await made.end(RequestEnd(is_cut=True))
    (one,) = till.rounds
    assert till.booked == [Amount(*cost)] == [amount_of(one.tokens, one.cost_usd)]
    assert (one.model, one.ms) == ("dear" if ending.model == "dear" else "m", 2000)
    assert one.cached_tokens == (20 if ending.usage.cached_tokens else 0)


@virtual
async def test_a_failed_look_at_a_price_loses_no_cost(till):
    with pytest.raises(OSError):
        await (await till.reserved()).end(RequestEnd(usage=USED, model="unreadable"))
    assert till.booked == [Amount(25, 70)]


@virtual
async def test_a_request_that_got_no_room_is_not_booked(till):
    made = till.payment()
    assert made.input_usd == 0.00003
    await made.end(RequestEnd(error_kind="budget"))
    assert till.booked == []


@pytest.mark.parametrize("reported", [None, 0.0])
@virtual
async def test_a_budget_in_tokens_invents_no_price(till, reported):
    till.in_money = False
    made = await till.reserved(prices=PriceList())
    await made.end(RequestEnd(usage=USED, cost_usd=reported))
    assert (made.input_usd, till.rounds[0].cost_usd, till.booked) == (0, reported, [Amount(25)])


@pytest.mark.parametrize(("ttl", "rate"), [("5m", 1), ("1h", 2)])
@pytest.mark.parametrize("size", [10, 50_000])
@virtual
async def test_a_long_message_and_a_dear_cache_are_reserved_in_full(till, ttl, rate, size):
    parts = RequestSizes({"system": {"ttl": ttl}, "messages": ["x" * size]})
    await till.reserved(parts=parts, output_limit=1)
    most = parts.most_tokens(None)
    assert till.asked == Amount(most + 1, most * rate + 10)
    assert till.quote.ordinary.tokens == 1 + (most if size == 10 else 16_013)
    assert till.quote.unfinished.sent.input_tokens == 30


@virtual
async def test_only_a_recent_count_of_the_same_seat_lowers_a_reservation(till, monkeypatch):
    monkeypatch.setattr(payment, "MAX_REMEMBERED", 2)
    parts = RequestSizes({"messages": ["x" * 50_000]})
    lowered = ""
    for seat in "ababcba--":
        made = await till.reserved(seat, parts=parts)
        lowered += seat if till.asked.tokens < 50_000 else "."
        await made.end(RequestEnd(is_cut=True) if seat == "-" else RequestEnd(usage=USED))
    assert lowered == "..ab.b..."
