"""Migration: reads the facts from which `returned.py` decides whether a timer's task has ended.

A timer is the stored time at which a delayed task is due, or a task expires. Older releases could
bring a deleted timer back, which would run its task again.
"""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

from msgspec import structs

from crewlet import topics
from crewlet.broker.coordination.archive import KeepsReplaced
from crewlet.broker.coordination.store import TASKS, Bucket
from crewlet.broker.coordination.table import Row
from crewlet.broker.peeking import PeeksFurther
from crewlet.broker.port import CompanyBroker, Waiting
from crewlet.errors import CorruptEvent
from crewlet.events import decode
from crewlet.events.bodies.tasks import expiry_of
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.tasks.owner import EXPIRED
from crewlet.node.tasks.rows import TaskRow
from crewlet.node.tasks.upgrade.returned import MARGIN, Evidence
from crewlet.node.timer_rows import Timer
from crewlet.turns.ledger.store import WORKED, Ledger, begun_key, ledger_key
from crewlet.turns.messages.cancelled import CANCELLED

MAX_PEEKED: Final = 100


def late_row(timer: Timer) -> TaskRow:
    """Return the row that 0.9.1 wrote at its start for an overdue delayed task.

    Unlike the row that a send writes, it has no id.
    """
    return TaskRow(timer.handle, due_at=timer.at)


class EvidenceReader:
    """Reads the `Evidence` about timers. Methods raise StoreUnavailable or Unavailable.

    `cancels` and `cancelled` are all keys of the buckets of those names, so that most timers cost
    no read there.
    """

    def __init__(
        self,
        broker: CompanyBroker,
        store: KeepsReplaced,
        cancels: Collection[str],
        cancelled: Collection[str],
    ) -> None:
        self._broker = broker
        self._store = store
        self._cancels = cancels
        self._cancelled = cancelled
        self._oldest: dict[str, tuple[Sequence[Waiting], bool]] = {}
        self._peeking = asyncio.Lock()

    async def is_cancelled(self, timer: Timer, revision: int) -> bool:
        """Whether the task was cancelled after the timer was written.

        A cancel that has been deleted since counts too, if the store still has its old value.
        """
        rows: tuple[tuple[Bucket, str, Collection[str]], ...] = (
            (CANCELS, f"{timer.handle}.{timer.event_id}", self._cancels),
            (CANCELLED, ledger_key(timer.handle, timer.event_id), self._cancelled),
        )
        for bucket, key, keys in rows:
            for write in await self._store.writes(bucket, key) if key in keys else ():
                if not write.entry.gone and write.entry.revision > revision:
                    return True
        return False

    async def completed(
        self, evidence: Evidence, timer: Timer, row: Row[TaskRow] | None
    ) -> Evidence:
        """Return `evidence` with the task's `row`, and the facts that this kind of timer needs."""
        evidence = structs.replace(evidence, row=None if row is None else row.value)
        if timer.kind == "due":
            return structs.replace(evidence, renewed_at=await self._renewed_at(timer, evidence.row))
        is_active = not evidence.is_deleted and not evidence.is_cancelled
        is_in_inbox = await self._is_in_inbox(timer, evidence.row) if is_active else None
        may_wait = is_active and is_in_inbox is not False
        return structs.replace(
            evidence,
            is_in_inbox=is_in_inbox,
            has_begun=may_wait and await self._has_begun(timer),
            expired_before_sent=not may_wait and await self._expired_before_sent(timer, row),
        )

    async def _renewed_at(self, timer: Timer, row: TaskRow | None) -> datetime | None:
        """Return when a starting node of 0.9.1 wrote the row, or None if it is no `late_row`."""
        if row != late_row(timer):
            return None
        writes = await self._store.writes(TASKS, timer.event_id)
        return writes[-1].at if writes else None

    async def _has_begun(self, timer: Timer) -> bool:
        return await Ledger(self._store).has(timer.handle, begun_key(timer.event_id))

    async def _is_in_inbox(self, timer: Timer, row: TaskRow | None) -> bool | None:
        """Whether the timer's task is in its seat's inbox. None if that cannot be told."""
        if row is not None and row.position and isinstance(self._broker, PeeksFurther):
            inbox = topics.inbox_of(timer.handle)
            return _has_task(await self._broker.peek_after(inbox, row.position - 1, 1), timer)
        # A task whose row has expired was sent long ago, so it is among the oldest messages.
        oldest, is_whole = await self._oldest_of(timer.handle)
        if _has_task(oldest, timer):
            return True
        return False if is_whole else None

    async def _oldest_of(self, handle: str) -> tuple[Sequence[Waiting], bool]:
        """Return the inbox's first messages, and whether it has no others."""
        async with self._peeking:
            if handle not in self._oldest:
                inbox = topics.inbox_of(handle)
                oldest = await self._broker.peek(inbox, MAX_PEEKED)
                is_whole = not oldest
                if oldest and isinstance(self._broker, PeeksFurther):
                    is_whole = not await self._broker.peek_after(inbox, oldest[-1].position, 1)
                self._oldest[handle] = (oldest, is_whole)
            return self._oldest[handle]

    async def _expired_before_sent(self, timer: Timer, row: Row[TaskRow] | None) -> bool:
        """Whether the id had the result "expired" well before the task's row was written.

        Then the old timer has expired the id, and a later task with that id never ran.
        """
        if row is None:
            return False
        result = await WORKED.read(self._store, ledger_key(timer.handle, timer.event_id))
        if result is None or result.revision > row.revision:
            return False
        # A task that expires at its release gets its result a moment before its row.
        expired_at = result.value.completed_at if result.value.result == EXPIRED else None
        writes = await self._store.writes(TASKS, timer.event_id) if expired_at else ()
        return expired_at is not None and bool(writes) and expired_at + MARGIN < writes[0].at


def _has_task(messages: Sequence[Waiting], timer: Timer) -> bool:
    """Whether the timer's task is among the messages.

    The expiry must match too, because a later task may have the same id.
    """
    for message in messages:
        with suppress(CorruptEvent):
            task = decode(message.body)
            if task.id == timer.event_id and expiry_of(task) == timer.at:
                return True
    return False
