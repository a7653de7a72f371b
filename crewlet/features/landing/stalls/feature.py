"""Adds to a node the periodic search for stalled items, on which it posts reminders.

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

    async def remind(lease: SeatLease) -> None:
        from crewlet.features.landing.stalls import (
            reminders,  # they import the tracker
            survey,
        )

        if survey.has_tracker(host):
            await reminders.sweep(host, started, lease)

    def every_s() -> float:
        return min(SWEEP_S, host.company().approvals.stalled_after_s or SWEEP_S)

    host.use(WakeSingleton).tasks.append(Singleton("stalls", remind, every_s=every_s))
    return Parts(verbs=VERBS.bound(host), provides=(ItemStatuses(host),))
