"""What the chase adds to a node: a task beside the wakes, and a verb for other nodes."""

from __future__ import annotations

from actors.fleet.lease import SeatLease
from crewlet.features.landing.stalls.seats import VERBS
from crewlet.features.landing.stalls.status import ItemStatuses
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Host, Parts


async def setup(host: Host) -> Parts:
    started = host.clock.now()

    async def chase(lease: SeatLease) -> None:
        from crewlet.features.landing.stalls import chaser  # it imports the tracker

        await chaser.run(host, started, lease)

    host.use(WakeSingleton).tasks.append(chase)
    return Parts(verbs=VERBS.bound(host), provides=(ItemStatuses(host),))
