"""The root actor's handle on the fleet actors, from joining the fleet to leaving it."""

from typing import Final

from msgspec.structs import replace

from actors.fleet.lease import Session
from actors.fleet.messages import (
    AwaitInitialSeats,
    DrainSeats,
    NodeInfo,
    WatchFleet,
)
from actors.fleet.rebalancer import Rebalancer
from actors.fleet.seat_supervisor import SeatSupervisor
from actors.fleet.session import BeginSession, LeaveSession, SessionKeeper
from actors.fleet.spec import FleetSpec
from actors.system import Actor, Address, Supervision

HANDOFFS: Final = "handoffs"
LEASES: Final = "leases"
REBALANCE: Final = "rebalance"

TOGETHER: Final = Supervision(on_failure="escalate")
"""For the fleet's actors. Their state exists nowhere else, so the node stops if one fails."""


class Membership:
    """Spawns the session keeper, the seat supervisor and the rebalancer, and talks to them.

    The root actor creates it in its constructor. `settled` is True once the node's first seats are
    established, and `held` is their number.
    """

    def __init__(self, root: Actor, spec: FleetSpec, gateway: Address) -> None:
        self.spec = spec
        self.session = Session()
        self.settled = False
        self.held = 0
        self.begun = False
        self._info = NodeInfo(False, spec.labels, spec.facts)
        self.leases = root.spawn(
            SessionKeeper, spec, self.session, name=LEASES, supervision=TOGETHER
        )
        self.handoffs = root.spawn(
            SeatSupervisor, spec, gateway, self.session, name=HANDOFFS, supervision=TOGETHER
        )
        self.rebalance = root.spawn(
            Rebalancer,
            spec,
            self.handoffs,
            self.session,
            self.leases,
            name=REBALANCE,
            supervision=TOGETHER,
        )

    def begin(self, root: Actor) -> None:
        """Watch the leases, begin a session and acquire the first seats. Idempotent."""
        if not self.begun:
            self.begun = True
            root.tell(self.rebalance, WatchFleet())
            listeners = (self.handoffs, self.rebalance, root.me)
            root.tell(self.leases, BeginSession(listeners))
            root.tell(self.rebalance, AwaitInitialSeats())

    def announce(self, root: Actor, info: NodeInfo) -> None:
        """Send `info` to the rebalancer, and to the session keeper for the node's row."""
        self._info = info
        root.tell(self.rebalance, info)
        root.tell(self.leases, info)

    def drain(self, root: Actor, bound_s: float) -> None:
        self.announce(root, replace(self._info, draining=True))
        root.tell(self.handoffs, DrainSeats(bound_s))

    def leave(self, root: Actor) -> None:
        root.tell(self.leases, LeaveSession())
