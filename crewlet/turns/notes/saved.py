"""Stores the unread notes of `seat tell`, so that they outlast the death of the turn's node.

A seat has one row. A note is added before the turn gets it, and is removed once the node has
recorded whether the turn read it. The functions raise StoreUnavailable.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from msgspec import Struct

from crewlet.broker.coordination.store import PAUSES, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.turns.contract.turn import Note
from crewlet.turns.notes.inbox import MAX_WAITING

MOST: Final = 2 * MAX_WAITING
"""How many notes a seat's row keeps, the newest.

Older ones belong to turns that were interrupted and never ran again.
"""


class SavedNote(Struct, frozen=True):
    """An unread note, with the ids of the messages of the turn that it was sent to."""

    messages: tuple[str, ...]
    note: Note


NOTES: Final = StoreTable(
    PAUSES, "told.{handle}", list[SavedNote], until="the seat is retired", erasure="redact"
)


async def save_note(store: Store, handle: str, saved: SavedNote) -> None:
    await NOTES.change(store, handle, lambda known: [*known, saved][-MOST:], [])


async def forget_note(store: Store, handle: str, id: str) -> None:
    await NOTES.change(store, handle, lambda known: [one for one in known if one.note.id != id], [])


async def notes_for(store: Store, handle: str, messages: Collection[str]) -> list[Note]:
    """Return the unread notes of earlier turns that handled any of these message ids."""
    saved = await NOTES.get(store, handle) or []
    return [one.note for one in saved if any(id in messages for id in one.messages)]
