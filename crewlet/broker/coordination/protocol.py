"""The check at start that no node of a lower protocol is alive. It needs only the lease rows."""

import asyncio
from collections.abc import Sequence
from typing import Final

import structlog
from msgspec.structs import replace

from actors.fleet.lease import Lease, LeaseConflict
from actors.machines.protocol import (
    FIRST_PROTOCOL,
    Proceed,
    Refuse,
    StartCheck,
    Wait,
    describe_conflict,
    older_nodes,
    protocol_of,
)
from actors.machines.timing import Timing
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.store import Store
from crewlet.errors import NodeRefused

LEASE_POLL_S: Final = 0.25
LOG_EVERY_S: Final = 5.0
DEFAULT_TTL_S: Final = Timing().ttl_s

log = structlog.get_logger(__name__)


async def refuse_older_nodes(
    store: Store,
    protocol: int,
    *,
    ttl_s: float = DEFAULT_TTL_S,
    seal: str = "",
    alone: bool = False,
) -> None:
    """Return when no node holds a lease with a lower protocol than `protocol`.

    Raises NodeRefused at the next renewal of a live older node, and Unavailable if the store
    does not answer. Writes nothing until every older lease has lapsed; then it releases those
    rows, so that a node that was only cut off cannot renew.

    `seal` identifies this node's data folder: an older node from the same folder is dead. `alone`
    says that no other process can reach the store, so every older node is dead.
    """
    if protocol <= FIRST_PROTOCOL:
        return
    leases = BucketLeases(store)
    check = StartCheck(protocol, ttl_s, seal)
    loop = asyncio.get_running_loop()
    log_at = float("-inf")
    while True:
        older = tuple(older_nodes(await leases.nodes(), protocol))
        match Proceed(older) if alone else check.step(older, loop.time()):
            case Refuse(alive=alive):
                conflict = describe_conflict(alive, protocol)
                raise NodeRefused(f"this node's {conflict}, then start this node again")
            case Proceed(dead=dead):
                if await _release(leases, dead):
                    return
            case Wait(unknown=unknown, left_s=left_s) if loop.time() >= log_at:
                log_at = loop.time() + LOG_EVERY_S
                log.warning(
                    "waiting_for_older_lease",
                    nodes={row.node: protocol_of(row) for row in unknown},
                    protocol=protocol,
                    at_most_s=round(left_s, 1),
                    reason="this node starts when their leases lapse, and refuses if one renews",
                )
        await asyncio.sleep(LEASE_POLL_S)


async def _release(leases: BucketLeases, dead: Sequence[Lease]) -> bool:
    """Release the leases. False if a row has changed since it was read."""
    for row in dead:
        try:
            await leases.write(replace(row, released=True))
        except LeaseConflict:
            return False
        log.info("older_lease_released", node=row.node, protocol=protocol_of(row))
    return True
