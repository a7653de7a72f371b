"""A seat or singleton on this node, and the lease rows that acquire and release it.

A row's `about` is a mapping of texts for facts that have no field of their own.
"""

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from actors.fleet.lease import Lease, SeatLease, lease_resource
from actors.machines import handoff
from actors.system import Address

ORDERED: Final = "ordered"
"""In a row's `about`: an operator sent the seat to the preferred node."""

UNPREPARED: Final = "unprepared"
"""In a row's `about`: the last node that acquired the seat and then failed to start it."""


class SeatEffect(Struct, frozen=True):
    """The tag of an effect. `number` identifies the hand-off that started it."""

    kind: str
    handle: str
    number: int


class DrainTimeout(Struct, frozen=True):
    """A seat has not drained in time.

    At the first timeout its turns are cancelled. `given_up` marks the second one: the cancelled
    turns have not ended either, and the seat is stuck.
    """

    handle: str
    given_up: bool


class ReleaseRemaining(Struct, frozen=True):
    """Release all remaining seats at once."""


class LocalSeat:
    """A seat that this node is acquiring, owns or is releasing.

    - `number` separates the replies to this hand-off from those to an earlier one.
    - `expected_revision` is the revision of the lease row on which the acquiring write is
      conditional, or 0 if the seat had no row.
    - `companions` are the background jobs that run under the seat's lease, by name.
    """

    def __init__(self, handle: str, number: int, row: Lease | None) -> None:
        self.handle = handle
        self.number = number
        self.expected_revision = row.revision if row else 0
        self.outrun = -1
        """A revision of the lease row that is known to be outdated, or -1 if none is.

        Either the store refused to acquire the seat on it, or this node's release has replaced it.
        """
        self.machine = handoff.Handoff()
        self.address: Address | None = None
        self.companions: dict[str, Address] = {}
        self.lease: SeatLease | None = None

    @property
    def stuck(self) -> bool:
        """True if the seat's teardown failed."""
        return self.machine.state is handoff.State.UNDEAD

    def tag(self, kind: str) -> SeatEffect:
        return SeatEffect(kind, self.handle, self.number)


def acquired_lease(handle: str, row: Lease | None, *, owner: str, node: str, session: int) -> Lease:
    """Return the row that acquires the seat, always with a higher epoch.

    ORDERED is kept while the seat is on the node that the operator chose. UNPREPARED is kept until
    the node that it names acquires the seat again.
    """
    about = {} if row is None else row.about
    is_preferred = row is not None and row.preferred == node
    kept = {ORDERED: "1"} if is_preferred and ORDERED in about else {}
    failed_on_another_node = about.get(UNPREPARED, node) != node
    if failed_on_another_node:
        kept[UNPREPARED] = about[UNPREPARED]
    return Lease(
        resource=lease_resource(handle),
        owner=owner,
        node=node,
        epoch=(row.epoch if row else 0) + 1,
        session=session,
        preferred=node if is_preferred else "",
        about=kept,
        revision=row.revision if row else 0,
    )


def released_lease(write: handoff.WriteRelease) -> Lease:
    """Return the row that releases the seat. It keeps the last owner and epoch."""
    row = write.row
    about = {ORDERED: "1"} if write.ordered else {}
    if write.unprepared:
        about[UNPREPARED] = row.node
    return replace(row, released=True, preferred=write.to, about=about)
