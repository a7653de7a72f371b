"""The stored cancels of one seat, as its owner has them under one lease.

A cancel has a row that does not expire, because a held seat keeps the task's message for longer
than the ledger keeps its result. The owner reads the rows once, so a turn pays for no read.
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

_TOMBSTONES: Final = structs.replace(CANCELS, age_s=3600.0)

KEPT: Final = timedelta(hours=1)
"""Covers a send, a release or the end of a run that is still on its way to the inbox."""

KEPT_FOR_REPLIES: Final = timedelta(days=6)
"""A colleague may answer late. After seven days the id is free for a new task."""

log = structlog.get_logger(__name__)


class Cancel(Struct, frozen=True):
    """`id` is the task's own id, and `by` the caller, if it has a name."""

    id: str
    by: str
    at: datetime

    def is_outdated(self, at: datetime) -> bool:
        """Whether a task with its id, sent at this time, would be a new one."""
        return self.at + KEPT_FOR_REPLIES < at

    @property
    def result(self) -> Result:
        return Result(STOPPED, reason=f"cancelled by {self.by}" if self.by else "cancelled")


class SeatCancels:
    """`rows` are by the ids of the tasks' events. Methods raise StoreUnavailable."""

    def __init__(self, store: Store, handle: str, lease: SeatLease) -> None:
        self.handle = handle
        self.lease = lease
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
        row = {f"{self.handle}.{task}": msgspec.json.encode(cancel)}
        try:
            with suppress(Conflict):
                await self._store.record(CANCELS, row, self.lease.fence)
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
