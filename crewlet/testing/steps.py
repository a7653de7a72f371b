"""The steps that `crewlet.testing.strategies` generates for tests of state machines.

A `SessionStep` affects one node's session, and a `FleetStep` a fleet that shares seats. Steps are
only data: the test applies them to its machine.
"""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from actors.fleet.lease import Lease

__all__ = [
    "FLEET_STEPS",
    "SESSION_STEPS",
    "Answered",
    "Applied",
    "Closed",
    "Died",
    "FleetStep",
    "Heard",
    "Joined",
    "Labelled",
    "Opened",
    "Ordered",
    "Passed",
    "Rivalled",
    "SessionStep",
    "Stopped",
    "Turned",
    "Unheard",
]


# -- sessions --------------------------------------------------------------------------------


class Passed(Struct, frozen=True):
    """Time passes and the process's timers fire. The store answers nothing."""

    by_s: float


class Stopped(Struct, frozen=True):
    """The process is stopped (SIGSTOP) for `by_s`, so its timers and answers come late."""

    by_s: float


class Applied(Struct, frozen=True):
    """The store applies the pending request, but does not answer yet."""


class Answered(Struct, frozen=True):
    """The answer arrives after `after_s`. The request is applied first, if it was not yet."""

    after_s: float


class Unheard(Struct, frozen=True):
    """The answer is lost. `applied` says whether the store applied the request."""

    applied: bool


class Rivalled(Struct, frozen=True):
    """Another process writes the session's row.

    It has the same node id or, if the row is `released`, is a peer that ends a session it considers
    dead. The store sets epoch and revision, and never lowers them.
    """

    row: Lease


SessionStep = Passed | Stopped | Applied | Answered | Unheard | Rivalled

SESSION_STEPS: Final[tuple[type[SessionStep], ...]] = (
    Passed,
    Stopped,
    Applied,
    Answered,
    Unheard,
    Rivalled,
)


# -- fleets ----------------------------------------------------------------------------------


class Joined(Struct, frozen=True):
    """A node joins or rejoins with these labels. No effect if it is a member already."""

    node: str
    labels: Mapping[str, str]


class Died(Struct, frozen=True):
    """A node dies and its session ends, so its seats are free."""

    node: str


class Closed(Struct, frozen=True):
    """A node is drained (`crewlet node drain`) and should release all its seats."""

    node: str


class Opened(Struct, frozen=True):
    """A node's drain is undone (`crewlet node undrain`)."""

    node: str


class Labelled(Struct, frozen=True):
    """A node's labels change, so it may no longer qualify for its seats."""

    node: str
    labels: Mapping[str, str]


class Ordered(Struct, frozen=True):
    """An operator moves a seat (`crewlet seat move`). `seat` is an index that wraps around."""

    seat: int
    node: str


class Heard(Struct, frozen=True):
    """A node's lease cache catches up. The node decides from these rows until the next time."""

    node: str


class Turned(Struct, frozen=True):
    """A node decides from its cached rows and writes the result."""

    node: str


FleetStep = Joined | Died | Closed | Opened | Labelled | Ordered | Heard | Turned

FLEET_STEPS: Final[tuple[type[FleetStep], ...]] = (
    Joined,
    Died,
    Closed,
    Opened,
    Labelled,
    Ordered,
    Heard,
    Turned,
)
