"""Opens a node's event store, so that it records each event that the node publishes.

A leaf is a node without storage. It sends its events to the cluster's members, which store them.
"""

import asyncio
import math
from contextlib import AsyncExitStack
from typing import Final

from actors.fleet.lease import Lease
from actors.fleet.spec import LEAVING, facts_of
from actors.system import VirtualTime
from crewlet.broker.retained import RetainsEvents
from crewlet.common.chores import Chore
from crewlet.node.core import NodeCore
from crewlet.storage.event_store.copies import RECORD_FOLDER, take_restored
from crewlet.storage.event_store.custody import Custody, CustodyReader
from crewlet.storage.event_store.custody_handover import Handover
from crewlet.storage.event_store.custody_staging import StagingFolder, StagingInMemory
from crewlet.storage.event_store.refill import Refill
from crewlet.storage.event_store.store import EventStore

HANDS_OVER: Final = "hands_over_events"
"""The fact in a leaf's session row that says that other nodes store its events."""


def open_record(core: NodeCore, closers: AsyncExitStack) -> EventStore:
    """Return a store that receives what the node publishes. Without a folder it is in memory."""
    data = core.data
    if data is not None:
        take_restored(data, core.node_id)
    virtual = isinstance(asyncio.get_running_loop(), VirtualTime)
    stream = core.settings.stream
    folder = None if data is None else data / RECORD_FOLDER
    days = math.ceil(stream.event_retention_hours / 24)
    store = EventStore(folder, core.clock, threads=not virtual, keep_days=days)
    closers.push_async_callback(store.stop)
    if stream.leaf is not None:
        hand_over(core, store, closers)
        return store
    if stream.cluster is not None and stream.cluster.leaf_port:
        take_custody(core, store, closers)
    core.queue.add_recorder(store.add)
    if data is not None and isinstance(core.broker, RetainsEvents):
        refill = Refill(store, core.broker, core.node_id)
        core.queue.on_unconfirmed(refill.look_for)
        core.chores.start(Chore("refill", refill.run, None, runs_until_cancelled=True), closers)
    return store


def hand_over(core: NodeCore, store: EventStore, closers: AsyncExitStack) -> None:
    """On a leaf, send what the node publishes to the members.

    Its own store keeps only the gaps: the periods in which events were lost.
    """
    folder = core.data and core.data / "handed-over"
    handover = Handover(core.broker, store.gaps, core.clock, folder)
    core.current.fixed_facts[HANDS_OVER] = "1"
    core.queue.add_recorder(handover.add)
    closers.push_async_callback(handover.finish)
    core.chores.start(handover.chore, closers)


def take_custody(core: NodeCore, store: EventStore, closers: AsyncExitStack) -> None:
    """On a member of the cluster, store the events that leaves hand over."""
    staging = StagingInMemory() if core.data is None else StagingFolder(core.data / "custody")
    custody = Custody(core.node_id, staging, core.broker.store, store)
    reader = CustodyReader(core.broker, custody, core.clock)
    closers.push_async_callback(reader.release)
    core.chores.start(Chore("custody", reader.run, None, runs_until_cancelled=True), closers)


def has_handed_over(session: Lease) -> bool:
    """Whether an ended session was that of a leaf that drained, so that members have its events."""
    return HANDS_OVER in facts_of(session) and LEAVING in session.about
