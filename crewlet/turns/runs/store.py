"""Reads and conditionally writes the rows of long runs: work that outlasts its turn."""

import hashlib
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct

from crewlet.broker.coordination.store import RUNS, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.errors import CrewletError
from crewlet.turns.runs.state_machine import Run

ROWS: Final = StoreTable(
    RUNS, "{handle}.{digest}", Run, until="its retention has passed", erasure="delete"
)


class HoldsReply(CrewletError):
    """The row cannot be deleted, because it has a reply that was not taken."""

    code = "holds_reply"
    blame = "caller"


class StoredRun(Struct, frozen=True):
    """A run and the revision for its next conditional write."""

    run: Run
    revision: int


class RunStore:
    """The `runs` bucket. After StoreUnavailable the result is unknown and a retry is safe."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def get(self, handle: str, run_id: str) -> StoredRun | None:
        row = await ROWS.read(self._store, key_of(handle, run_id))
        return None if row is None else StoredRun(row.value, row.revision)

    async def list(self, handle: str = "") -> Sequence[StoredRun]:
        """The rows of one seat, or the readable ones of all seats; oldest first."""
        rows = await (
            ROWS.rows(self._store, f"{handle}.") if handle else ROWS.readable(self._store)
        )
        stored = (StoredRun(row.value, row.revision) for row in rows)
        return sorted(stored, key=lambda one: (one.run.opened_at, one.run.run_id))

    async def create(self, run: Run) -> StoredRun:
        """Create the row. Raises Conflict if it exists."""
        return await self.write(StoredRun(run, 0), run)

    async def write(self, before: StoredRun, run: Run) -> StoredRun:
        """Replace the row. Raises Conflict if it has changed since `before` was read."""
        key = key_of(run.handle, run.run_id)
        return StoredRun(run, await ROWS.write(self._store, key, run, before.revision))

    async def update(
        self, handle: str, run_id: str, change: Callable[[Run | None], Run], *, touch: bool
    ) -> StoredRun:
        """Read a run, apply `change` and write the result, starting again after a conflict.

        With `touch`, the row is written even if it is unchanged.
        """
        row = await ROWS.change(self._store, key_of(handle, run_id), change, None, touch=touch)
        assert row.value is not None
        return StoredRun(row.value, row.revision)

    async def delete(self, stored: StoredRun) -> None:
        """Delete a row whose end was published. Raises HoldsReply if it has an untaken reply."""
        run = stored.run
        if run.outbox is not None:
            raise HoldsReply(f"run {run.run_id} of {run.handle} has a reply that was not taken")
        if not run.told:  # its end is not published yet
            raise ValueError(f"run {run.run_id} of {run.handle} is not over")
        await ROWS.delete(self._store, key_of(run.handle, run.run_id))


def key_of(handle: str, run_id: str) -> str:
    """The store key of a run. Run ids are arbitrary text, so they are hashed."""
    return f"{handle}.{hashlib.sha256(run_id.encode()).hexdigest()[:32]}"
