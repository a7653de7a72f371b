"""Stores one row for each task with an id: its seat, and if it is delayed, cancelled or failed.

A second send with the same id finds the row and stores nothing. The broker's own duplicate check
cannot do that, because it forgets an id after two minutes. The task's answer is not here, but in
the ledger of finished turns (docs/internals/adr/0037).
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from functools import partial
from typing import Final

from msgspec import Struct, structs

from actors.ports import Clock
from crewlet.broker.coordination.store import (
    OWNERSHIP,
    TASKS,
    Bucket,
    Store,
)
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.dead_letter_reads import LetterCursor, cursor_of
from crewlet.broker.port import DeadLetter
from crewlet.events import Event
from crewlet.events.bodies.tasks import task_id_of
from crewlet.events.ids import is_named
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.runs.events import is_undoing, triggers_of
from crewlet.turns.runs.state_machine import Run


class TaskRow(Struct, frozen=True, omit_defaults=True):
    """One task of the seat `handle`. `id` is the id that its sender gave.

    - `at` is when it was sent, released from its delay, or replayed. Older releases left it None.
    - `position` is that of its message in the seat's inbox, or 0 if none is known.
    - `due_at` is set while it is delayed.
    - `dead_letter` summarises its failure while it is a dead letter. If a person retries it, that
      is cleared and `replayed` is set. A `cancelled` task is a dead letter only if an undo of
      its steps has failed.
    - `letter` and `letter_at` are the id and the time of its latest dead letter.
    - `failed_at` is the time of the event in that letter, and `was_due_at` its former `due_at`.
      The lists of failed and of delayed tasks are sorted by these times. They are kept after the
      task has left a list, so that a page can still begin after it.
    - `since` is the time under which its steps and signals are stored.
    - `digest` is that of its text and conversation, which a repeat must have too.
    - `root` is its conversation as `HANDLE/CONVERSATION`, or ''. Older releases left it None.
    """

    handle: str
    position: int = 0
    dead_letter: str = ""
    replayed: bool = False
    id: str = ""
    due_at: datetime | None = None
    cancelled: bool = False
    at: datetime | None = None
    letter: str = ""
    failed_at: datetime | None = None
    was_due_at: datetime | None = None
    letter_at: datetime | None = None
    since: datetime | None = None
    digest: str = ""
    root: str | None = None

    def knows(self, letter: DeadLetter) -> bool:
        """Whether the row has already recorded this dead letter or a later one."""
        if self.letter_at is None:  # without the time, only the same letter can be recognised
            return self.letter == letter.id and bool(self.dead_letter or self.replayed)
        return LetterCursor(int(self.letter), self.letter_at).covers(cursor_of(letter))


ROWS: Final = StoreTable(
    TASKS, "{event}", TaskRow, until="a week after the task's end", erasure="redact"
)


class Retried(Struct, frozen=True):
    """Lets a listing find a replayed task without a search of the inbox.

    The fields are those of `TaskRow`. `position` is 0 until the copy is known to be stored."""

    id: str
    failed_at: datetime
    position: int = 0


RETRIED: Final = StoreTable(
    Bucket("retried", age_s=7 * 24 * 3600.0, log=OWNERSHIP),
    "{handle}.{event}",
    Retried,
    erasure="no_text",
)
"""The retried tasks, which a listing still shows among the failed ones.

A row expires after seven days. If its task still waits then, it is listed with the inbox.
"""


class TaskRows:
    """Rows by event id. Every method raises StoreUnavailable."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def get(self, event_id: str) -> TaskRow | None:
        return await ROWS.get(self._store, event_id)

    async def ids_of(self, run: Run) -> list[str]:
        """Return the ids that senders gave to the tasks which wait for this run."""
        tasks = dict.fromkeys((*run.origin.triggers, *(task.id for task in run.origin.tasks)))
        rows = [await self.get(task) for task in tasks if is_named(task)]
        return [row.id for row in rows if row is not None and row.id]

    async def add(self, event_id: str, row: TaskRow) -> None:
        """Store the row, unless the task has one."""
        await ROWS.try_write(self._store, event_id, structs.replace(row, at=self._clock.now()))

    async def mark_released(self, handle: str, event_id: str, position: int, id: str) -> None:
        """Record that a delayed task has entered the inbox."""
        now = self._clock.now()
        await self._update(
            handle,
            event_id,
            lambda row: structs.replace(_not_delayed(row), position=position, id=id, at=now),
        )

    async def mark_moved(self, handle: str, event_id: str, due_at: datetime) -> None:
        """Record a delayed task's new due time. A task that is no longer delayed is left alone."""

        def move(row: TaskRow) -> TaskRow | None:
            return structs.replace(row, due_at=due_at) if row.due_at else None

        await self._update(handle, event_id, move)

    async def mark_cancelled(self, handle: str, event_id: str) -> bool:
        """Mark the task as cancelled. Return False for a dead letter, which stays as it is."""

        def cancel(row: TaskRow) -> TaskRow | None:
            is_settled = row.dead_letter or row.cancelled
            return None if is_settled else structs.replace(_not_delayed(row), cancelled=True)

        return (await self._update(handle, event_id, cancel)).cancelled

    async def mark_dead(
        self, handle: str, message: Event, letter: DeadLetter, summary: str
    ) -> None:
        """Mark the message's tasks as failed.

        A row that already knows this dead letter is not changed: its task may have been retried.
        """

        def fail(row: TaskRow) -> TaskRow | None:
            if row.knows(letter):
                return None
            return structs.replace(
                _with_letter(row, message, letter), dead_letter=summary, replayed=False
            )

        await self._change(handle, message, fail)

    async def mark_replayed(self, handle: str, message: Event, letter: DeadLetter) -> None:
        """Mark the message's tasks as retried, unless they have a later dead letter by now."""
        now = self._clock.now()

        def put_back(row: TaskRow) -> TaskRow | None:
            if row.knows(letter) and row.letter != letter.id:
                return None
            return structs.replace(
                _with_letter(row, message, letter), dead_letter="", replayed=True, at=now
            )

        await self._index(handle, await self._change(handle, message, put_back), 0)

    async def mark_stored(self, handle: str, message: Event, position: int) -> None:
        """Record the position in the inbox at which a replay has stored the message's copy."""
        rows = await self._change(handle, message, partial(structs.replace, position=position))
        await self._index(handle, rows, position)

    async def _index(self, handle: str, rows: Mapping[str, TaskRow], position: int) -> None:
        """Write a `Retried` row for each of these tasks, given by event id."""
        for event_id, row in rows.items():
            if row.id and row.failed_at is not None:
                retried = Retried(row.id, row.failed_at, position)
                await RETRIED.put(self._store, f"{handle}.{event_id}", retried, check=False)

    async def waiting_on(self, handle: str, message: Event) -> tuple[str, ...]:
        """Return the event ids of the tasks that depend on this message.

        Those are the message itself or the tasks that it resumes, and, if it is a colleague's
        reply, the tasks whose answer waits for that reply.
        """
        triggers = triggers_of([message])
        inquiries = await InquiryStore(self._store).of(handle, triggers)
        callers = (id for one in inquiries if one.result is None for id in one.callers)
        return tuple(dict.fromkeys((*triggers, *callers)))

    async def _change(
        self, handle: str, message: Event, change: Callable[[TaskRow], TaskRow | None]
    ) -> dict[str, TaskRow]:
        """Change the tasks that wait on the message, unless cancelled. Return all their rows."""

        def unless_cancelled(row: TaskRow) -> TaskRow | None:
            return None if row.cancelled and not is_undoing(message) else change(row)

        return {
            id: await self._update(handle, id, unless_cancelled)
            for id in filter(is_named, await self.waiting_on(handle, message))
        }

    async def _update(
        self, handle: str, event_id: str, change: Callable[[TaskRow], TaskRow | None]
    ) -> TaskRow:
        """Apply `change` to the task's row, or to a new row if it has none. Return the result.

        `change` returns None to write nothing.
        """
        new = TaskRow(handle, at=self._clock.now())
        return (await ROWS.change(self._store, event_id, change, new, touch=True)).value


def _with_letter(row: TaskRow, message: Event, letter: DeadLetter) -> TaskRow:
    """Record the dead letter in the row.

    The task's id is filled in too, because a task can fail before its sender has written the row.
    """
    return structs.replace(
        row,
        id=row.id or task_id_of(message),
        letter=letter.id,
        letter_at=letter.at,
        failed_at=message.timestamp,
    )


def _not_delayed(row: TaskRow) -> TaskRow:
    return structs.replace(row, due_at=None, was_due_at=row.due_at or row.was_due_at)
