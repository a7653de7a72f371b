"""Prices the rounds that a handler made itself, and charges them to the seat's budgets."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from msgspec import structs

from crewlet.company.models import ModelSpec
from crewlet.events.phases import Round, Spend
from crewlet.models.prices import price_list, price_list_by_name

if TYPE_CHECKING:
    from crewlet.agents.services import AgentServices
    from crewlet.budgets import Budgets
    from crewlet.turn import Turn


def agents_of(turn: Turn) -> AgentServices | None:
    """Return the services of the turn's node. `node_context` would close an import cycle here."""
    return getattr(turn.desk, "agents", None)


def budgets_for(turn: Turn) -> Budgets | None:
    """Return the node's budgets if one of them covers the turn's seat."""
    budgets = None if (agents := agents_of(turn)) is None else agents.budgets
    return budgets if budgets is not None and budgets.applies(turn) else None


async def priced(made: Round, models: Mapping[str, ModelSpec]) -> Round:
    """Fill in a missing cost. The round may name its model as the company file does."""
    if made.cost_usd is not None or not made.tokens or not made.model:
        return made
    same = (one for one in models.values() if one.endpoint.model == made.model)
    spec = models.get(made.model) or next(same, None)
    prices = await (price_list_by_name(made.model) if spec is None else price_list(spec))
    return structs.replace(made, cost_usd=prices.cost_usd(made))


async def charge(turn: Turn, spend: Spend) -> None:
    """Count what is already spent, also if it passes a limit."""
    if (budgets := budgets_for(turn)) is not None:
        await budgets.charge(turn, tokens=spend.tokens, usd=spend.cost_usd)
