"""Adds to a node the periodic search for stalled items, which it *chases* with a comment.

It also adds the verb by which other nodes ask what this node's seats are doing.
"""

from typing import Final

from actors.fleet.lease import SeatLease
from crewlet.features.landing.stalls.seats import VERBS
from crewlet.features.landing.stalls.status import ItemStatuses
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Host, Parts, Singleton

SWEEP_S: Final = 60.0


async def setup(host: Host) -> Parts:
    started = host.clock.now()

    async def chase(lease: SeatLease) -> None:
        from crewlet.features.landing.stalls import chaser, survey  # they import the tracker

        if survey.has_tracker(host):
            await chaser.sweep(host, started, lease)

    def every_s() -> float:
        return min(SWEEP_S, host.company().approvals.stalled_after_s or SWEEP_S)

    host.use(WakeSingleton).tasks.append(Singleton("stalls", chase, every_s=every_s))
    return Parts(verbs=VERBS.bound(host), provides=(ItemStatuses(host),))
