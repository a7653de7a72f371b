"""Lets a person approve passed work whose item was since closed, reassigned or sent back."""

from crewlet.features.landing.checks.machine.inputs import Restored, Stale
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.merging.effects import items_of


async def restore(
    controller: LandingController, landing: Landing, key: str, commit: str
) -> Landing:
    """Give the item `key` back to the seat that did the work, and make `commit` mergeable again.

    The seat must have the item, or the node would withdraw the work again. It is also the seat that
    fixes the work if the check fails on the current base. Raises Stale if the item is closed or
    gone, and the errors of `LandingController`.
    """
    if not await items_of(controller.host, landing).take_back(key):
        raise Stale(f"{key} is closed; reopen it to merge its work")
    return await controller.apply(landing, Restored(commit))
