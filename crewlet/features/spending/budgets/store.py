"""Keeps one account for each scope in the coordination store."""

from __future__ import annotations

import asyncio
import hashlib
from collections import defaultdict
from collections.abc import Callable
from typing import Final

import msgspec

from crewlet.broker.coordination.store import Bucket, Entry, Store, update_row
from crewlet.company.sections.budget import Budget
from crewlet.errors import StoreUnavailable
from crewlet.features.spending.budgets.account import Account, ItemBudget

BUDGETS: Final = Bucket("budgets", age_s=35 * 24 * 3600.0)
"""Created on first use. An account outlasts its longest window, then expires if it is unused."""

TRIES: Final = 50


class AccountStore:
    """Reads and changes accounts. All methods raise StoreUnavailable for an unknown result."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # Turns of one node queue here, so that only nodes compete in the compare-and-set.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def read(self, budget: Budget) -> Account:
        return _decoded(await self._store.get(BUDGETS, key_of(budget)))

    async def change(self, budget: Budget, edit: Callable[[Account], bool]) -> bool:
        """Write the account if `edit` returns True. It is called again after a conflict."""

        def changed(entry: Entry | None) -> tuple[Account, bool]:
            account = _decoded(entry)
            return account, edit(account)

        key = key_of(budget)
        what = f"the budget of {budget.scope}"
        async with self._locks[key]:
            row = await update_row(self._store, BUDGETS, key, changed, tries=TRIES, what=what)
        return row.written


def key_of(budget: Budget) -> str:
    if isinstance(budget, ItemBudget):
        return f"item.{budget.id}"
    if budget.kind == "unit":  # names of units are free text
        return f"unit.{hashlib.sha256(msgspec.json.encode(budget.path)).hexdigest()[:32]}"
    return ".".join((budget.kind, *budget.path))


def _decoded(entry: Entry | None) -> Account:
    if entry is None:
        return Account()
    try:
        return msgspec.json.decode(entry.value, type=Account)
    except msgspec.DecodeError as error:  # an empty account instead would lift the limit
        raise StoreUnavailable(f"the row budgets/{entry.key} is unreadable: {error}") from error
