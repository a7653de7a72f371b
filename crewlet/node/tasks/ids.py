"""Decides whether a task's id may be used again, and erases the old task's rows if so.

An id is free seven days after its task has ended. The periodic sweep erases such rows too, but it
may run hours later. Without this check, a send in those hours would be turned away as a repeat.
"""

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
        # `row.at` is when the task was sent, or last put into the inbox. Only rows of older
        # releases lack it, and their age is unknown.
        if row.at is None or now < row.at + KEPT:
            return False
        # The ledger records finished turns. Its row for a task has the task's result, or no
        # result while the task's turn is suspended.
        ledger_row = await self._ledger.with_result(row.handle, event_id)
        if ledger_row is not None:
            is_suspended = ledger_row.result is None
            if is_suspended or now < ledger_row.completed_at + KEPT:
                return False
        elif row.dead_letter or row.due_at:
            return False  # it has not ended: a person may retry it, or it is still delayed
        # The task may still wait for its turn. Or it has ended and left a message, such as a second
        # copy, which the seat skips only while the task's rows exist.
        if await self._may_be_in_inbox(row):
            return False
        if ledger_row is not None:
            # If a cancelled task had asked a colleague, the reply may still come. Keep the id until
            # the sweep, which searches all unfinished work for such a reply.
            inquiries = InquiryStore(self._store)
            return not (row.cancelled and await inquiries.of(row.handle, [event_id]))
        # Rare: the task has no result, and no message at `row.position`. Either a failed attempt
        # has put its message at the back of the inbox, or a sweep was interrupted after it had
        # erased the result. Only a search of all unfinished work can tell which.
        if event_id in (await open_work(self._broker)).ids:
            return False
        # The task may have ended during that search, so look for its result again.
        return await self._ledger.with_result(row.handle, event_id) is None

    async def _may_be_in_inbox(self, row: TaskRow) -> bool:
        """Whether the inbox's oldest message is the task's own, or was stored before it."""
        oldest = await self._broker.peek(topics.inbox_of(row.handle), 1)
        return any(message.position <= row.position for message in oldest)

    async def take(self, event_id: str, now: datetime) -> TaskRow | None:
        """Free the id for a new task and return None, or return the row of the task that keeps it.

        Freeing erases the rows of the id's earlier task, if there was one. It reserves nothing: the
        caller writes the new task's row.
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
