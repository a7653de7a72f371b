"""Reads and conditionally writes the rows of runs in the coordination store."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence

import msgspec
import structlog
from msgspec import Struct

from crewlet.broker.coordination.store import RUNS, Entry, Store, update_row
from crewlet.errors import CrewletError
from crewlet.turns.runs.state_machine import Run

log = structlog.get_logger(__name__)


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
        """The row, or None if it is absent or unreadable."""
        entry = await self._store.get(RUNS, key_of(handle, run_id))
        return None if entry is None else _decoded(entry)

    async def list(self, handle: str = "") -> Sequence[StoredRun]:
        """The rows of one seat or of all seats, oldest first."""
        entries = await self._store.list(RUNS, f"{handle}." if handle else "")
        stored = [found for entry in entries if (found := _decoded(entry)) is not None]
        return sorted(stored, key=lambda one: (one.run.opened_at, one.run.run_id))

    async def create(self, run: Run) -> StoredRun:
        """Create the row. Raises Conflict if it exists."""
        key = key_of(run.handle, run.run_id)
        return StoredRun(run, await self._store.create(RUNS, key, msgspec.json.encode(run)))

    async def write(self, before: StoredRun, run: Run) -> StoredRun:
        """Replace the row. Raises Conflict if it has changed since `before` was read."""
        key = key_of(run.handle, run.run_id)
        value = msgspec.json.encode(run)
        return StoredRun(run, await self._store.update(RUNS, key, value, before.revision))

    async def update(
        self,
        handle: str,
        run_id: str,
        change: Callable[[StoredRun | None], tuple[Run, bool]],
        tries: int,
    ) -> StoredRun:
        """`update_row` for one run. `change` gets None if the row is absent or unreadable."""
        updated = await update_row(
            self._store,
            RUNS,
            key_of(handle, run_id),
            lambda entry: change(None if entry is None else _decoded(entry)),
            tries=tries,
            what=f"run {run_id} of {handle}",
        )
        return StoredRun(updated.value, updated.revision)

    async def delete(self, stored: StoredRun) -> None:
        """Delete a row whose end was published. Raises HoldsReply if it has an untaken reply."""
        run = stored.run
        if run.outbox is not None:
            raise HoldsReply(f"run {run.run_id} of {run.handle} has a reply that was not taken")
        if not run.told:
            raise ValueError(f"run {run.run_id} of {run.handle} is not over")
        await self._store.delete(RUNS, key_of(run.handle, run.run_id))


def key_of(handle: str, run_id: str) -> str:
    """The store key of a run. Run ids are arbitrary text, so they are hashed."""
    return f"{handle}.{hashlib.sha256(run_id.encode()).hexdigest()[:32]}"


def _decoded(entry: Entry) -> StoredRun | None:
    """Decode a row. An unreadable one, perhaps from a later version, is logged and skipped."""
    try:
        return StoredRun(msgspec.json.decode(entry.value, type=Run), entry.revision)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        log.error("run_row_unreadable", key=entry.key, error=str(error))
        return None
