"""Each request of a framework is charged once, by the table in docs/reference/budgets.md."""

from types import SimpleNamespace

import pytest

from crewlet.adapters import meter
from crewlet.agents.models import payment
from crewlet.agents.models.model import OUTPUT_TOKENS
from crewlet.agents.models.reply import Usage
from crewlet.agents.ports import amount_of
from crewlet.errors import TurnStopped
from tests.features.spending.spending import turn_of
from tests.guards.test_payment import PRICES, Till
from tests.guards.virtual import virtual
from tests.inbound.inbound_bench import LoopClock


@pytest.fixture
def start(monkeypatch):
    """Begins the request "a" of 400 bytes. A million tokens cost 1 USD in, and 10 USD out."""

    async def prices_of(model, models):
        return models[model]

    async def start(limit=50):
        phase = SimpleNamespace(now=LoopClock().now, rounds=till.rounds)
        phase.append_round = append
        phase.add_round = lambda model, **tokens: till.rest.append((model, *tokens.values()))
        run = meter.Meter(turn_of("a", LoopClock()), phase)
        assert not run.has_failed and run.model == ""
        await run.begin("a", "m", 400, limit)
        return run, till

    def append(made, charged):
        assert charged  # or the phase would charge it again
        till.rounds.append(made)

    till = Till()
    till.rest = []
    agents = SimpleNamespace(company=lambda: SimpleNamespace(models={"m": PRICES}))
    monkeypatch.setattr(payment, "budgets_for", lambda turn: till)
    monkeypatch.setattr(meter, "agents_of", lambda turn: agents)
    monkeypatch.setattr(meter, "price_list_of", prices_of)
    return start


def charge(input_tokens, output_tokens):
    return amount_of(input_tokens + output_tokens, (input_tokens + 10 * output_tokens) / 1e6)


@pytest.mark.parametrize(("limit", "output"), [(50, 50), (None, OUTPUT_TOKENS)])
@virtual
async def test_a_request_reserves_the_most_that_it_can_cost(start, limit, output):
    run, till = await start(limit)
    assert till.asked == charge(400, output) and not till.booked and run.has_failed


@pytest.mark.parametrize(
    ("usage", "calls", "tokens", "stop_reason"),
    [(Usage(20, 5), True, (20, 5), "tool_use"), (Usage(), False, (100, 2), "end")],
)
@virtual
async def test_an_answer_is_charged_once(start, usage, calls, tokens, stop_reason):
    run, till = await start()
    for _ in range(2):
        await run.end("a", usage, calls=calls, written="éééé")
    await run.fail("a")
    await run.close()
    assert till.booked == [charge(*tokens)] and not run.has_failed
    assert till.rounds[0].stop_reason == stop_reason


@pytest.mark.parametrize(
    ("error", "written", "tokens"),
    [
        (ValueError(), "", (0, 0)),
        (TimeoutError(), "", (100, 0)),
        (ValueError(), "x", (100, 0)),
        (ValueError(), "éééé", (100, 2)),
    ],
)
@virtual
async def test_a_failed_request_is_charged_if_it_broke_off(start, error, written, tokens):
    run, till = await start()
    await run.fail("a", error, written)
    assert till.booked == [charge(*tokens)] and run.has_failed


@virtual
async def test_a_retry_frees_the_first_reservation(start):
    run, till = await start()
    await run.begin("a", "m", 400, 50)
    await run.end("a", Usage(20, 5), calls=False)
    assert till.booked == [charge(0, 0), charge(20, 5)] and not run.has_failed


@virtual
async def test_the_end_of_a_run_charges_open_requests_and_refuses_new_ones(start):
    run, till = await start()
    await run.begin("b", "m", 400, 50)
    await run.close()
    with pytest.raises(TurnStopped):
        await run.begin("c", "m", 400, 50)
    assert till.booked == [charge(100, 0), charge(100, 0), charge(0, 0)]


@pytest.mark.parametrize(
    ("totals", "rest"), [((20, 5), []), ((70, 0), [("m", 50, 0)]), ((0, 12), [("m", 0, 7)])]
)
@virtual
async def test_nested_agents_are_charged_what_the_totals_have_beyond(start, totals, rest):
    run, till = await start()
    await run.end("a", Usage(20, 5), calls=True)
    await run.begin("b", "m", 400, 50)
    await run.fail("b", TimeoutError())  # the framework's totals lack an estimate
    run.add_rest(run.model, *totals)
    assert till.rest == rest
