"""Keeps a stopping node's embedded broker server up while other nodes of the cluster stop too.

If the first nodes to finish stopped their servers at once, the last one would have no majority, and
could neither record its running turns nor release its leases.
"""

import asyncio
from typing import Final

from actors.fleet.spec import LEAVING
from actors.machines.lease_cache import LeaseCache
from actors.ports import Clock

POLL_S: Final = 0.05

SEATLESS_S: Final = 2.0
"""How long to wait for a draining node without seats. After `crewlet node drain` it never stops."""

LINGER_S: Final = 1.0
"""Time for nodes that have ended their sessions to record their stop and disconnect."""


async def wait_for_stopping_peers(
    cache: LeaseCache, clock: Clock, node_id: str, until: float
) -> float:
    """Wait while other nodes drain, at most until the monotonic time `until` plus SEATLESS_S.

    Return how many seconds this node's broker server should go on after the node has disconnected
    from it. That is 0 if other nodes are still alive."""
    deadline = clock.monotonic() + SEATLESS_S
    while True:
        now = clock.monotonic()
        peers = [lease for lease in cache.live(now) if lease.node != node_id]
        draining = [lease.node for lease in peers if LEAVING in lease.about]
        if now < until and any(cache.seats_of(node, now) for node in draining):
            deadline = now + SEATLESS_S
        if not draining or now >= deadline:
            return 0.0 if peers else LINGER_S
        await asyncio.sleep(POLL_S)
