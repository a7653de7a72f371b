"""Stores the unread notes of `seat tell`, so that a retried or resumed turn gets them.

A seat has one row. A note is added before the turn gets it, and is removed once the node has
recorded whether the turn read it. The functions raise StoreUnavailable.
"""

from collections.abc import Collection
from typing import Final

from msgspec import Struct

from actors.delivery import Fence
from crewlet.broker.coordination.store import PAUSES, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.turns.contract.turn import Note
from crewlet.turns.notes.inbox import MAX_WAITING

MAX_SAVED_NOTES: Final = 2 * MAX_WAITING
"""How many notes a seat's row keeps, the newest.

Older ones belong to turns that were interrupted and never ran again.
"""


class SavedNote(Struct, frozen=True):
    """An unread note, and the turn that it was sent to.

    A retry has the same `messages` and a new id. A resumed turn has the same id and new messages.
    """

    messages: tuple[str, ...]
    note: Note
    turn_id: str = ""

    def is_for(self, turn_id: str, messages: Collection[str]) -> bool:
        return self.turn_id == turn_id or any(id in messages for id in self.messages)


NOTES: Final = StoreTable(
    PAUSES, "told.{handle}", list[SavedNote], until="the seat is retired", erasure="redact"
)


class SavedNotes:
    """One node's access to the rows, which spares most turns a read.

    A turn that has waited for a provider or a budget looks like a first attempt, so each turn may
    have stored notes. But only a seat's owner stores one. So a seat that has none when its lease
    begins, and gets none here, still has none.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._fence_when_empty: dict[str, Fence | None] = {}
        """By seat: the fence of the lease during which a read found no notes."""
        self._added_here: set[str] = set()
        """The seats for which this node has stored a note."""

    async def add(self, handle: str, saved: SavedNote) -> None:
        """Store a note for a running turn of a seat on this node."""
        self._added_here.add(handle)
        await NOTES.change(
            self._store, handle, lambda known: [*known, saved][-MAX_SAVED_NOTES:], []
        )

    async def of(self, handle: str, fence: Fence | None) -> list[SavedNote]:
        """Return the notes of a seat that this node owns under `fence`."""
        if handle not in self._added_here and (handle, fence) in self._fence_when_empty.items():
            return []
        if not (saved := await NOTES.get(self._store, handle) or []):
            self._fence_when_empty[handle] = fence
        return saved

    async def retire(self, handle: str) -> None:
        await NOTES.delete(self._store, handle)
        self._fence_when_empty.pop(handle, None)
        self._added_here.discard(handle)


async def forget_note(store: Store, handle: str, id: str) -> None:
    await NOTES.change(store, handle, lambda known: [one for one in known if one.note.id != id], [])


async def pass_on(store: Store, handle: str, turn_id: str, messages: Collection[str]) -> None:
    """Address the notes for a retried or resumed turn to this attempt, which may end early too."""

    def passed(one: SavedNote) -> SavedNote:
        if not one.is_for(turn_id, messages):
            return one
        # An erasure finds the note by the messages that it was first sent to.
        first = [id for id in one.messages[:1] if id not in messages]
        return SavedNote((*first, *messages), one.note, turn_id)

    await NOTES.change(store, handle, lambda known: [*map(passed, known)], [])
