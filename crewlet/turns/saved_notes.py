"""Stores the unread notes of `seat tell`, so that they outlast the death of the turn's node.

A seat has one row. A note enters it before the turn gets the note, and leaves it once its fate is
recorded. The functions raise StoreUnavailable.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.broker.coordination.store import PAUSES, Entry, Store, update_row
from crewlet.turns.contract.turn import Note
from crewlet.turns.notes import MAX_WAITING

MOST: Final = 2 * MAX_WAITING
"""The newest notes stay. Older ones are of turns that were cut and never ran again."""

TRIES: Final = 8


class SavedNote(Struct, frozen=True):
    """`messages` are the ids of the messages whose turn was told."""

    messages: tuple[str, ...]
    note: Note


async def save_note(store: Store, handle: str, saved: SavedNote) -> None:
    def add(entry: Entry | None) -> tuple[list[SavedNote], bool]:
        return [*_decoded(entry), saved][-MOST:], True

    await update_row(store, PAUSES, key_of(handle), add, tries=TRIES, what=f"the notes of {handle}")


async def forget_note(store: Store, handle: str, id: str) -> None:
    def remove(entry: Entry | None) -> tuple[list[SavedNote], bool]:
        known = _decoded(entry)
        others = [one for one in known if one.note.id != id]
        return others, others != known

    what = f"the notes of {handle}"
    await update_row(store, PAUSES, key_of(handle), remove, tries=TRIES, what=what)


async def notes_for(store: Store, handle: str, messages: Collection[str]) -> list[Note]:
    """Return the unread notes to an earlier turn on one of the `messages`."""
    saved = _decoded(await store.get(PAUSES, key_of(handle)))
    return [one.note for one in saved if any(id in messages for id in one.messages)]


def key_of(handle: str) -> str:
    return f"told.{handle}"


def _decoded(entry: Entry | None) -> list[SavedNote]:
    return [] if entry is None else msgspec.json.decode(entry.value, type=list[SavedNote])
