"""Keeps the landing controller of each seat on this node.

Each node loads this module. The controller loads all rules of landing, so it is imported on first
use.
"""

import asyncio
from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from actors.fleet.lease import Fence
from crewlet.features.landing.checks.merging.base_lock import BaseLock, BaseLocks
from crewlet.framework.feature import Host

if TYPE_CHECKING:
    from crewlet.features.landing.checks.merging.controller import LandingController, Prepare


class LandingControllers:
    """A node's controller for each seat."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.before_use: Prepare = partial(asyncio.sleep, 0)
        """A later feature may set it, to prepare the stored landings."""
        self._bases: BaseLocks = defaultdict(BaseLock)
        self._controllers: dict[str, LandingController] = {}

    def all(self) -> list[LandingController]:
        return list(self._controllers.values())

    def of(self, seat: str, fence: Fence | None) -> LandingController:
        """Return the seat's controller for this lease. One for an older lease is not remembered."""
        known = self._controllers.get(seat)
        if known is not None and known.fence == fence:
            return known
        from crewlet.features.landing.checks.merging.controller import LandingController

        controller = LandingController(self._host, seat, fence, self._bases, self.before_use)
        if known is None or _revision(known.fence) < _revision(fence):
            self._controllers[seat] = controller
        return controller

    def latest(self, seat: str) -> LandingController | None:
        """Return the seat's controller, or None if this node does not have the seat."""
        is_here = self._host.fleet.owner_of(seat) == self._host.node_id
        return self._controllers.get(seat) if is_here else None


def _revision(fence: Fence | None) -> int:
    return 0 if fence is None else fence.revision
