"""Marks a task's row as failed once its message has become a dead letter.

The broker stores the dead letter first, and the row is marked later. In between, a failed task
would still read `waiting`. So code that is about to conclude from a row that its task has not
failed first calls `catch_up`. Any node may call it, also several nodes at once.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import Final

from actors.ports import BrokerError, Clock
from crewlet import topics
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.dead_letter_reads import (
    LetterCursor,
    cursor_of,
    event_of,
    last_letter,
    letters_after,
)
from crewlet.broker.port import CompanyBroker, DeadLetter
from crewlet.errors import StoreUnavailable
from crewlet.node.tasks.dead_letters import READS_AT_ONCE, summary_of
from crewlet.node.tasks.rows import TaskRows

ANNOUNCED: Final = StoreTable(
    CONFIG, "dead_letters.announced", LetterCursor, until="it is replaced", erasure="no_text"
)
"""The last dead letter that the fleet has announced. The tasks up to it are already marked."""


class FailureMarker:
    """Marks the rows, and remembers up to which dead letter this node has done so."""

    def __init__(self, broker: CompanyBroker, clock: Clock) -> None:
        self._broker = broker
        self._rows = TaskRows(broker.store, clock)
        self._marked: LetterCursor | None = None
        self._marking = asyncio.Lock()

    async def catch_up(self) -> LetterCursor | None:
        """Mark the tasks of all dead letters that are stored by now. Raises StoreUnavailable.

        Return the position and time of the last dead letter, or None if there is none. If no letter
        is new, this takes a single call to the broker.
        """
        try:
            last = await last_letter(self._broker)
            if last is not None and not self._has_marked(last):
                async with self._marking:
                    await self._mark_until(last)
        except BrokerError as error:
            raise StoreUnavailable(f"the dead letters cannot be read: {error}") from error
        return last

    async def mark(self, letter: DeadLetter) -> None:
        """Mark the letter's tasks as failed. Only an event from a seat's inbox has tasks."""
        handle = topics.handle_of(letter.mailbox.topic)
        if handle and letter.mailbox == topics.inbox_of(handle) and (event := event_of(letter)):
            await self._rows.mark_dead(handle, event, letter, summary_of(letter))

    def _has_marked(self, cursor: LetterCursor) -> bool:
        return self._marked is not None and self._marked.covers(cursor)

    async def _mark_until(self, last: LetterCursor) -> None:
        if self._has_marked(last):  # another caller did it while this one waited for the lock
            return
        # Skip the announced letters. If that row is unreadable, marking them again is harmless.
        with suppress(UnreadableRow):
            announced = await ANNOUNCED.get(self._broker.store)
            if announced is not None and not self._has_marked(announced):
                self._marked = announced
        async with aclosing(letters_after(self._broker, self._marked)) as letters:
            while batch := await take(letters, READS_AT_ONCE):
                await asyncio.gather(*map(self.mark, batch))
                self._marked = cursor_of(batch[-1])
        if not self._has_marked(last):  # the letter `last` was deleted meanwhile
            self._marked = last


async def take[T](items: AsyncGenerator[T], count: int) -> list[T]:
    """Return the next `count` items, or fewer at the end."""
    taken: list[T] = []
    while len(taken) < count and (item := await anext(items, None)) is not None:
        taken.append(item)
    return taken
