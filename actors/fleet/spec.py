"""A node's fleet configuration, and the encoding of roles, labels and facts in its row."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct, field

from actors.consumer.seat import SeatSpec
from actors.fleet.lease import Lease, LeaseStore
from actors.fleet.singleton import SingletonSpec
from actors.machines.lease_cache import LeaseCache
from actors.machines.placement import Demand, Member, Strategy, fair_shares
from actors.machines.protocol import PROTOCOL_KEY
from actors.machines.timing import Timing
from actors.protocol_version import PROTOCOL

LEAVING: Final = "leaving"
ROLES: Final = "roles"
LABEL: Final = "label:"
FACT: Final = "fact:"


class Placeable(Struct, frozen=True):
    """A seat or a singleton (`worker:NAME`), and the nodes on which it may run."""

    handle: str
    demand: Demand = Demand()


Prepare = Callable[[str], Coroutine[Any, Any, SeatSpec | SingletonSpec]]
"""Returns the spec of a seat or singleton that was just acquired. If it raises, the seat is
released, and this node tries again after a TTL."""

FleetListener = Callable[[str, Mapping[str, object]], None]
"""Called with what happened to the fleet as this node sees it: `seats_unplaceable`,
`seat_established`, `seat_released`, `seat_lost`, `seat_undead`, `node_died`, `store_rewound`."""


def _silent(event: str, about: Mapping[str, object]) -> None:
    """The default listener, which ignores all events."""


class FleetSpec(Struct, frozen=True, kw_only=True):
    """One node's configuration in a fleet.

    - `owner` identifies this process, and differs after a restart of the node.
    - `seats` returns the company's current seats, or None if they are unknown. No seat is moved
      then.
    - `facts` are published in the node's row in `store`.
    - `seal` lets a restarted node take over its row without a wait. A row with the same non-empty
      seal belongs to a predecessor that is certainly dead.
    - `settle_s` is how long a joining node waits before it acquires free seats.
    - `shed_limit` is the most seats that the node releases for balance between two sweeps.
    - `protocol` is the node's protocol version, which it states in its lease row.
    - `cache` is an empty lease cache for the rebalancer to fill, if the caller wants to read the
      rows. Only the rebalancer may write to it, because it reacts only to rows that are new to the
      cache.
    - `companions` returns the tasks that run beside a seat's mailboxes while the node has the seat.
      It is asked again at each renewal of the session, and new names are then started.
    """

    store: LeaseStore
    node: str
    owner: str
    seats: Callable[[], Sequence[Placeable] | None]
    prepare: Prepare
    roles: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    facts: Mapping[str, str] = field(default_factory=dict)
    timing: Timing = field(default_factory=Timing)
    strategy: Strategy = fair_shares
    seal: str = ""
    settle_s: float = 0.0
    shed_limit: int = 2
    tell: FleetListener = _silent
    protocol: int = PROTOCOL
    cache: LeaseCache | None = None
    companions: Callable[[str], Sequence[SingletonSpec]] = lambda handle: ()

    def about(
        self, *, leaving: bool, labels: Mapping[str, str], facts: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the `about` of this node's row, with its current labels and facts."""
        offered = {LABEL + name: value for name, value in sorted(labels.items())}
        roles = {ROLES: " ".join(self.roles)} if self.roles else {}
        said = {FACT + name: value for name, value in sorted(facts.items())}
        protocol = {PROTOCOL_KEY: str(self.protocol)}
        return {**offered, **said, **roles, **protocol, **({LEAVING: "1"} if leaving else {})}


def member_of(lease: Lease) -> Member:
    """Return the fleet member of a session. A node that lists no roles has all roles."""
    roles = tuple(lease.about.get(ROLES, "").split())
    return Member(lease.node, labels_of(lease), LEAVING not in lease.about, roles)


def labels_of(lease: Lease) -> dict[str, str]:
    """Return the labels in a node's row."""
    stated = lease.about.items()
    return {name.removeprefix(LABEL): value for name, value in stated if name.startswith(LABEL)}


def facts_of(lease: Lease) -> dict[str, str]:
    """Return the facts in a node's row."""
    stated = lease.about.items()
    return {name.removeprefix(FACT): value for name, value in stated if name.startswith(FACT)}
