"""Opens a node's event store and connects it to the publisher and the broker."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Final

from actors.system import VirtualTime
from crewlet.broker.retained import Retaining
from crewlet.node.custody import hand_over, take_custody
from crewlet.record.refill import Refill
from crewlet.record.store import EventStore

if TYPE_CHECKING:
    from crewlet.node.node import Node

FOLDER: Final = "record"


def open_record(node: Node, data: Path | None, closers: AsyncExitStack) -> EventStore:
    """Return a store that receives what the node publishes. Without `data` it is in memory."""
    virtual = isinstance(asyncio.get_running_loop(), VirtualTime)
    store = EventStore(None if data is None else data / FOLDER, node.clock, threads=not virtual)
    closers.push_async_callback(store.stop)
    stream = node.settings.stream
    if stream.leaf is not None:
        hand_over(node, store, data, closers)
        return store
    if stream.cluster is not None and stream.cluster.leaf_port:
        take_custody(node, store, data, closers)
    node.queue.add_recorder(store.add)
    if data is not None and isinstance(node.broker, Retaining):
        refill = Refill(store, node.broker, node.node_id)
        closers.push_async_callback(_cancel, asyncio.create_task(refill.run(), name="refill"))
    return store


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait([task])
