"""Several nodes reserve and settle on one store."""

import asyncio
import random

import pytest

from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.features.spending.budgets import BudgetExhausted, Remaining
from tests.features.spending.spending import (
    COMPANY,
    MOST,
    FaultyStore,
    budgets_on,
    spend_all,
    turn_of,
)

pytestmark = pytest.mark.slow


def on_a_store(test) -> None:
    async def main() -> None:
        client = MemoryBroker().client("n1")
        await client.start()
        await test(client.store, LoopClock(asyncio.get_running_loop()))
        await client.stop()

    run_virtual(main)


def spend_with_faults(seed: int) -> None:
    async def test(store, clock) -> None:
        rng, rate = random.Random(seed), (0.0, 0.05, 0.2)[seed % 3]
        nodes = [budgets_on(FaultyStore(store, rng, rate), clock) for _ in range(3)]
        spent = await spend_all(nodes, clock, rng, call_s=2.0, deaths=rate)
        await asyncio.sleep(600)
        (usage,) = await budgets_on(store, clock).usages(COMPANY.budgets[:1])
        assert usage.reserved == 0
        assert usage.spent - usage.lapsed <= spent.total() <= usage.spent
        assert spent.total() > (1500 if rate else 3000 - MOST), "the budget was left unused"

    on_a_store(test)


@pytest.mark.certifies(354)
def test_three_nodes_never_pass_a_budget_whatever_the_store_does() -> None:
    for seed in range(6):
        spend_with_faults(seed)


@pytest.mark.long
def test_three_nodes_never_pass_a_budget_in_many_runs() -> None:
    for seed in range(6, 60):
        spend_with_faults(seed)


@pytest.mark.certifies(354)
def test_a_reservation_that_is_never_settled_counts_as_spent_until_it_is_corrected() -> None:
    async def test(store, clock) -> None:
        dead, alive = budgets_on(store, clock), budgets_on(store, clock)
        made = await dead.reserve(turn_of("a", clock), tokens=250, usd=0)
        with pytest.raises(BudgetExhausted, match="other calls have reserved 250 tokens"):
            await alive.reserve(turn_of("a", clock), tokens=100, usd=0)
        await asyncio.sleep(121)
        with pytest.raises(BudgetExhausted, match="250 tokens of it by calls that never reported"):
            await alive.reserve(turn_of("a", clock), tokens=100, usd=0)
        for _ in range(2):
            await dead.settle(made, tokens=10, usd=0.002)
        assert await alive.remaining(turn_of("a", clock)) == Remaining(290, 0.01)

    on_a_store(test)


@pytest.mark.certifies(354)
def test_a_silent_store_admits_no_call_and_loses_no_correction() -> None:
    async def test(store, clock) -> None:
        faulty = FaultyStore(store, random.Random(1), 0.0)
        budgets = budgets_on(faulty, clock)
        made = await budgets.reserve(turn_of("d", clock), tokens=500, usd=None)
        faulty.rate = 1.0
        settling = asyncio.create_task(budgets.settle(made, tokens=7, usd=None))
        with pytest.raises(BudgetExhausted, match="could not be checked"):
            await budgets.reserve(turn_of("d", clock), tokens=1, usd=None)
        settling.cancel()
        faulty.rate = 0.0
        await asyncio.sleep(20)
        assert await budgets.remaining(turn_of("d", clock)) == Remaining(2993, None)

    on_a_store(test)


def test_a_program_is_granted_what_is_left() -> None:
    async def test(store, clock) -> None:
        budgets, turn = budgets_on(store, clock), turn_of("b", clock)
        made = await budgets.reserve(turn, tokens=0, usd=2.0, at_most=True)
        assert made.usd == 0.012
        await budgets.settle(made, tokens=0, usd=0.0115)
        with pytest.raises(BudgetExhausted, match="unit Web is used up"):
            await budgets.reserve(turn, tokens=0, usd=2.0, at_most=True)

    on_a_store(test)
