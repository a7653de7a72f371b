"""Stores which tasks of a seat are cancelled, and keeps a copy on the node that runs the seat.

A cancelled task's message stays in the inbox. When that message is delivered, the node finds the
cancel here and drops the message. So a cancel is kept for as long as a message of its task may
come. The node reads the rows only once after it acquires the seat, so that a turn needs no read.
"""

import asyncio
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct

from actors.fleet.lease import SeatLease
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Conflict, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.errors import StoreUnavailable
from crewlet.turns.attempt import STOPPED
from crewlet.turns.ledger.store import Result

CANCELS: Final = Bucket("cancels", log=OWNERSHIP)


KEPT: Final = timedelta(hours=1)
"""The least time for which a cancel is kept. A message may still be on its way to the inbox."""

SAME_TASK: Final = timedelta(days=6)
"""A message that is sent this long after a cancel is a new task with the same id.

An id is free again only seven days after its task has ended.
"""


class Cancel(Struct, frozen=True):
    """The request to cancel the task `id`. `by` is the caller, if it has a name."""

    id: str
    by: str
    at: datetime

    def is_outdated(self, at: datetime) -> bool:
        """Whether a task that has this id and was sent at `at` is newer than the cancelled one."""
        return self.at + SAME_TASK < at

    @property
    def result(self) -> Result:
        return Result(STOPPED, reason=f"cancelled by {self.by}" if self.by else "cancelled")


ROWS: Final = StoreTable(
    CANCELS, "{handle}.{event}", Cancel, until="its task has ended", erasure="no_text"
)

_TOMBSTONES: Final = ROWS.aged(24 * 3600.0)


class SeatCancels:
    """A copy of one seat's stored cancels, in `rows` by the task's event id.

    `is_current` says that the copy is loaded. `changed` is set when `unfinished` has grown, or the
    copy must be loaded again. `lease` is None for a removed seat: that has no owner, so any node
    may act for it. Methods raise StoreUnavailable, and their `task` is an event id.
    """

    def __init__(self, store: Store, handle: str, lease: SeatLease | None) -> None:
        self.handle = handle
        self.lease = lease
        self.fence = None if lease is None else lease.fence
        self.rows: dict[str, Cancel] = {}
        self.unreadable: set[str] = set()
        """The event ids of the tasks whose stored cancel could not be decoded."""
        self.unfinished: set[str] = set()
        """The event ids of cancelled tasks that may still lack their result, or have a run open."""
        self.changed = asyncio.Event()
        self.is_current = False
        self._store = store
        self._reading = asyncio.Lock()

    async def load(self) -> None:
        """Read the stored cancels into the copy, unless it is current."""
        async with self._reading:
            if self.is_current:
                return
            prefix = f"{self.handle}."
            for key, row in (await ROWS.by_key(self._store, prefix)).items():
                if row is None:
                    self.unreadable.add(key.removeprefix(prefix))
                else:
                    self.remember(key.removeprefix(prefix), row.value)
            self.is_current = True

    async def read_again(self, tasks: set[str]) -> None:
        """Retry the rows that `load` could not decode, for these tasks.

        Raises UnreadableRow if one still cannot be decoded.
        """
        for task in self.unreadable & tasks:
            if cancel := await ROWS.get(self._store, f"{self.handle}.{task}"):
                self.remember(task, cancel)
            self.unreadable.discard(task)

    async def store(self, task: str, cancel: Cancel) -> None:
        """Write the cancel to the store. Also raises Fenced.

        The copy in `rows` is unchanged until the caller calls `remember`.
        """
        key = f"{self.handle}.{task}"
        try:
            with suppress(Conflict):  # the task has a cancel already
                if self.fence is None:
                    await ROWS.write(self._store, key, cancel)
                else:
                    await self._store.record(CANCELS, {key: ROWS.codec.encode(cancel)}, self.fence)
        except StoreUnavailable:
            self.is_current = False  # the row may be stored
            self.changed.set()
            raise

    async def remove(self, task: str) -> None:
        await _TOMBSTONES.delete(self._store, f"{self.handle}.{task}")
        self.rows.pop(task, None)
        self.unfinished.discard(task)

    async def remove_if_outdated(self, task: str, at: datetime) -> None:
        """Remove the cancel if a task that was sent `at` is a new one with the same id."""
        if (cancel := self.rows.get(task)) is not None and cancel.is_outdated(at):
            await self.remove(task)

    def remember(self, task: str, cancel: Cancel) -> None:
        """Add a stored cancel to the copy, as one that has yet to be carried out."""
        self.rows.setdefault(task, cancel)
        self.unfinished.add(task)
        self.changed.set()


async def forget_seat(store: Store, handle: str) -> None:
    """Delete the cancels of a retired seat, whose messages are gone."""
    for key in await ROWS.keys(store, f"{handle}."):
        await _TOMBSTONES.delete(store, key)
