"""Builds a node's `FleetHistory`, and answers the history questions of the other nodes.

Each node stores only its own events. So a read of the history asks every node and joins the
answers.
"""

from contextlib import AsyncExitStack
from typing import Final

from actors.machines.lease_cache import LeaseCache
from crewlet import topics
from crewlet.broker.ask_node import ask_node
from crewlet.node.core import NodeCore
from crewlet.node.data_folder import DataFolder
from crewlet.node.stores.record import has_handed_over
from crewlet.storage.event_store.rows import micros
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.history.coverage import Member
from crewlet.storage.history.local import LocalHistory
from crewlet.storage.history.reader import FleetHistory
from crewlet.storage.history.roster import Departures
from crewlet.storage.history.scatter import Scatter
from crewlet.storage.history.wire import SECOND

DEPARTURES: Final = "departures.json"
"""The file that remembers when nodes have left, so that a read knows whose events it lacks."""


def subject_of(node_id: str) -> str:
    return topics.question(f"history.{node_id}")


async def start_history(
    core: NodeCore,
    record: EventStore,
    leases: LeaseCache,
    folder: DataFolder | None,
    closers: AsyncExitStack,
) -> FleetHistory:
    """Start answering other nodes, and return the reader of the whole fleet's history.

    Call this before the node takes its lease, because from then on the others ask it.
    """
    local = LocalHistory(record, core.clock.monotonic)
    departures = Departures(None if folder is None else folder.path / DEPARTURES)

    def members() -> list[Member]:
        """Return the nodes that a read must cover: this one, the live ones and departed ones."""
        others = [lease for lease in leases.sessions() if lease.node != core.node_id]
        # The wall-clock time at which the monotonic clock was 0, to convert `seen_at`.
        started = micros(core.clock.now()) - int(core.clock.monotonic() * SECOND)
        ended = (
            (lease.node, lease.epoch, started + int(leases.seen_at(lease.node) * SECOND))
            for lease in others
            if lease.released and not has_handed_over(lease)
        )
        present = (Member(lease.node) for lease in others if not lease.released)
        return [Member(core.node_id), *present, *departures.members(ended)]

    async def send(peer: str, body: bytes, within_s: float) -> bytes:
        return await ask_node(core.broker, subject_of(peer), body, within_s)

    def unit_of(handle: str) -> str:
        seat = core.company.seat(handle)
        return "" if seat is None else "/".join(seat.unit_path)

    served = await core.broker.serve(subject_of(core.node_id), local.serve)
    closers.push_async_callback(served.close)
    # `members` also saves the departures. Call it at the stop, in case no read has done so.
    closers.callback(members)
    return FleetHistory(
        lambda: Scatter(core.node_id, local, send, core.clock, members(), record.keep_days),
        core.clock.monotonic,
        unit_of,
        lambda: core.company.integrations.names(),  # noqa: PLW0108 - a revision replaces it
    )
