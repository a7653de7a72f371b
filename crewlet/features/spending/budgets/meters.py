"""Publishes how much of each budget is used: periodically, and when one refuses a call."""

import asyncio
from typing import Final

from crewlet.common.chores import Chore
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import BudgetMeter, BudgetMeters
from crewlet.features.spending.budgets.account import Usage
from crewlet.features.spending.budgets.refusals import number
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.framework.feature import Host

REPORT_EVERY_S: Final = 30.0
MIN_REPORT_GAP_S: Final = 1.0
"""The least time between two reports, however many seats are turned away."""

MAX_REPORTED_BUDGETS: Final = 200
"""The most budgets in one event, taken in the order of the file. Each costs a read."""


class Meters:
    def __init__(self, host: Host, budgets: Budgets) -> None:
        self._host = host
        self._budgets = budgets
        self.chore = Chore(
            "budget-meters",
            self._report_and_pause,
            REPORT_EVERY_S - MIN_REPORT_GAP_S,
            first_s=REPORT_EVERY_S - MIN_REPORT_GAP_S,
        )

    def on_event(self, topic: str, event: Event) -> None:
        if event.type == types.BUDGET_EXHAUSTED:
            self.chore.wake.set()

    async def _report_and_pause(self) -> None:
        await self._report()
        await asyncio.sleep(MIN_REPORT_GAP_S)

    async def _report(self) -> None:
        if usages := await self._budgets.usages(
            self._host.company().budgets[:MAX_REPORTED_BUDGETS]
        ):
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
