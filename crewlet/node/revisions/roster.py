"""The stored list of seats that have mailboxes.

A record is written before the seat's mailboxes are created. It stays after the seat is removed,
because the company file no longer names the seat.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.coordination.archive import Archive
from crewlet.broker.coordination.store import SEATS, Conflict, Entry, Store
from crewlet.node.revisions.retirement import SeatRecord, decoded, encoded, present

WORK_S: Final = 30.0
"""The time limit for retiring one seat."""

WAIT_S: Final = 2 * WORK_S
"""How long a returning seat waits for its retirement to finish. A retiring mark that is unchanged
for this long was left by a node that died."""

LOOK_S: Final = 0.25

AT_A_TIME: Final = 64


class Known(Struct, frozen=True):
    """A record and the store revision (`stored`) for its next conditional write."""

    record: SeatRecord
    stored: int


class Roster:
    """The `seats` bucket. Every method raises StoreUnavailable if its result is unknown."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def all(self) -> Mapping[str, Known | None]:
        """All records by handle; None for one that this version cannot read."""
        return {entry.key: _known(entry) for entry in await self._store.list(SEATS)}

    async def others(self, handles: Collection[str]) -> dict[str, SeatRecord]:
        """The readable records of all other seats that are not retired. It reads only those."""
        store = self._store
        if isinstance(store, Archive):
            names = await store.names(SEATS, "")
            found = {name: await self.of(name) for name in names if name not in handles}
        else:
            found = {name: one for name, one in (await self.all()).items() if name not in handles}
        records = {name: known.record for name, known in found.items() if known}
        return {name: record for name, record in records.items() if record.state != "retired"}

    async def of(self, handle: str) -> Known | None:
        """The seat's record, or None if it is absent or unreadable."""
        entry = await self._store.get(SEATS, handle)
        return None if entry is None else _known(entry)

    async def write(self, handle: str, record: SeatRecord, after: Known | None) -> Known:
        """Replace `after`. Raises Conflict if the record has changed since."""
        value = encoded(record)
        if after is None:
            return Known(record, await self._store.create(SEATS, handle, value))
        return Known(record, await self._store.update(SEATS, handle, value, after.stored))

    async def register(self, handles: Iterable[str]) -> bool:
        """Mark these seats as present. Call this before creating their mailboxes.

        It clears a recorded absence, and waits for a retirement in progress. Returns whether the
        roster has any other seat that is not retired.
        """
        handles = dict.fromkeys(handles)
        entries = {entry.key: entry for entry in await self._store.list(SEATS)}
        missing = [handle for handle in handles if not _is_present(entries.get(handle))]
        limit = asyncio.Semaphore(AT_A_TIME)

        async def one(handle: str) -> None:
            async with limit:
                await self._present(handle, entries.get(handle))

        await asyncio.gather(*map(one, missing))
        others = (_known(entry) for handle, entry in entries.items() if handle not in handles)
        return any(known is not None and known.record.state != "retired" for known in others)

    async def _present(self, handle: str, entry: Entry | None) -> None:
        marked = -1
        until = 0.0
        while not _is_present(entry):
            known = None if entry is None else _known(entry)
            if known is not None and known.stored != marked:
                marked = known.stored
                until = self._clock.monotonic() + WAIT_S
            if _is_retiring(known) and self._clock.monotonic() < until:
                await asyncio.sleep(LOOK_S)
            elif await self._is_written(handle, entry):
                return
            entry = await self._store.get(SEATS, handle)

    async def _is_written(self, handle: str, entry: Entry | None) -> bool:
        value = encoded(present(self._clock.now()))
        try:
            if entry is None:
                await self._store.create(SEATS, handle, value)
            else:
                await self._store.update(SEATS, handle, value, entry.revision)
        except Conflict:
            return False
        return True


def _known(entry: Entry) -> Known | None:
    record = decoded(entry.value)
    return None if record is None else Known(record, entry.revision)


def _is_present(entry: Entry | None) -> bool:
    known = None if entry is None else _known(entry)
    return known is not None and known.record.state == "present"


def _is_retiring(known: Known | None) -> bool:
    return known is not None and known.record.state == "retiring"
