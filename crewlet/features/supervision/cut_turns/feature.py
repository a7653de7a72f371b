"""What a turn gets when it runs again after its node's death."""

from __future__ import annotations

from crewlet.features.supervision.cut_turns.stops import EarlierStops
from crewlet.framework.feature import Host, Parts
from crewlet.turns.hooks import TurnHooks


async def setup(host: Host) -> Parts:
    stops = EarlierStops(host)
    hooks = TurnHooks(guards=(stops.guard,), wrap=(stops.wrap,))
    return Parts(hooks=hooks, retire=(stops.retire,))
