"""Stores the roster of the seats that have mailboxes.

A record is written before the seat's mailboxes are created. It stays after the seat is removed. The
company file no longer names the seat then, so the roster is how its mailboxes are found and, in the
end, deleted (crewlet.node.retire).
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.coordination.archive import Archive
from crewlet.broker.coordination.store import SEATS, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.node.revisions.retirement import SeatRecord, present

WORK_S: Final = 30.0
"""The time limit for retiring one seat."""

WAIT_S: Final = 2 * WORK_S
"""How long a seat that is added again waits for its retirement to finish.

A `retiring` record that is unchanged for this long was left by a node that died.
"""

RETIREMENT_POLL_S: Final = 0.25

MAX_CONCURRENT_WRITES: Final = 64

RECORDS: Final = StoreTable(SEATS, "{handle}", SeatRecord, until="for good", erasure="no_text")
"""The roster's rows. A seat whose row is unreadable still runs, and is never retired."""


class RosterEntry(Struct, frozen=True):
    """A record and the store revision (`stored`) for its next conditional write."""

    record: SeatRecord
    stored: int


class Roster:
    """The `seats` bucket. Every method raises StoreUnavailable if its result is unknown."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def all(self) -> Mapping[str, RosterEntry | None]:
        """All records by handle; None for one that this version cannot read."""
        return {key: _entry_of(row) for key, row in (await RECORDS.by_key(self._store)).items()}

    async def others(self, handles: Collection[str]) -> dict[str, SeatRecord]:
        """Return the readable records of the seats that are neither in `handles` nor retired."""
        store = self._store
        if isinstance(store, Archive):
            names = await store.names(SEATS, "")
            found = {name: await self.of(name) for name in names if name not in handles}
        else:
            found = {name: one for name, one in (await self.all()).items() if name not in handles}
        records = {name: known.record for name, known in found.items() if known}
        return {name: record for name, record in records.items() if record.state != "retired"}

    async def of(self, handle: str) -> RosterEntry | None:
        """The seat's record, or None if it is absent or unreadable."""
        with suppress(UnreadableRow):
            return _entry_of(await RECORDS.read(self._store, handle))
        return None

    async def write(
        self, handle: str, record: SeatRecord, after: RosterEntry | None
    ) -> RosterEntry:
        """Replace `after`. Raises Conflict if the record has changed since."""
        revision = 0 if after is None else after.stored
        return RosterEntry(record, await RECORDS.write(self._store, handle, record, revision))

    async def register(self, handles: Iterable[str]) -> bool:
        """Mark these seats as present. Call this before creating their mailboxes.

        It clears a recorded absence, and waits for a retirement in progress. Returns whether the
        roster has any other seat that is not retired.
        """
        handles = dict.fromkeys(handles)
        rows = await RECORDS.by_key(self._store)
        limit = asyncio.Semaphore(MAX_CONCURRENT_WRITES)

        async def mark_present(handle: str) -> None:
            async with limit:
                await self._mark_present(handle, rows.get(handle))

        # These need no write: they are present already, or unreadable and must not be replaced.
        settled = {key for key, row in rows.items() if not row or row.value.state == "present"}
        await asyncio.gather(*(mark_present(handle) for handle in handles if handle not in settled))
        others = (row for handle, row in rows.items() if row and handle not in handles)
        return any(row.value.state != "retired" for row in others)

    async def _mark_present(self, handle: str, row: Row[SeatRecord] | None) -> None:
        """Write the seat's record as present. `row` is the record as last read.

        If the seat is being retired, first wait for that to finish. Stop waiting if its record has
        not changed for WAIT_S.
        """
        seen_revision = 0
        until = 0.0
        while row is None or row.value.state != "present":
            if row is not None and row.revision != seen_revision:
                seen_revision = row.revision
                until = self._clock.monotonic() + WAIT_S
            record = present(self._clock.now())
            if row and row.value.state == "retiring" and self._clock.monotonic() < until:
                await asyncio.sleep(RETIREMENT_POLL_S)
            elif await RECORDS.try_write(self._store, handle, record, row.revision if row else 0):
                return
            row = await RECORDS.read(self._store, handle)


def _entry_of(row: Row[SeatRecord] | None) -> RosterEntry | None:
    return None if row is None else RosterEntry(row.value, row.revision)
