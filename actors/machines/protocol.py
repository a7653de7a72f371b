"""Decides whether a node may start: no node of a lower protocol may be alive.

Nodes of different protocols cannot share a fleet. The newer node checks that at its start. An older
node that starts later refuses the migrated data.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from actors.fleet.lease import NODE, Lease
from actors.machines.timing import patience_s

FIRST_PROTOCOL: Final = 1

PROTOCOL_KEY: Final = "protocol"
"""The protocol's key in `about`, the free-form part of a node's lease row. Every version accepts
unknown keys there."""

NAMED_NODES: Final = 10
"""The most nodes that `describe_conflict` lists by name."""


def protocol_of(row: Lease) -> int:
    """The protocol in a node's row. A missing or unreadable value counts as the first one."""
    try:
        return max(FIRST_PROTOCOL, int(row.about.get(PROTOCOL_KEY, "")))
    except ValueError:
        return FIRST_PROTOCOL


def older_nodes(rows: Iterable[Lease], protocol: int) -> list[Lease]:
    """The unreleased node rows whose protocol is lower than `protocol`."""
    sessions = (row for row in rows if row.resource.startswith(NODE) and not row.released)
    return [row for row in sessions if protocol_of(row) < protocol]


def describe_conflict(older: Sequence[Lease], protocol: int) -> str:
    """Name the older nodes, the protocols and the way out."""
    named = [f"{row.node} (protocol {protocol_of(row)})" for row in older[:NAMED_NODES]]
    if len(older) > NAMED_NODES:
        named.append(f"{len(older) - NAMED_NODES} more")
    nodes = "node" if len(older) == 1 else "nodes"
    return (
        f"protocol {protocol} cannot share a fleet with the running {nodes} {', '.join(named)}; "
        f"stop the older {nodes}: on its host, send SIGTERM to the process whose id is in "
        "`node.lock` of its data folder"
    )


class Refuse(Struct, frozen=True):
    """These older nodes wrote their rows during the check, so they are alive."""

    alive: tuple[Lease, ...]


class Wait(Struct, frozen=True):
    """These older nodes may be dead. Their leases lapse within `left_s` unless renewed."""

    unknown: tuple[Lease, ...]
    left_s: float


class Proceed(Struct, frozen=True):
    """No older node is alive. The caller first releases `dead` by conditional writes."""

    dead: tuple[Lease, ...] = ()


type StartDecision = Refuse | Wait | Proceed


class StartCheck:
    """Decides from repeated reads of the node rows whether a node may start.

    A row has no timestamp: its node is alive if the revision changes, and dead if the revision
    stays for a TTL.

    `seal` identifies this node's data folder, or is empty. A row with the same seal was written by
    an earlier process in that folder, which is certainly dead, so the check does not wait for it.
    """

    def __init__(self, protocol: int, ttl_s: float, seal: str = "") -> None:
        self._protocol = protocol
        self._ttl_s = ttl_s
        self._seal = seal
        self._first_seen: dict[str, tuple[int, float]] = {}  # by node: revision and time

    def step(self, rows: Iterable[Lease], now: float) -> StartDecision:
        """Take the rows of one read. `now` is the monotonic time after that read."""
        older = older_nodes(rows, self._protocol)
        for row in older:
            self._first_seen.setdefault(row.node, (row.revision, now))
        if alive := tuple(row for row in older if row.revision != self._first_seen[row.node][0]):
            return Refuse(alive)
        if unknown := tuple(row for row in older if now < self._lapses_at(row)):
            return Wait(unknown, max(map(self._lapses_at, unknown)) - now)
        return Proceed(tuple(older))

    def _lapses_at(self, row: Lease) -> float:
        if self._seal and row.about.get("seal") == self._seal:
            return float("-inf")
        return self._first_seen[row.node][1] + patience_s(row.about, self._ttl_s)
