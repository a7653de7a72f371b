"""Keeps the account of each budget in the store that the nodes share."""

import asyncio
import hashlib
from collections import defaultdict
from collections.abc import Callable
from typing import Final

import msgspec

from crewlet.broker.coordination.store import Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.company.sections.budget import Budget
from crewlet.features.spending.budgets.account import Account, ItemBudget

BUDGETS: Final = Bucket("budgets", age_s=35 * 24 * 3600.0)
"""Created on first use. An account outlasts its longest window, then expires if it is unused."""

ACCOUNTS: Final = StoreTable(BUDGETS, "{scope}", Account, erasure="no_text")


class AccountStore:
    """Reads and changes accounts. All methods raise StoreUnavailable for an unknown result."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # Turns of one node queue here, so that only nodes compete in the compare-and-set.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def read(self, budget: Budget) -> Account:
        return await ACCOUNTS.get(self._store, key_of(budget)) or Account()

    async def change(self, budget: Budget, edit: Callable[[Account], bool]) -> bool:
        """Have `edit` change the account. If it returns True, write it and return True.

        After a conflict with another node's write, `edit` is called again with the newer account.
        """

        def edited(stored: Account | None) -> Account | None:
            account = stored or Account()
            return account if edit(account) else None

        key = key_of(budget)
        async with self._locks[key]:
            return (await ACCOUNTS.change(self._store, key, edited, None, touch=True)).written


def key_of(budget: Budget) -> str:
    if isinstance(budget, ItemBudget):
        return f"item.{budget.id}"
    if budget.kind == "unit":  # names of units are free text
        return f"unit.{hashlib.sha256(msgspec.json.encode(budget.path)).hexdigest()[:32]}"
    return ".".join((budget.kind, *budget.path))
