"""What budgets add to a node: the refusal of a turn whose budget is spent, and `budget ls`."""

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.admin import Caller
from crewlet.features.spending.budgets.account import Usage
from crewlet.features.spending.budgets.interrupted import Membership
from crewlet.features.spending.budgets.meters import Meters
from crewlet.features.spending.budgets.refusals import number
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.framework.feature import Host, Parts
from crewlet.framework.operation import OfAnySeat, Rows, Verbs, agent_of
from crewlet.turns.context import adopted_by, runs_model
from crewlet.turns.contract.turn import Turn
from crewlet.turns.hooks import TurnHooks

VERBS: Final = Verbs[tuple[Host, Budgets]]()


async def setup(host: Host) -> Parts:
    fleet = Membership(host.node_id, host.settings.lease.ttl_s, host.fleet.alive)
    budgets = Budgets(host.company, host.store, host.queue, host.clock, fleet)
    host.closers.push_async_callback(budgets.close)

    def admit(turn: Turn) -> AbstractAsyncContextManager[None] | None:
        # A model or a program reserves money for itself. Other handlers are checked once, here.
        reserves = runs_model(turn) or adopted_by(turn) is not None
        return None if reserves else _admitted(budgets, turn)

    meters = Meters(host, budgets)
    verbs = VERBS.bound((host, budgets))
    return Parts(
        verbs=verbs,
        hooks=TurnHooks(enter=(admit,)).only_for(lambda company, _: bool(company.budgets)),
        listeners=(meters.on_event, budgets.on_event),
        chores=(meters.chore,),
        spending=budgets,
        provides=(budgets,),
    )


class BudgetRow(Struct, frozen=True, kw_only=True):
    """One limit. Amounts are in `unit`. `lapsed` is the part of `spent` that no call reported."""

    scope: str
    period: str
    window: str
    unit: str
    limit: float
    spent: float
    reserved: float
    left: float
    lapsed: float
    resets_at: datetime


@VERBS.add("budget.ls", OfAnySeat, route="GET /budgets", about="Budgets", row=BudgetRow)
async def list_budgets(context: tuple[Host, Budgets], args: OfAnySeat, caller: Caller) -> Rows:
    host, budgets = context
    seat = agent_of(host.company(), args.handle) if args.handle else None
    for budget in host.company().budgets:
        if seat is None or budget.covers(seat.handle, seat.unit_path):
            for usage in await budgets.usages([budget]):
                yield _row(usage)


def _row(usage: Usage) -> BudgetRow:
    measure = usage.limit.measure
    return BudgetRow(
        scope=usage.scope,
        period=usage.limit.period,
        window=usage.window.label,
        unit=measure,
        limit=number(usage.limit.ceiling, measure),
        spent=number(usage.spent, measure),
        reserved=number(usage.reserved, measure),
        left=number(usage.free, measure),
        lapsed=number(usage.lapsed, measure),
        resets_at=usage.window.ends,
    )


@asynccontextmanager
async def _admitted(budgets: Budgets, turn: Turn) -> AsyncIterator[None]:
    """Enter only if the seat's budgets allow the turn. Otherwise `Budgets.admit` raises."""
    await budgets.admit(turn)
    yield
