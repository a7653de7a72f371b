"""The commands and replies of the fleet actors."""

from collections.abc import Mapping

from msgspec import Struct

from actors.fleet.lease import Lease


class AcquireSeat(Struct, frozen=True):
    """Acquire a free seat. `row` is its last known lease row, or None if it has none."""

    handle: str
    row: Lease | None


class ReleaseSeat(Struct, frozen=True):
    """Release a seat after its running turn.

    `to` is the node that should acquire it next, or empty for any. `ordered` says that an operator
    asked for the move.
    """

    handle: str
    reason: str
    to: str = ""
    ordered: bool = False


class SeatEstablished(Struct, frozen=True):
    """The seat's mailboxes are attached on this node."""

    handle: str


class SeatDropped(Struct, frozen=True):
    """The seat was released, lost or not acquired.

    `outrun` is a revision of the seat's lease row that a later write has replaced, or -1 if none is
    known. An attempt to acquire the seat with that revision would fail.
    """

    handle: str
    reason: str
    voluntary: bool
    outrun: int = -1


class PrioritizeRelease(Struct, frozen=True):
    """Release this seat of a draining node next, because messages wait for it."""

    handle: str


class DrainSeats(Struct, frozen=True):
    """Release every seat as soon as its turn has ended.

    The rebalancer paces the releases for up to three quarters of `bound_s`. Answered by
    `SeatsDrained`, at the latest a few seconds after `bound_s`.
    """

    bound_s: float


class SeatsDrained(Struct, frozen=True):
    """`cut` lists the cancelled turns as (seat, conversation), and `stuck` the unreleased seats."""

    cut: tuple[tuple[str, str], ...]
    stuck: tuple[str, ...]


class LocateSeat(Struct, frozen=True):
    """Answered by the seat's address, or None if it is not on this node."""

    handle: str


# -- to placement, and its answers -------------------------------------------------------


class WatchFleet(Struct, frozen=True):
    """Start watching the lease rows."""


class AwaitInitialSeats(Struct, frozen=True):
    """Answered by `InitialSeatsReady` once the node's first seats are established."""


class InitialSeatsReady(Struct, frozen=True):
    """The number of seats and singletons that this node runs."""

    seats: int


class NodeInfo(Struct, frozen=True):
    """What this node announces to the fleet from now on. It also triggers a placement pass.

    A `draining` node acquires no seats and releases its own, each when its turn has ended."""

    draining: bool
    labels: Mapping[str, str]
    facts: Mapping[str, str]


class MoveSeat(Struct, frozen=True):
    """An operator sends a seat of this node to another; answered by `Moved`."""

    handle: str
    to: str


class Moved(Struct, frozen=True):
    """`refused` is the reason for a refusal, or empty. `already`: the seat is on that node."""

    refused: str = ""
    already: bool = False
