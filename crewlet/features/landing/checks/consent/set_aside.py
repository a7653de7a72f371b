"""Lets a person approve passed work whose item was since closed, reassigned or sent back."""

from crewlet.features.landing.checks.effects import items_of
from crewlet.features.landing.checks.keeper import Keeper
from crewlet.features.landing.checks.machine.inputs import Restored, Stale
from crewlet.features.landing.checks.machine.row import Landing


async def restore(keeper: Keeper, row: Landing, key: str, commit: str) -> Landing:
    """Give the item `key` back to the seat that did the work, and make `commit` mergeable again.

    The seat must have the item, or the node would withdraw the work again. It is also the seat that
    mends the work if the check fails on the current base. Raises Stale if the item is closed or
    gone, and the errors of `Keeper`.
    """
    if not await items_of(keeper.host, row).take_back(key):
        raise Stale(f"{key} is closed; reopen it to merge its work")
    return await keeper.apply(row, Restored(commit))
