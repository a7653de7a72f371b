"""Announces the state of the budgets on a tick, and at once when one turns work away."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from actors.tasks import cancel_and_wait
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import BudgetMeter, BudgetMeters
from crewlet.features.spending.budgets.account import Usage
from crewlet.features.spending.budgets.refusals import number
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.framework.feature import Host

TICK_S: Final = 30.0
PAUSE_S: Final = 1.0
"""The least time between two reports, however many seats are turned away."""

MOST: Final = 200
"""The budgets in a report, in the order of the file. Each costs a read."""


class Meters:
    def __init__(self, host: Host, budgets: Budgets) -> None:
        self._host = host
        self._budgets = budgets
        self._refused = asyncio.Event()

    def on_event(self, topic: str, event: Event) -> None:
        if event.type == types.BUDGET_EXHAUSTED:
            self._refused.set()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        task = asyncio.create_task(self._run(), name="budget meters")
        try:
            yield
        finally:
            await cancel_and_wait(task)

    async def _run(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(TICK_S - PAUSE_S):
                    await self._refused.wait()
            self._refused.clear()
            with suppress(StoreUnavailable, TimeoutError):  # the next report replaces this one
                await self._report()
            await asyncio.sleep(PAUSE_S)

    async def _report(self) -> None:
        if usages := await self._budgets.usages(self._host.company().budgets[:MOST]):
            full = sum(not usage.unspent for usage in usages)
            summary = f"{full} of {len(usages)} limits are used up"
            body = BudgetMeters(meters=tuple(map(_meter, usages)), summary=summary)
            now = self._host.clock.now()
            self._host.queue.announce(Event.new(body.TYPE, at=now, trace=Trace.root(), body=body))


def _meter(usage: Usage) -> BudgetMeter:
    measure = usage.limit.measure
    return BudgetMeter(
        scope=usage.scope,
        window=usage.window.label,
        unit=measure,
        limit=number(usage.limit.ceiling, measure),
        spent=number(usage.spent, measure),
        reserved=number(usage.reserved, measure),
        resets_at=usage.window.ends,
    )
