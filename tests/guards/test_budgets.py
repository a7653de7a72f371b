"""No call is made without room in each budget, and each cost is counted once."""

import asyncio
import math
import random
from collections import Counter
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from crewlet.agents.ports import Amount, Quote, Reservation, UnfinishedRequest
from crewlet.company import parse_company
from crewlet.company.sections.budget import Budget, Limit
from crewlet.errors import StoreUnavailable, TooExpensive
from crewlet.events import Trace, types
from crewlet.events.phases import Round
from crewlet.features.spending.budgets import BudgetExhausted, Budgets, Remaining
from crewlet.features.spending.budgets.account import (
    KEEP_ENDED_FOR,
    Account,
    AccountReservation,
    ItemBudget,
    Spender,
    Total,
)
from crewlet.features.spending.budgets.interrupted import Membership
from crewlet.features.spending.budgets.refusals import ItemFull
from crewlet.features.spending.budgets.windows import TOTAL, windows_at
from crewlet.features.work.item_budgets.feature import ItemBudgets
from tests.features.spending.spending import COMPANY, FaultyStore, turn_of
from tests.guards.virtual import now, virtual
from tests.inbound.inbound_bench import START, Bench

UNFINISHED = UnfinishedRequest(Round(input_tokens=1), 1, 0.0)
SECOND = timedelta(seconds=1)


class Books(Budgets):
    """The seat a has 300 tokens, the unit of a to c 0.012 USD, and the company 3,000 tokens."""

    @classmethod
    async def new(cls, company=COMPANY):
        bench = Bench()
        await bench.client.start()
        store = FaultyStore(bench.client.store, random.Random(1), 0.0)
        events = []
        queue = SimpleNamespace(record_soon=events.append)
        books = cls(lambda: company, store, queue, bench.clock, Membership("n1"))
        books.restarted = lambda: cls(lambda: company, store, queue, bench.clock, Membership("n1"))
        books.store, books.events = store, events
        return books

    def turn(self, seat):
        return turn_of(seat, self._clock)

    def ask(self, seat, tokens=0, usd=0.0, **more):
        if seat:
            return self.reserve(self.turn(seat), tokens=tokens, usd=usd, **more)
        return self.reserve_for_company(tokens=tokens, usd=usd, model="m", within_s=60, **more)

    def left(self, seat):
        return self.remaining(self.turn(seat))


async def refusal(call, match=None, kind=BudgetExhausted):
    with pytest.raises(kind, match=match) as raised:
        await call
    return raised.value


@pytest.mark.parametrize(
    ("spender", "seat", "half", "scope"),
    [
        ("a", "a", {"tokens": 150, "usd": 0}, "seat a"),
        ("b", "a", {"tokens": 0, "usd": 0.006}, "unit Web"),
        ("b", "d", {"tokens": 1500, "usd": 0}, "company"),
        ("b", "removed", {"tokens": 1500, "usd": 0}, "company"),
        ("b", "", {"tokens": 1500, "usd": 0}, "company"),
    ],
)
@virtual
async def test_each_budget_admits_its_last_unit_and_not_one_more(spender, seat, half, scope):
    books = await Books.new()
    await books.charge(books.turn(spender), **half)
    await books.admit(books.turn(seat))
    made = await books.ask(seat, **half)
    await refusal(books.ask(seat, **half), f"other calls have reserved .* of {scope}")
    for _ in range(2):
        await books.settle(made, **half)
    await refusal(books.ask(seat, 1, 0.000001), f"{scope} is used up")
    await refusal(books.admit(books.turn(seat)), f"{scope} is used up")
    assert books.events[-1].value("scope", str, "") == scope
    assert (await books.left("e")).tokens == 3000 - 2 * half["tokens"]


@virtual
async def test_calls_at_once_pass_no_budget_and_the_refused_keep_nothing():
    books = await Books.new()
    await books.charge(books.turn("d"), tokens=2900, usd=0)
    calls = (books.ask(seat, 100, 0.001) for seat in "abcabc")
    results = await asyncio.gather(*calls, return_exceptions=True)
    (made,) = (one for one in results if not isinstance(one, BudgetExhausted))
    await books.settle(made, tokens=1, usd=None)
    assert await books.left("b") == Remaining(99, 0.011)


@pytest.mark.parametrize("seat", ["a", ""])
@pytest.mark.parametrize("period", ["day", "week", "month"])
@pytest.mark.parametrize("tight", ["100 tokens", "0.01 USD"])
@virtual
async def test_one_tight_limit_among_several_stops_calls_at_once(seat, period, tight):
    limits = {"day": "9 USD", "week": "9000 tokens", "month": "99 USD"} | {period: tight}
    books = await Books.new(parse_company(f"{{name: A, budget: {limits}, roles: [{{name: A}}]}}"))
    calls = (books.ask(seat, 50, 0.005) for _ in range(5))
    results = await asyncio.gather(*calls, return_exceptions=True)
    assert Counter(map(type, results)) == {Reservation: 2, BudgetExhausted: 3}


@virtual
async def test_an_overdrawn_budget_has_nothing_left():
    books = await Books.new()
    await books.ask("a", 5)
    await books.charge(books.turn("a"), tokens=999, usd=1)
    assert await books.left("a") == Remaining(0, 0)
    usage = (await books.usages(COMPANY.budgets))[-1]
    assert (usage.unspent, usage.lapsed) == (0, 0)


@virtual
async def test_a_budget_that_cannot_be_read_admits_nothing_and_forgets_no_cost():
    books = await Books.new()
    made = await books.ask("d", 500)
    books.store.rate = 1.0
    for call in (
        books.ask("d", 1),
        books.ask("", 1),
        books.admit(books.turn("d")),
        books.left("d"),
    ):
        await refusal(call, "could not be checked")
    await books.settle(made, tokens=7, usd=0)
    await books.charge(books.turn("d"), tokens=3, usd=0)
    books.store.rate = 0.0
    await asyncio.sleep(20)
    assert await books.left("d") == Remaining(2990)


@virtual
async def test_a_stop_waits_for_the_cost_of_a_cancelled_call():
    books = await Books.new()
    settling = asyncio.create_task(books.settle(await books.ask("d", 500), tokens=7, usd=0))
    await asyncio.sleep(0)
    settling.cancel()
    await books.close()
    books.store.rate = 1.0
    other = Budgets(lambda: COMPANY, books.store.store, None, books._clock)
    assert await other.remaining(books.turn("d")) == Remaining(2993)


@virtual
async def test_a_company_without_a_budget_needs_no_store():
    books = await Books.new(replace(COMPANY, budgets=()))
    books.store.rate = 1.0
    for seat in ("a", ""):
        made = await books.ask(seat, 10**9, None)
        await books.settle(made, tokens=1, usd=1)
        assert made.tokens == 10**9
    await books.charge(books.turn("a"), tokens=1, usd=1)
    assert not books.applies(books.turn("a"))


@pytest.mark.parametrize("seat", ["a", ""])
@virtual
async def test_a_budget_in_money_admits_no_call_without_a_price(seat):
    in_money = Budget("company", (), (Limit("day", "USD", 100), Limit("month", "USD", 100)))
    books = await Books.new(replace(COMPANY, budgets=(in_money,)))
    assert books.counts_money(None) and not (await Books.new()).counts_money(None)
    await refusal(books.ask(seat, 1, None), "price .* is unknown")
    await books.settle(await books.ask(seat, 1, 0.0001), tokens=1, usd=None)
    await refusal(books.ask(seat, 1, 0.0001), "month budget")


@pytest.mark.parametrize(
    ("spent", "options", "granted"),
    [
        (270, {"at_most": True}, 30),
        (271, {"at_most": True}, BudgetExhausted),
        (200, {"quote": Quote(unfinished=UNFINISHED, least=Amount(100))}, 100),
        (201, {"quote": Quote(unfinished=UNFINISHED, least=Amount(100))}, BudgetExhausted),
        (0, {"quote": Quote(unfinished=UNFINISHED, ordinary=Amount(300))}, TooExpensive),
        (0, {}, BudgetExhausted),
    ],
)
@virtual
async def test_only_a_call_that_can_limit_itself_gets_the_rest(spent, options, granted):
    books = await Books.new()
    await books.charge(books.turn("a"), tokens=spent, usd=0)
    if isinstance(granted, int):
        assert (await books.ask("a", 999, 0.001, **options)).amount == Amount(granted, 1000)
    else:
        await refusal(books.ask("a", 999, **options), kind=granted)


@pytest.mark.parametrize(("timeout_s", "wait_s"), [(40, 10), (400, 30), (None, 30)])
@pytest.mark.parametrize("cost", [0, 300])
@virtual
async def test_a_seat_waits_briefly_for_other_calls_and_resumes_after_them(timeout_s, wait_s, cost):
    books = await Books.new()
    made = await books.ask("a", 300)
    turn = replace(books.turn("a"), deadline=timeout_s and START + timeout_s * SECOND)
    held = await refusal(books.reserve(turn, tokens=1, usd=0))
    assert wait_s - 3 < now() < wait_s + 1
    assert not await held.is_over()
    await books.settle(made, tokens=cost, usd=0)
    assert await held.is_over()


@pytest.mark.parametrize("seat", ["d", ""])
@virtual
async def test_a_call_that_never_reports_is_spent_a_minute_after_its_deadline(seat):
    books = await Books.new()
    made = await books.ask(seat, 3000)
    await asyncio.sleep(119)
    await refusal(books.ask("", 1), "other calls")
    await asyncio.sleep(2)
    held = await refusal(books.ask("d", 1), "never reported")
    assert not await held.is_over()
    await books.settle(made, tokens=1, usd=0)
    assert await held.is_over()


@virtual
async def test_an_items_budget_counts_its_past_and_holds_while_the_item_is_unreadable():
    def item(ceiling):
        return (
            ItemBudget("item", ("E-1",), (Limit("total", "USD", ceiling),), "1", Amount(0, 60)),
        )

    async def read():
        if not readings:
            raise StoreUnavailable("no answer")
        return readings.pop()

    readings = [item(100)]
    books = await Books.new()
    with books.covering(books.turn("d"), item(999), read):
        assert books.counts_money(books.turn("d"))
        await books.settle(await books.ask("d", usd=0.00004), tokens=0, usd=None)
        await refusal(books.ask("d", usd=0.000001), kind=ItemFull)
    assert await books.left("d") == Remaining(3000)


def reservation_of(amount, **more):
    return AccountReservation(
        amount, (*windows_at(START, "UTC").values(), TOTAL), START, "a", **more
    )


@pytest.mark.parametrize(
    ("later", "unfinished", "day", "month", "reservations"),
    [
        (-SECOND, None, (0, 7), (0, 7), 1),
        (0 * SECOND, None, (7, 0), (7, 0), 1),
        (KEEP_ENDED_FOR - SECOND, None, (0, 0), (7, 0), 1),
        (KEEP_ENDED_FOR, None, (0, 0), (7, 0), 0),
        (KEEP_ENDED_FOR, UNFINISHED, (0, 0), (0, 7), 1),
        (40 * KEEP_ENDED_FOR, None, (0, 0), (0, 0), 0),
    ],
)
def test_a_reservation_counts_in_its_own_windows_also_after_a_clean_up(
    later, unfinished, day, month, reservations
):
    account = Account(reservations={"1": reservation_of(Amount(7), unfinished=unfinished)})
    account.prune(at := START + later)
    budget = Budget("company", (), (Limit("day", "tokens", 9), Limit("month", "tokens", 9)))
    usages = account.usages(budget, windows_at(at, "UTC"), at)
    assert [(one.spent, one.reserved) for one in usages] == [day, month]
    assert len(account.reservations) == reservations


def test_an_ended_window_stays_a_day_for_slow_clocks_and_no_longer():
    account = Account(totals={"old": Total(START), "late": Total(START + SECOND)})
    account.prune(START + KEEP_ENDED_FOR)
    assert list(account.totals) == ["late"]


@pytest.mark.parametrize(("usd", "micro_usd"), [(0.000002, 2), (None, 0)])
def test_a_dead_nodes_call_is_booked_as_its_estimate(usd, micro_usd):
    account = Account(reservations={"1": reservation_of(Amount(90, 90), unfinished=UNFINISHED)})
    account.lapse("1", Round(input_tokens=5, cost_usd=usd))
    account.prune(START + KEEP_ENDED_FOR)
    assert (account.totals["total"].lapsed, account.reservations) == (Amount(5, micro_usd), {})
    assert not account.settle("1", Amount(1))


@pytest.mark.parametrize(("recorded", "added"), [(100, 30), (70, 0), (5, 0)])
def test_the_past_of_an_item_is_not_counted_twice(recorded, added):
    total = Total(TOTAL.ends, Amount(0, 10), Amount(0, 20))
    account = Account({"total": total}, {"1": reservation_of(Amount(0, 40))})
    assert account.count_at_least(Amount(0, recorded)) == bool(added)
    assert total.settled == Amount(0, 10 + added)


def test_only_one_account_keeps_the_rounds_that_a_crash_would_lose():
    spender = Spender("n1", "p", "a", "t", START)
    reservations = {
        "outer": reservation_of(Amount(), spender=spender, publishes=True),
        "inner": reservation_of(Amount(), spender=spender),
        "older": reservation_of(Amount(), publishes=True),
    }
    account = Account(reservations=reservations)
    for id in ("outer", "inner", "older", "settled", "outer"):
        account.keep_round(id, "phase", Round(input_tokens=5))
    assert [one.tokens for one in account.unpublished["phase"].rounds] == [10]


def test_a_reservation_of_yesterday_hides_none_of_today():
    today = windows_at(START + KEEP_ENDED_FOR, "UTC")
    old = reservation_of(Amount(1))
    account = Account(reservations={"old": old, "new": replace(old, windows=(today["day"],))})
    (usage,) = account.usages(Budget("company", (), (Limit("day", "tokens", 9),)), today, START)
    assert usage.spent == 1


@pytest.mark.parametrize(
    ("steps", "spent", "published"),
    [
        ("", 2, 1),
        ("settle", 7, 1),
        ("settle other", 7, 1),
        ("settle end", 7, 0),
        ("end settle", 7, 0),
        ("refused", 0, 0),
    ],
)
@virtual
async def test_a_cost_is_booked_and_published_once_wherever_its_node_dies(steps, spent, published):
    books = await Books.new()
    phase = SimpleNamespace(is_open=True, trace=Trace.root())
    made = await books.ask("a", 100, quote=Quote(unfinished=UNFINISHED, phase=phase))
    for step in steps.split():
        if step in ("settle", "refused"):
            await books.settle(made, tokens=spent, usd=0, made=Round(input_tokens=spent))
        else:
            kind = types.AGENT_PHASE_COMPLETED if step == "end" else types.TASK_ASSIGNED
            books.on_event("", SimpleNamespace(type=kind, trace=phase.trace))
        await asyncio.sleep(1)
    for _ in range(2):
        assert (await books.restarted().left("a")).tokens == 300 - spent
    assert len(books.events) == published


@pytest.mark.parametrize(("cost", "excess"), [(10, []), (11, ["1 tokens"])])
@virtual
async def test_a_call_that_costs_more_than_it_reserved_is_logged(cost, excess):
    books = await Books.new()
    with capture_logs() as logged:
        await books.settle(await books.ask("d", 10), tokens=cost, usd=0)
    assert [one["by"] for one in logged] == excess


@pytest.mark.parametrize(("handler", "is_named"), [("program: claude", 0), ("command: [job]", 1)])
@virtual
async def test_the_remedy_for_a_small_budget_names_no_key_that_a_program_lacks(handler, is_named):
    text = f"{{name: A, budget: {{day: 9 tokens}}, roles: [{{name: A, handler: {{{handler}}}}}]}}"
    held = await refusal((await Books.new(parse_company(text))).ask("a", 10))
    assert ("max_completion_tokens" in held.fix) == is_named


@pytest.mark.parametrize("deadline", [None, START - KEEP_ENDED_FOR])
@virtual
async def test_no_reservation_has_lapsed_when_it_is_made(deadline):
    books = await Books.new()
    await books.reserve(replace(books.turn("d"), deadline=deadline), tokens=3000, usd=0)
    await refusal(books.ask("", 1), "other calls")


@virtual
async def test_a_cost_that_waits_for_the_store_floods_neither_it_nor_the_log():
    books = await Books.new()
    books.store.rate = 1.0
    with capture_logs() as logged:
        await books.charge(books.turn("d"), tokens=3, usd=0)
    assert len(logged) == 1 and len(books.store.late) < 10


@virtual
async def test_a_program_does_not_start_with_less_than_a_tenth_of_its_money():
    books = await Books.new()
    await books.charge(books.turn("a"), tokens=0, usd=0.011)
    await refusal(books.ask("a", 1, 5.0, at_most=True), "used up")


@pytest.mark.parametrize(("key", "ceiling"), [("ENG-1", 9), ("ENG-2", 5), ("ENG-3", math.inf)])
@virtual
async def test_an_increase_is_compared_with_the_items_own_budget_and_not_its_goals(key, ceiling):
    budgets = [
        Mock(path=(one,), limits=[Mock(ceiling=most)]) for one, most in [("ENG-1", 9), ("ENG-2", 5)]
    ]
    feature = Mock(_item_budgets=AsyncMock(return_value=budgets))
    assert await ItemBudgets._ceiling(feature, key) == ceiling
