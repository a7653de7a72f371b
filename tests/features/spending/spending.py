"""Budgets of several nodes on one store, without the rest of a node."""

import asyncio
import random
from collections import Counter
from contextlib import suppress
from datetime import timedelta
from types import SimpleNamespace

from crewlet.company import parse_company
from crewlet.coordination import Conflict
from crewlet.errors import StoreUnavailable
from crewlet.features.spending.budgets import BudgetExhausted, Budgets
from crewlet.turn import Conversation, SeatView, Turn

COMPANY = parse_company("""
name: Acme
budget: {month: 3000 tokens}
units:
  - name: Web
    budget: {month: 0.012 USD}
    roles: [{name: A, budget: {month: 300 tokens}}, {name: B}, {name: C}]
roles: [{name: D}, {name: E}, {name: F}]
""")
LIMITS = {"abcdef": 3000, "abc": 1200, "a": 300}
"""The limits in tokens by the seats that they cover, at PRICE."""

PRICE = 0.00001
MOST = 100


def budgets_on(store, clock) -> Budgets:
    return Budgets(lambda: COMPANY, store, SimpleNamespace(record_soon=lambda _: None), clock)


def turn_of(handle: str, clock) -> Turn:
    return Turn(
        turn_id="t",
        seat=SeatView(handle=handle, name=handle),
        company="Acme",
        conversation=Conversation(),
        events=(),
        deadline=clock.now() + timedelta(seconds=60),
    )


class FaultyStore:
    """Delays calls. A share `rate` of them fails: lost, applied at once, or applied later."""

    def __init__(self, store, rng: random.Random, rate: float) -> None:
        self.store, self.rng, self.rate = store, rng, rate
        self.late = []

    def __getattr__(self, name):
        return lambda *args: self._call(getattr(self.store, name), args)

    async def _call(self, method, args):
        await asyncio.sleep(self.rng.random() / 50)
        if self.rng.random() >= self.rate:
            result = await method(*args)
            await asyncio.sleep(self.rng.random() / 50)
            return result
        delay_s = self.rng.choice([None, 0, 1])
        if delay_s is not None:
            self.late.append(asyncio.create_task(self._apply(method, args, delay_s)))
        await asyncio.sleep(0.01)
        raise StoreUnavailable("no answer")

    async def _apply(self, method, args, delay_s) -> None:
        await asyncio.sleep(delay_s)
        with suppress(Conflict):
            await method(*args)


async def spend_all(nodes, clock, rng, *, call_s: float, deaths: float = 0.0) -> Counter:
    """Let each node spend for all seats until their windows are full. Return the real spending."""
    spent = Counter()

    async def spend(budgets: Budgets, handle: str) -> None:
        while True:
            try:
                made = await budgets.reserve(turn_of(handle, clock), tokens=MOST, usd=MOST * PRICE)
            except BudgetExhausted as refusal:
                if refusal.until is not None:
                    return
                continue
            cost = rng.randint(MOST // 2, MOST)
            spent[handle] += cost
            await asyncio.sleep(rng.random() * call_s)
            if rng.random() >= deaths:
                await budgets.settle(made, tokens=cost, usd=cost * PRICE)

    await asyncio.gather(*(spend(node, handle) for node in nodes for handle in "abcdef"))
    for seats, limit in LIMITS.items():
        assert sum(spent[handle] for handle in seats) <= limit, f"the budget of {seats} was passed"
    return spent
