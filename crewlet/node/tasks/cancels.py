"""The stored cancels of one seat, as its owner has them under one lease.

A cancel has a row for as long as a message of its task may come. The owner reads the rows once, so
a turn pays for no read.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

import msgspec
import structlog
from msgspec import Struct, structs

from actors.fleet.lease import SeatLease
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Conflict, Store
from crewlet.errors import StoreUnavailable
from crewlet.turns.attempt import STOPPED
from crewlet.turns.ledger import Result

CANCELS: Final = Bucket("cancels", log=OWNERSHIP)

_TOMBSTONES: Final = structs.replace(CANCELS, age_s=24 * 3600.0)

KEPT: Final = timedelta(hours=1)
"""Covers a send, a release or the end of a run that is still on its way to the inbox."""

SAME_TASK: Final = timedelta(days=6)
"""An id is free for a new task after seven days at the earliest."""

log = structlog.get_logger(__name__)


class Cancel(Struct, frozen=True):
    """`id` is the task's own id, and `by` the caller, if it has a name."""

    id: str
    by: str
    at: datetime

    def is_outdated(self, at: datetime) -> bool:
        """Whether a task with its id, sent at this time, would be a new one."""
        return self.at + SAME_TASK < at

    @property
    def result(self) -> Result:
        return Result(STOPPED, reason=f"cancelled by {self.by}" if self.by else "cancelled")


class SeatCancels:
    """`rows` are by the ids of the tasks' events. Methods raise StoreUnavailable.

    A removed seat has no owner. Any node acts for it, without a `lease`."""

    def __init__(self, store: Store, handle: str, lease: SeatLease | None) -> None:
        self.handle = handle
        self.lease = lease
        self.fence = None if lease is None else lease.fence
        self.rows: dict[str, Cancel] = {}
        self.unfinished: set[str] = set()
        """The cancels whose tasks may still lack their result, or have something open."""
        self.changed = asyncio.Event()
        self.is_current = False
        self._store = store
        self._reading = asyncio.Lock()

    async def load(self) -> None:
        """Read the rows, unless this is done."""
        async with self._reading:
            if self.is_current:
                return
            prefix = f"{self.handle}."
            for entry in await self._store.list(CANCELS, prefix):
                try:
                    cancel = msgspec.json.decode(entry.value, type=Cancel)
                except msgspec.MsgspecError:
                    log.error("cancel_unreadable", key=entry.key)
                else:
                    self.remember(entry.key.removeprefix(prefix), cancel)
            self.is_current = True

    async def store(self, task: str, cancel: Cancel) -> None:
        """Write the row, which counts here from `remember` on. Raises Fenced too."""
        key, value = f"{self.handle}.{task}", msgspec.json.encode(cancel)
        try:
            with suppress(Conflict):
                if self.fence is None:
                    await self._store.create(CANCELS, key, value)
                else:
                    await self._store.record(CANCELS, {key: value}, self.fence)
        except StoreUnavailable:
            self.is_current = False  # the row may be stored
            self.changed.set()
            raise

    async def remove(self, task: str) -> None:
        await self._store.delete(_TOMBSTONES, f"{self.handle}.{task}")
        self.rows.pop(task, None)
        self.unfinished.discard(task)

    async def remove_if_outdated(self, task: str, at: datetime) -> None:
        if (cancel := self.rows.get(task)) is not None and cancel.is_outdated(at):
            await self.remove(task)

    def remember(self, task: str, cancel: Cancel) -> None:
        self.rows.setdefault(task, cancel)
        self.unfinished.add(task)
        self.changed.set()


async def forget_seat(store: Store, handle: str) -> None:
    """Delete the cancels of a retired seat, whose messages are gone."""
    for entry in await store.list(CANCELS, f"{handle}."):
        await store.delete(_TOMBSTONES, entry.key)
