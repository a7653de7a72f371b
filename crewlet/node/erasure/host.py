"""The parts of a node that an erasure uses."""

from collections.abc import Awaitable, Callable, Sequence

from msgspec import Struct

from actors.fleet.lease import Lease
from crewlet.framework.erasure import Eraser
from crewlet.node.erasure.indexer import Indexer
from crewlet.node.erasure.pace import Pace
from crewlet.node.tasks.host import TaskHost
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.statelog.service import StateLogService


class ErasureHost(Struct, frozen=True, kw_only=True):
    """What an erasure needs from its node.

    - `record` is the node's event store.
    - `erasers` returns an eraser for each kind of stored data, in the order in which they must run.
    - `sessions` returns the leases of all nodes that have ever run.
    - `alive` returns the ids of the nodes that run now.
    - `reflecting` returns the ids of the turns from which this node is drawing lessons just now.
    """

    tasks: TaskHost
    record: EventStore
    indexer: Indexer
    pace: Pace
    state_logs: StateLogService
    erasers: Callable[[], Sequence[Eraser]]
    sessions: Callable[[], Sequence[Lease]]
    alive: Callable[[], Awaitable[Sequence[str]]]
    reflecting: Callable[[], set[str]]


def nodes_with_files(sessions: Sequence[Lease]) -> set[str]:
    """Return the nodes with a data folder. Only those publish a `seal` in their session."""
    return {one.node for one in sessions if "seal" in one.about}
