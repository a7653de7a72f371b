"""Stores the result of a run that is reported before its turn has returned `Suspend`.

No task is known for such a result yet. So it is stored by the run's id, and counts for the first
task that opens this run, provided that the task had been sent by then. Without that rule, a late
repeat of one task's "yes" would answer next week's task with the same run id.
"""

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Final

import structlog
from msgspec import Struct

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.turns.runs.state_machine import Ended, Run
from crewlet.turns.runs.store import key_of

BEFORE_TASK: Final = timedelta(minutes=15)
"""How long before its task a result for a new run id may be sent."""

log = structlog.get_logger(__name__)


class EarlyResult(Struct, frozen=True):
    """The `end` of the run `run_id`. If that id has been used, `after` is when that run ended."""

    run_id: str
    end: Ended
    after: datetime | None = None

    def is_for(self, run: Run) -> bool:
        """Whether this ends the run. A model's turn records no tasks, and so takes any result."""
        at = self.end.notice.at
        if self.after is None:
            return min((task.at for task in run.origin.tasks), default=at) <= at + BEFORE_TASK
        return any(self.after <= task.at <= at for task in run.origin.tasks)


EARLY: Final = StoreTable(
    Bucket("early", log=OWNERSHIP),
    "{handle}.{digest}.{event}",
    EarlyResult,
    until="its run is opened, or no task that was sent before it can run",
    erasure="delete",
)

MAX_RESULTS_PER_RUN: Final = 100
"""The most early results for one run id. Later ones are dropped."""

SPARE_IDS: Final = 100
"""A seat's run ids are read again once their number has doubled, and grown by so many more."""


class EarlyResults:
    """The early results of this node's seats. Methods raise StoreUnavailable.

    Only a seat's owner writes them, so it knows their run ids, and `Suspend` needs no read.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._ids: dict[str, set[str]] = {}
        self._reload_at: dict[str, int] = {}  # by seat, a size of its `_ids`

    async def load(self, handle: str) -> None:
        rows = await EARLY.readable(self._store, f"{handle}.")
        self._ids[handle] = {row.value.run_id for row in rows}
        self._reload_at[handle] = 2 * len(rows) + SPARE_IDS

    async def add(self, handle: str, result: EarlyResult) -> None:
        """Calls for one seat must not overlap."""
        if len(self._ids.get(handle, ())) >= self._reload_at.get(handle, SPARE_IDS):
            await self.load(handle)  # any node may have swept results, and none tells this one
        self._ids.setdefault(handle, set()).add(result.run_id)
        if len(await self._rows(handle, result.run_id)) < MAX_RESULTS_PER_RUN:
            key = key_of(key_of(handle, result.run_id), result.end.notice.id)
            await EARLY.try_write(self._store, key, result)

    async def first_for(self, run: Run) -> Ended | None:
        """Return the first stored result that ends this run."""
        rows = await self._rows(run.handle, run.run_id)
        return next((row.value.end for row in rows if row.value.is_for(run)), None)

    async def erase(self, handle: str, run_id: str) -> None:
        """Erase the results for a run that has ended."""
        for row in await self._rows(handle, run_id):
            await EARLY.discard(self._store, row.key, row.revision)
        self._ids.get(handle, set()).discard(run_id)

    async def _rows(self, handle: str, run_id: str) -> list[Row[EarlyResult]]:
        if run_id not in self._ids.get(handle, ()):
            return []
        rows = await EARLY.readable(self._store, f"{key_of(handle, run_id)}.")
        return sorted(rows, key=lambda row: row.revision)


async def erase_unclaimed(store: Store, is_needed: Callable[[str, datetime], bool]) -> None:
    """Erase the results that no task can take. Raises StoreUnavailable.

    `is_needed(handle, at)` says whether the seat may have a task that was sent until `at`.
    """
    for row in await EARLY.readable(store):
        handle = row.key.partition(".")[0]
        if not is_needed(handle, row.value.end.notice.at + BEFORE_TASK):
            log.warning("run_result_unclaimed", seat=handle, run=row.value.run_id)
            await EARLY.discard(store, row.key, row.revision)
