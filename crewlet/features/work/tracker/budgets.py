"""The budget of an item, which also covers its parts.

It is stored as a tag of the kind `budget`, because nodes of every release apply that alike.
"""

from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.items import PARTS, Item, by_id, by_key, paths_of_key, tags_of
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.records import SetEdit
from crewlet.features.work.tracker.schema import GUESSED_PRICE_TAG, NAME
from crewlet.storage.statelog.domain import Question, Rejected, Tables

KIND: Final = "budget"


class Limited(Struct, frozen=True):
    """An item with a budget. `recorded_usd` is what the ended turns on it and its parts cost."""

    id: str
    key: str
    usd: float
    recorded_usd: float


class Limits(Struct, frozen=True):
    items: list[Limited]


def edit_for(usd: float | None) -> dict[str, SetEdit]:
    """Return the edit of an item's tags that sets its budget, or with None removes it."""
    return {KIND: SetEdit(set=() if usd is None else (f"{usd:.2f} USD",))}


def budget_of(tables: Tables, item: Item) -> float | None:
    return next((float(one.split()[0]) for one in tags_of(tables, item, KIND)), None)


def covering(tables: Tables, item: Item) -> list[Limited]:
    """Return those of the item and its parents that have a budget, innermost first."""
    outer = covering(tables, by_id(tables, item.parent)) if item.parent else []
    if (usd := budget_of(tables, item)) is None:
        return outer
    [(own,)] = tables.all("SELECT total(cost_usd) FROM cost WHERE item = ?", (item.id,))
    return [Limited(item.id, item.key, usd, round(own + parts_cost(tables, item.id), 9)), *outer]


def parts_cost(tables: Tables, item_id: str) -> float:
    """Return the USD of the ended turns on an item's parts, at any depth."""
    sql = f"{PARTS} SELECT total(cost_usd) FROM part JOIN cost ON cost.item = part.id"  # noqa: S608
    return round(float(tables.all(sql, (item_id,))[0][0]), 9)


def has_guessed_cost(tables: Tables, item_id: str) -> bool:
    """Whether a turn on the item, or on one of its parts, had a guessed price."""
    sql = (
        f"{PARTS} SELECT 1 FROM (SELECT id FROM part UNION ALL SELECT ?)"  # noqa: S608
        " CROSS JOIN tag ON tag.item = id AND kind = ? LIMIT 1"
    )
    return tables.one(sql, (item_id, item_id, GUESSED_PRICE_TAG)) is not None


def check_stays_covered(tables: Tables, item: Item, new_parent: str) -> None:
    """Raise Rejected if a new parent would take the item out of a budget."""
    new_budgets = covering(tables, by_id(tables, new_parent)) if new_parent else []
    for one in covering(tables, item):
        if one.id not in (item.id, *(each.id for each in new_budgets)):
            why = f"the budget of {one.key} covers {item.key}, so only a person can take it out"
            raise Rejected("people_only", why)


def _limits(tables: Tables, args: OneItem) -> Limits:
    return Limits(covering(tables, by_key(tables, args.key)))


def _scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


LIMITS: Final = Question(NAME, "limits", OneItem, Limits, _scope, _limits, point=True)
