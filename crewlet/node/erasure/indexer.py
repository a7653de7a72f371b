"""Keeps a node's indexes for erasures up to date, so that an erasure has little left to read.

An erasure deletes a conversation's data, and finds it through two indexes. Each node indexes its
own event store. One node, the `leader`, also keeps the `Index` of the broker's events and rows
current. The work waits for a pause in the node's events.
"""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

from crewlet.broker.erasing import FollowsLogs
from crewlet.common.chores import Chore
from crewlet.framework.erasure import Eraser
from crewlet.node.erasure.index import Index
from crewlet.node.erasure.work import WorkRows
from crewlet.node.tasks.host import TaskHost
from crewlet.storage.event_store.store import EventStore

POLL_S: Final = 1.0
MAX_INDEX_DELAY_S: Final = 60.0
"""The indexes are updated once this node has written no event for POLL_S, or else this often."""

IDLE_POLL_S: Final = 10.0
"""Replaces POLL_S while no event waits for the indexes, so that an idle node seldom wakes."""

PRUNE_EVERY_S: Final = 3600.0


class Indexer:
    """Only a node with a data `folder` runs the `chore`.

    `with_files` returns the running nodes that have such a folder.
    """

    def __init__(
        self,
        tasks: TaskHost,
        record: EventStore,
        erasers: Callable[[], Sequence[Eraser]],
        with_files: Callable[[], Awaitable[set[str]]],
        folder: Path | None,
    ) -> None:
        self.chore = Chore("erasure-index", self._index_if_due, self._poll_s, first_s=2 * POLL_S)
        self._tasks = tasks
        self._record = record
        self._erasers = erasers
        self._with_files = with_files
        self._folder = folder
        self._index: Index | None = None
        self._count_at_last_poll = self._count_at_last_index = -1  # of this node's events
        self._indexed_s = self._pruned_s = tasks.clock.monotonic()

    def index(self) -> Index:
        """Return the node's index of the broker.

        Only a broker with `FollowsLogs` lets an index go on where it has stopped. For any other,
        each call returns a new index.
        """
        if self._index is not None:
            return self._index
        broker = self._tasks.broker
        tables = [one for eraser in self._erasers() for one in eraser.indexes]
        tables += WorkRows(broker.store).indexes
        if not isinstance(broker, FollowsLogs):
            return Index(broker, tables)
        self._index = Index(broker, tables, self._folder)
        return self._index

    async def stop(self) -> None:
        if self._index is not None:
            await self._index.close()

    async def leader(self) -> str:
        """Return the node that follows the broker in the background, and so leads new erasures.

        If all nodes followed it, each would read the turns of the whole fleet.
        """
        return min(await self._with_files(), default=self._tasks.node_id)

    async def prune_if_due(self) -> None:
        now_s = self._tasks.clock.monotonic()
        if self._index is not None and now_s >= self._pruned_s + PRUNE_EVERY_S:
            self._pruned_s = now_s
            await self._index.prune()

    def _poll_s(self) -> float:
        return IDLE_POLL_S if self._count_at_last_index == self._count_at_last_poll else POLL_S

    async def _index_if_due(self) -> None:
        tasks = self._tasks
        health, now_s = self._record.health(), tasks.clock.monotonic()
        has_new_events = health.written != self._count_at_last_index
        is_quiet = health.written == self._count_at_last_poll
        self._count_at_last_poll = health.written
        is_due = (has_new_events and is_quiet) or now_s >= self._indexed_s + MAX_INDEX_DELAY_S
        if health.state == "full" or not is_due:
            return
        self._count_at_last_index, self._indexed_s = health.written, now_s
        await self._record.index_mentions()
        leads = isinstance(tasks.broker, FollowsLogs) and await self.leader() == tasks.node_id
        # Catching up costs requests for each table. Skip it if there is no new event, because then
        # no turn has written rows either.
        if leads and await self.index().is_behind_events():
            await self.index().catch_up()
        await self.prune_if_due()
