"""The row of a task that its sender has named with an id: where it is stored, and if it is dead.

The row keeps a repeat out of the inbox after the broker has forgotten the id. The task's answer is
in the completion ledger (docs/internals/adr/0037).
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import msgspec
from msgspec import Struct, structs

from crewlet.broker.coordination.store import TASKS, Conflict, Entry, Store, update_row
from crewlet.events import Event
from crewlet.events.ids import is_named
from crewlet.turns.inquiry_store import InquiryStore
from crewlet.turns.runs.events import triggers_of

TRIES: Final = 5


class TaskRow(Struct, frozen=True, omit_defaults=True):
    """`dead_letter` is the summary of its dead letter, until a person has `replayed` that."""

    handle: str
    position: int = 0
    dead_letter: str = ""
    replayed: bool = False


class TaskRows:
    """Rows by event id. Every method raises StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def get(self, event_id: str) -> TaskRow | None:
        return _decoded(await self._store.get(TASKS, event_id))

    async def add(self, event_id: str, row: TaskRow) -> None:
        """An existing row stays."""
        with suppress(Conflict):
            await self._store.create(TASKS, event_id, msgspec.json.encode(row))

    async def mark_dead(self, handle: str, message: Event, summary: str) -> None:
        await self._change(handle, message, dead_letter=summary, replayed=False)

    async def mark_replayed(self, handle: str, message: Event) -> None:
        await self._change(handle, message, dead_letter="", replayed=True)

    async def waiting_on(self, handle: str, message: Event) -> tuple[str, ...]:
        """The ids of the tasks that this message is or resumes, or whose answer waits for it."""
        triggers = triggers_of([message])
        inquiries = await InquiryStore(self._store).of(handle, triggers)
        callers = (id for one in inquiries if one.result is None for id in one.callers)
        return tuple(dict.fromkeys((*triggers, *callers)))

    async def _change(self, handle: str, message: Event, **fields: object) -> None:
        def change(entry: Entry | None) -> tuple[TaskRow, bool]:
            return structs.replace(_decoded(entry) or TaskRow(handle), **fields), True

        for id in filter(is_named, await self.waiting_on(handle, message)):
            await update_row(self._store, TASKS, id, change, tries=TRIES, what=f"the task {id}")


def _decoded(entry: Entry | None) -> TaskRow | None:
    try:
        return None if entry is None else msgspec.json.decode(entry.value, type=TaskRow)
    except msgspec.MsgspecError:
        return None
