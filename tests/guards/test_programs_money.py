"""An agent program stops at its allowance and at a budget, and all that it spends is counted."""

import asyncio
from types import SimpleNamespace

import pytest

from crewlet.agents.gateway import meter
from crewlet.agents.gateway.meter import Allowance, Meter, RunStopped
from crewlet.agents.models import payment
from crewlet.agents.models.ending import RequestEnd
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.models.prices import PriceList
from crewlet.agents.models.reply import Usage
from crewlet.errors import BudgetExhausted
from crewlet.events import Trace
from crewlet.events.phases import Round
from tests.guards.test_budgets import Books
from tests.guards.test_payment import PRICES
from tests.guards.virtual import now, virtual
from tests.inbound.inbound_bench import START

PARTS = RequestSizes({"messages": ["hi"], "tools": ["read"]})


@pytest.fixture
def start(monkeypatch):
    """Starts a run of a seat that has 0.012 USD and 3,000 tokens."""

    async def prices_of(model, models):
        return PRICES if model == "m" else PriceList()

    async def start(max_usd=1.0, has_budget=True):
        def append(made, charged):
            phase.rounds.append((made.cost_usd, charged))

        books = await Books.new()
        for module in (meter, payment):
            monkeypatch.setattr(module, "budgets_for", lambda _: books if has_budget else None)
        phase = SimpleNamespace(now=lambda: START, is_open=True, trace=Trace.root(), rounds=[])
        phase.append_round = append
        run = Meter(books.turn("b"), phase, Allowance(max_usd, float), lambda made: None)
        assert run.has_budget == has_budget
        return run, books

    monkeypatch.setattr(meter, "price_list_of", prices_of)
    monkeypatch.setattr(meter, "time", SimpleNamespace(monotonic=now))
    return start


@pytest.mark.parametrize(("cost", "saved_last"), [(1, 2), (4, 4), (5, 5)])
@virtual
async def test_requests_side_by_side_do_not_pass_an_allowance_together(cost, saved_last):
    allowance = Allowance(4, (saved := []).append)
    assert await allowance.take(4, 1)
    second = asyncio.create_task(allowance.take(4, 1))
    await asyncio.sleep(9)
    assert not second.done()
    allowance.charge(cost, taken=4)
    assert (await second, saved[0], saved[-1]) == (cost == 1, 1, saved_last)


@pytest.mark.parametrize(("max_usd", "why"), [(0.01, "stopped at 0.01 USD"), (1, "used up")])
@virtual
async def test_a_program_that_was_refused_gets_no_smaller_request(start, max_usd, why):
    run, books = await start(max_usd)
    await run.admit(9999)
    await (await run.begin("m", PARTS, 500)).end(RequestEnd(usage=Usage(7), cost_usd=0.01))
    for output_tokens in (500, 1):
        with pytest.raises(RunStopped, match=why):
            await run.begin("m", PARTS, output_tokens)
    assert (bool(run.refusal), run.allowance.most_usd) == (max_usd == 1, 0.01)
    assert (run.phase.rounds, run.inputs) == ([(0.01, True)], [7])
    assert await run.room_usd(1) == (await books.left("b")).usd == 0.002
    await books.charge(books.turn("b"), tokens=0, usd=0.002)
    with pytest.raises(BudgetExhausted):
        await run.admit(1)


@virtual
async def test_requests_that_cost_nothing_are_bounded_too(start, monkeypatch):
    monkeypatch.setattr(meter, "MAX_MODELS", 1)
    monkeypatch.setattr(meter, "MAX_REQUESTS", 2)
    run, _ = await start(has_budget=False)
    await run.admit(1)
    assert await run.room_usd(1) == 1
    for limit in ("1 models", "2 requests"):
        await (await run.begin("local", RequestSizes({}), 0)).end(RequestEnd(usage=Usage(1)))
        with pytest.raises(RunStopped, match=limit):
            await run.begin("other", PARTS, 1)
    assert run.inputs == []


@pytest.mark.parametrize(
    ("reported", "ran_s", "usd"),
    [
        (Round(input_tokens=1, cost_usd=0.005), 0, 0.005),
        (Round(model="m", output_tokens=100), 0, 0.001),
        (Round(model="unknown", output_tokens=100), 0, 0.005),
        (Round(cost_usd=0.005), 999, 0),
        (None, 2, 0.002),
        (None, 999, 0.012),
    ],
)
@virtual
async def test_a_program_without_a_gateway_pays_by_its_report_or_time(start, reported, ran_s, usd):
    await asyncio.sleep(5)
    run, books = await start()
    for _ in range(2):
        await run.hold_money("m")
    assert (await books.left("b")).usd == 0
    await asyncio.sleep(5 + ran_s - now())
    await run.close(reported)
    spent = run.allowance.spent_usd
    assert (spent, 0.012 - (await books.left("b")).usd) == pytest.approx((usd, usd), abs=2e-5)
    assert run.phase.rounds == [(spent, True)] * bool(usd)


@pytest.mark.parametrize(
    ("counted", "reported", "added"),
    [(1.0, 5.0, 0), (None, 5.0, 3), (None, 1.0, 0), (None, None, 0)],
)
@virtual
async def test_a_report_adds_only_what_the_gateway_could_not_price(start, counted, reported, added):
    run, _ = await start()
    run.carry_on([Round(input_tokens=1, cost_usd=counted), Round()], [Round(cost_usd=2.0)])
    await run.close(Round(input_tokens=9, cost_usd=reported))
    assert run.phase.rounds == [(2.0, True)] + [(added, False)] * bool(added)


@virtual
async def test_a_request_that_ends_frees_only_its_own_share():
    allowance = Allowance(9, float)
    assert await allowance.take(5) and await allowance.take(1)
    allowance.charge(0, taken=1)
    assert allowance.most_usd == 5


@virtual
async def test_a_request_without_an_output_limit_is_not_taken_for_a_small_one(start):
    run, _ = await start()
    with pytest.raises(RunStopped, match="may cost"):
        await run.begin("m", PARTS, 0)


@pytest.mark.parametrize("reported", [None, Round(model="local", input_tokens=5)])
@virtual
async def test_without_a_budget_no_price_is_invented(start, reported):
    run, _ = await start(has_budget=False)
    await run.hold_money()
    await run.close(reported)
    assert run.phase.rounds == [(None, False)] * bool(reported)


@virtual
async def test_a_cut_or_refused_request_is_not_taken_for_a_compaction(start):
    run, _ = await start()
    for ending in (RequestEnd(is_cut=True), RequestEnd(error_kind="refused")):
        await (await run.begin("m", PARTS, 1)).end(ending)
    assert (len(run.rounds), run.inputs) == (2, [])


@pytest.mark.parametrize(
    ("model", "url", "usd"),
    [
        ("house", "https://models.test", 0.01),
        ("grok-9", "http://127.0.0.1:4000", 0.01),
        ("house", "http://127.0.0.1:8080", 0),
    ],
)
@virtual
async def test_only_a_local_model_without_a_price_is_free_of_max_cost_usd(start, model, url, usd):
    run, *_ = await start(has_budget=False)
    await (await run.begin(model, PARTS, 1, url=url)).end(RequestEnd(usage=Usage(1000)))
    assert run.allowance.spent_usd == pytest.approx(usd)
