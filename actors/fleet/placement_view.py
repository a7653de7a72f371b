"""Builds the input of the placement strategy, a `Board`, from this node's lease cache.

The board lists the live nodes and each seat with its holder. A seat that has just become free is
left for a while to the node that should get it. After that, any node may acquire it.
"""

from collections.abc import Collection, Sequence
from typing import Final

import structlog

from actors.fleet.lease import SEAT, Lease, lease_resource
from actors.fleet.local_seat import ORDERED, UNPREPARED
from actors.fleet.messages import Moved, MoveSeat
from actors.fleet.spec import FleetSpec, Placeable, member_of
from actors.machines.lease_cache import LeaseCache, LeaseStatus
from actors.machines.placement import Board, Member, Moves, Place, decide, why_not

RESERVATION_S_PER_FREE_SEAT: Final = 0.02
"""Extra wait for each free seat: nodes need time to acquire their share of a thousand seats."""

RECHECK_S: Final = 0.5
"""How soon a seat that was left to another node is checked again.

The nodes' shares change as they acquire seats, so two nodes may each have left a seat to the other.
"""

log = structlog.get_logger(__name__)


class PlacementView:
    """The lease cache, and the time since which each seat is free.

    `changes_at` is when the last board should be rebuilt, because a seat that was left to another
    node may then be acquired here. It is infinite if there is no such seat.
    """

    def __init__(self, spec: FleetSpec, view: LeaseCache) -> None:
        self._spec = spec
        self._view = view
        self._free_since: dict[str, float] = {}
        self._failure = ""
        self.changes_at = float("inf")

    def board(
        self, placeables: Sequence[Placeable], own: Member, working: Collection[str], now: float
    ) -> Board:
        """Build the board. `working` are the seats that this node owns or is acquiring."""
        self.changes_at = float("inf")
        others = [lease for lease in self._view.live(now) if lease.node != own.id]
        members = [own, *(member_of(lease) for lease in others)]
        members.sort(key=lambda member: member.id)
        seats = [self._place(placeable, now) for placeable in placeables]
        wanted = {placeable.handle for placeable in placeables}
        gone = [handle for handle in working if handle not in wanted]
        return Board(own.id, members, seats, gone)

    def decided(self, board: Board) -> Moves | None:
        """Run the strategy; None if it raises. An embedder's strategy must not stop the node, so
        the error is only logged, once until it changes."""
        try:
            moves = decide(self._spec.strategy, board)
        except Exception as error:
            if self._failure != repr(error):
                log.warning("placement_skipped", reason="the strategy failed", exc_info=error)
            self._failure = repr(error)
            return None
        self._failure = ""
        return moves

    def _place(self, placeable: Placeable, now: float) -> Place:
        resource = lease_resource(placeable.handle)
        row = self._view.row(resource)
        holder = self._view.holder(resource, now)
        if holder:
            self._free_since.pop(placeable.handle, None)
            is_open_to_all = False
        else:
            reserved_until = self._reserved_until(placeable.handle, now)
            is_open_to_all = now >= reserved_until
            if not is_open_to_all:
                has_live_successor = row is not None and self._view.is_live(row.preferred, now)
                again_at = (
                    reserved_until if has_live_successor else min(reserved_until, now + RECHECK_S)
                )
                self.changes_at = min(self.changes_at, again_at)
        return Place(
            handle=placeable.handle,
            demand=placeable.demand,
            holder=holder,
            preferred=row.preferred if row else "",
            ordered=row is not None and ORDERED in row.about,  # an operator chose `preferred`
            waits=is_open_to_all,
            # The node that last acquired the seat and failed to start it.
            avoid=row.about.get(UNPREPARED, "") if row else "",
        )

    def _reserved_until(self, handle: str, now: float) -> float:
        """Return until when a free seat is left to the node that should get it."""
        since = self._free_since.setdefault(handle, now)
        extra_s = RESERVATION_S_PER_FREE_SEAT * len(self._free_since)
        return since + self._spec.timing.stand_back_s + extra_s

    def left_alone_s(self, lease: Lease, now: float) -> float:
        """Seconds for which a released seat is reserved for another live node; 0 if it is not."""
        successor = lease.preferred if lease.released else ""
        # There is no next owner, or it is this node, or it has failed to start the seat before.
        if successor in ("", self._spec.node, lease.about.get(UNPREPARED)):
            return 0.0
        if not self._view.is_live(successor, now):
            return 0.0
        return max(0.0, self._reserved_until(lease.resource.removeprefix(SEAT), now) - now)

    def unadopted(
        self, placeables: Sequence[Placeable], working: Collection[str], now: float
    ) -> list[str]:
        """Return the seats that this node holds according to their rows, but does not run.

        That happens if the reply to the write that acquired a seat was lost.
        """
        own_node = self._spec.node
        view = self._view
        return [
            handle
            for placeable in placeables
            if (handle := placeable.handle) not in working
            and view.status_of(lease_resource(handle), now) is LeaseStatus.HELD
            and view.holder(lease_resource(handle), now) == own_node
        ]

    def moved(
        self, request: MoveSeat, working: Collection[str], letting_go: Collection[str], now: float
    ) -> Moved:
        """Decide whether an operator's request to move a seat can be carried out.

        `letting_go` are the seats that are being released. Such a seat may still be sent to any
        node, even back to this one.
        """
        handle = request.handle
        own_node = self._spec.node
        is_kept = handle in working and handle not in letting_go
        if request.to == own_node == self._view.holder(lease_resource(handle), now) and is_kept:
            return Moved(f"{handle} is worked on {own_node} already", already=True)
        return Moved(self._why_not_movable(request, working, now))

    def _why_not_movable(self, wanted: MoveSeat, working: Collection[str], now: float) -> str:
        """Return why the seat cannot be moved to that node, or '' if it can."""
        view = self._view
        own_node = self._spec.node
        holder = view.holder(lease_resource(wanted.handle), now)
        if holder != own_node:
            return f"{wanted.handle} is not worked here, but on {holder or 'no node'}"
        if wanted.handle not in working:
            return f"{wanted.handle} is not worked here yet: try again in a moment"
        live = view.live(now)
        target = next((lease for lease in live if lease.node == wanted.to), None)
        if target is None:
            known = ", ".join(lease.node for lease in live)
            return f"no node {wanted.to} is in the fleet; there are: {known}"
        demand = next(
            (o.demand for o in self._spec.seats() or () if o.handle == wanted.handle), None
        )
        if demand is None:
            return f"the company has no seat {wanted.handle}"
        why = why_not(member_of(target), demand)
        return f"{wanted.to} may not work {wanted.handle}: {why}" if why else ""
