"""Decides whether a task's id may be used again, and erases the old task's rows if so.

An id is free seven days after its task has ended. The periodic sweep erases such rows too, but it
may run hours later. Without this check, a send in those hours would be turned away as a repeat.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

from crewlet import topics
from crewlet.broker.port import CompanyBroker
from crewlet.node.tasks.open_work import open_work
from crewlet.node.tasks.rows import ROWS, TaskRow
from crewlet.node.timer_rows import TimerRows
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.ledger.store import Ledger

KEPT: Final = timedelta(days=7)
"""How long the rows of a task or a turn are kept after its end."""


class TaskIds:
    """Looks up task ids. Methods raise StoreUnavailable or a BrokerError, and may be repeated."""

    def __init__(self, broker: CompanyBroker) -> None:
        self._broker = broker
        self._store = broker.store
        self._ledger = Ledger(broker.store)

    async def is_forgotten(self, event_id: str, row: TaskRow, now: datetime) -> bool:
        """Whether the id is free: its task ended over seven days ago, and left no message."""
        if row.at is None or now < row.at + KEPT:
            return False
        worked = await self._ledger.with_result(row.handle, event_id)
        if worked is not None and (worked.result is None or now < worked.completed_at + KEPT):
            return False
        if (worked is None and (row.dead_letter or row.due_at)) or await self._may_wait(row):
            return False
        if worked is not None:
            # If a cancelled task had asked a colleague, the reply may still come. That is left to
            # the sweep, which can tell.
            inquiries = InquiryStore(self._store)
            return not (row.cancelled and await inquiries.of(row.handle, [event_id]))
        # Rare: the task has no result. Either its message has moved in the inbox, or a sweep was
        # interrupted after it had erased the result. Only a search of all open work can tell.
        is_open = event_id in (await open_work(self._broker)).ids
        return not is_open and await self._ledger.with_result(row.handle, event_id) is None

    async def _may_wait(self, row: TaskRow) -> bool:
        """Whether the inbox still has a message that is as old as the task's."""
        oldest = await self._broker.peek(topics.inbox_of(row.handle), 1)
        return any(message.position <= row.position for message in oldest)

    async def take(self, event_id: str, now: datetime) -> TaskRow | None:
        """Return the row of the task that has this id, or None if the id is free.

        If the id's earlier task is forgotten, this erases that task's rows and returns None.
        """
        if (row := await ROWS.read(self._store, event_id)) is None:
            return None
        if not await self.is_forgotten(event_id, row.value, now):
            return row.value
        handle = row.value.handle
        await TimerRows(self._store).delete_before(handle, event_id, row.revision)
        await self._ledger.erase_before(handle, event_id, now - KEPT)
        await InquiryStore(self._store).unlink(handle, event_id)
        await ROWS.discard(self._store, event_id, row.revision)
        return None
