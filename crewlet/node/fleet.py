"""The fleet as one node sees it, and the operator actions on that node.

Each node keeps renewing the lease of its session. Each seat and singleton has a lease too, which
names the node that runs it. Queries read a local cache of these leases, so they send no request to
the broker.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import structlog
from msgspec import Struct, field

from actors.fleet.lease import NODE, SEAT, WORKER, Lease
from actors.fleet.spec import LEAVING, ROLES, facts_of, labels_of, member_of
from actors.machines.lease_cache import LeaseCache, LeaseStatus
from actors.machines.placement import Demand, why_not
from actors.machines.protocol import FIRST_PROTOCOL, protocol_of
from actors.runtime import SeatRuntime
from crewlet.broker.server.space import disk_usage
from crewlet.company.reader import is_filter
from crewlet.errors import NodeRefused
from crewlet.node.core import NodeCore
from crewlet.node.current_company import BEHIND, REVISION
from crewlet.node.webhooks.ingress import WebhookEdge

MAX_LISTED_NODES: Final = 20
"""Maximum number of nodes that a note lists."""

MAX_QUOTED_CHARS: Final = 64
"""Maximum length of user input that an error repeats, in characters."""

MISSED_S: Final = 24 * 3600.0
"""How long `missed` lists a dead node. The time is limited, because the node may be gone for good.

A data node is listed for longer, while the cluster lacks a member.
"""

log = structlog.get_logger(__name__)

_STATE_NAMES: Final = {
    LeaseStatus.HELD: "held",
    LeaseStatus.SILENT: "silent",
    LeaseStatus.FREE: "lapsed",
}


class Disk(Struct, frozen=True):
    """The bytes of the file system that holds a node's data folder."""

    free: int
    total: int


def disk_of(data: Path | None) -> Disk | None:
    """Measure a data folder's file system. None without a folder, or if its size is unknown."""
    total, _, free = (0, 0, 0) if data is None else disk_usage(data)
    return Disk(free, total) if total else None


class NodeRow(Struct, frozen=True, kw_only=True):
    """One node of the fleet.

    `state` is serving, draining, drained, leaving, silent or gone. `seats` counts its seat leases
    and `running` its turns, if known. `revision` is the revision that it runs; `behind` names one
    that it refused, and why. `heard_s` is the time since this node saw its session renewed."""

    id: str
    state: str
    seats: int
    running: int | None = None
    roles: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    session: int | None = None
    revision: int | None = None
    behind: str = ""
    protocol: int = FIRST_PROTOCOL
    note: str = ""
    heard_s: float | None = None
    disk: Disk | None = None


class LeaseRow(Struct, frozen=True, kw_only=True):
    """One lease. `resource` is `seat:HANDLE`, `node:ID` or `worker:SINGLETON`."""

    resource: str
    owner: str
    epoch: int
    session: int | None = None
    state: str = "held"
    note: str = ""


class FleetService:
    """Answers queries about the fleet and carries out operator actions on this node.

    An action returns as soon as it is accepted, because the caller may be a turn that the action
    has to wait for. A refused action raises NodeRefused."""

    def __init__(
        self,
        core: NodeCore,
        cache: LeaseCache,
        edge: WebhookEdge,
        runtime: Callable[[], SeatRuntime],
    ) -> None:
        self._core = core
        self._cache = cache
        self._edge = edge
        self._runtime = runtime

    async def nodes(self) -> Sequence[NodeRow]:
        """Return all known nodes: this node first, the gone ones last."""
        rows = [self._node_row(lease) for lease in self._cache.sessions()]
        own = self._core.node_id
        return sorted(rows, key=lambda row: (row.id != own, row.state == "gone", row.id))

    async def alive(self) -> list[str]:
        """Return the ids of the nodes that hold a session."""
        return [row.id for row in await self.nodes() if row.state != "gone"]

    async def states(self) -> Mapping[str, str]:
        """Return the state of each known node, this one included."""
        return {row.id: row.state for row in await self.nodes()}

    def missed(self) -> Sequence[str]:
        """Return the ids of the other nodes that ended without a drain, and should return.

        A node counts if this node saw it alive within MISSED_S. A data node also counts for as long
        as the broker's cluster lacks a member.
        """
        sessions = self._cache.sessions()
        cluster = self._core.settings.stream.cluster
        present = sum(_has_data(one) and not one.released for one in sessions)
        lacks_member = cluster is not None and present < len(cluster.peers)
        return [
            one.node
            for one in sessions
            if _has_died(one) and one.node != self._core.node_id
            if (lacks_member and _has_data(one)) or self._ran_lately(one.node)
        ]

    def _ran_lately(self, node: str) -> bool:
        is_recent = self._now() - self._cache.seen_at(node) < MISSED_S
        return is_recent and self._cache.has_seen_alive(node)

    async def others(self) -> Sequence[str]:
        """Return the ids of the other nodes that serve, beginning with the next after this one."""
        own = self._core.node_id
        ids = [row.id for row in await self.nodes() if row.state == "serving" and row.id != own]
        return sorted(ids, key=lambda id: (id < own, id))

    async def hand_off(self, singleton: str) -> None:
        """Move the lease `worker:NAME` to the first other node that has the role for it."""
        for node in await self.others():
            if not (await self._runtime().move(singleton, node)).refused:
                return

    def _node_row(self, lease: Lease) -> NodeRow:
        is_own = lease.node == self._core.node_id
        facts = facts_of(lease)
        revision = facts.get(REVISION, "")
        behind = facts.get(BEHIND, "")
        silent_note = "" if self._cache.is_live(lease.node, self._now()) else f"was {lease.owner}"
        if silent_note and is_own and not lease.released:
            silent_note = "the store does not confirm its session: it runs no turns until then"
        seats = len(self._cache.seats_of(lease.node, self._now()))
        running = len(self._core.turns.all_running()) if is_own else None
        heard_s = round(self._now() - self._cache.seen_at(lease.node), 1)
        return NodeRow(
            id=lease.node,
            state=self._state(lease, seats),
            seats=seats,
            running=running,
            roles=tuple(lease.about.get(ROLES, "").split()),
            labels=labels_of(lease),
            session=lease.epoch,
            revision=int(revision) if revision.isdecimal() else None,
            behind=behind,
            protocol=protocol_of(lease),
            note=silent_note or behind,
            heard_s=None if lease.released else heard_s,
        )

    def _state(self, lease: Lease, seats: int) -> str:
        if lease.released:
            return "gone"
        if not self._cache.is_live(lease.node, self._now()):
            return "silent"
        if lease.node == self._core.node_id and self._core.stopping.is_set():
            return "leaving"
        if LEAVING in lease.about:
            return "draining" if seats else "drained"
        return "serving"

    async def leases(self) -> Sequence[LeaseRow]:
        """Return all known leases, sorted by resource."""
        rows = (*self._cache.rows(), *self._cache.sessions())
        found = [self._lease_row(lease) for lease in rows]
        return sorted(found, key=lambda row: row.resource)

    def _lease_row(self, lease: Lease) -> LeaseRow:
        is_not_at_preferred = lease.released or lease.preferred != lease.node
        note = f"meant for {lease.preferred}" if lease.preferred and is_not_at_preferred else ""
        if lease.resource.startswith(NODE):
            live = self._cache.is_live(lease.node, self._now())
            state = "released" if lease.released else "held" if live else "silent"
        else:
            status = self._cache.status_of(lease.resource, self._now())
            state = "released" if lease.released else _STATE_NAMES[status]
        return LeaseRow(
            resource=lease.resource,
            owner=lease.owner,
            epoch=lease.epoch,
            session=lease.session,
            state=state,
            note=note,
        )

    def owner_of(self, handle: str) -> str | None:
        """Return the id of the seat's node; None if the seat has no known owner."""
        return self._cache.holder(SEAT + handle, self._now()) or None

    def own_epoch(self, handle: str) -> int | None:
        """Return the epoch of this node's lease on the seat; None if it is not the owner."""
        lease = self._cache.row(SEAT + handle)
        return lease.epoch if lease and self.owner_of(handle) == self._core.node_id else None

    def runner_of(self, singleton: str) -> str | None:
        """Return the id of the singleton's node; None if it has no known one."""
        return self._cache.holder(WORKER + singleton, self._now()) or None

    def barred(self, demand: Demand) -> Sequence[str]:
        """Say for each live node why it may not run a seat that has this `demand`.

        The result is empty if any node may.
        """
        members = [member_of(lease) for lease in self._cache.live(self._now())]
        found = [(member.id, why_not(member, demand)) for member in members]
        return [f"{id}: {why}" for id, why in found] if all(why for _, why in found) else ()

    async def move(self, handle: str, node: str) -> tuple[bool, str]:
        """Move a seat of this node to `node`. Return whether anything changes, and a note.

        The target can be changed until the seat's running turn ends."""
        owner = self.owner_of(handle)
        own = self._core.node_id
        if owner is None:
            raise NodeRefused(f"{handle} is on no node now: `crewlet why {handle}` says why")
        moved = await self._runtime().move(handle, node)
        if moved.already and not self._runtime().info.draining:
            return False, moved.refused
        if moved.refused:
            raise NodeRefused(f"{moved.refused}; `crewlet node ls` lists the nodes")
        if node == own:
            return True, f"{handle} stays: it is acquired again when its running turn has ended"
        return True, f"{handle} goes to {node} as soon as its running turn has ended"

    async def drain(self) -> str:
        """Release all seats and acquire none until `undrain`. The process keeps running."""
        self._check_serving()
        was_draining = self._runtime().info.draining
        self._edge.draining = True
        self._runtime().set_draining(on=True)
        if was_draining:
            return "already draining; `crewlet node ls` shows the progress"
        own = self._core.node_id
        rows = await self.nodes()
        others = [row.id for row in rows if row.state == "serving" and row.id != own]
        if not others:
            return "its seats stop when their turns end: no other node can take them"
        return f"its seats go to {', '.join(others[:MAX_LISTED_NODES])} as their turns end"

    async def undrain(self) -> str:
        """Acquire seats again."""
        self._check_serving()
        if not self._runtime().info.draining:
            return f"{self._core.node_id} is not drained"
        self._edge.draining = False
        self._runtime().set_draining(on=False)
        return "it takes its share of the seats again"

    async def relabel(self, changed: Mapping[str, str]) -> Mapping[str, str]:
        """Change labels until the process ends, and return all. An empty value removes one."""
        self._check_serving()
        for name, value in changed.items():
            if not is_filter(name):  # a placement rule could not refer to it
                rule = "use lower-case letters, digits and '_'"
                raise NodeRefused(f"{name[:MAX_QUOTED_CHARS]!r} is not a valid label name: {rule}")
            if value and (not value.isprintable() or value != value.strip()):
                raise NodeRefused(f"the value of {name} must be one line without outer spaces")
        labels = {**self._runtime().info.labels, **changed}
        labels = {name: value for name, value in sorted(labels.items()) if value}
        self._runtime().set_labels(labels)
        return labels

    def _check_serving(self) -> None:
        if self._core.stopping.is_set():
            raise NodeRefused(f"{self._core.node_id} is stopping; then repeat its `crewlet up`")

    def _now(self) -> float:
        return self._core.clock.monotonic()


def _has_died(session: Lease) -> bool:
    """Whether the node ended without announcing that it leaves.

    A deleted row has no revision and tells nothing, so it does not count.
    """
    return session.released and session.revision > 0 and LEAVING not in session.about


def _has_data(session: Lease) -> bool:
    """Whether the node has the role `data`. A node that lists no roles has all."""
    roles = session.about.get(ROLES, "").split()
    return not roles or "data" in roles
