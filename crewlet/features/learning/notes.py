"""The notes of release 0.2. A fleet stores lessons as notes until all its nodes are upgraded."""

from __future__ import annotations

import hashlib
from datetime import datetime

import msgspec
import structlog
from msgspec import Struct

from actors.admin import Refused
from crewlet.broker.coordination.store import MEMORY, Entry, Store
from crewlet.features.learning.lesson import MAX_KEY, Lesson, Version, one_line

log = structlog.get_logger(__name__)


class MemoryNote(Struct, frozen=True, kw_only=True):
    """A stored note, and a row of `seat memory`. `turn_id` is the turn that wrote it."""

    key: str
    text: str
    at: datetime
    turn_id: str = ""


def lesson_of_note(handle: str, entry: Entry) -> Lesson | None:
    try:
        note = msgspec.json.decode(entry.value, type=MemoryNote)
    except msgspec.MsgspecError as error:
        log.warning("memory_row_skipped", key=entry.key, error=str(error))
        return None
    key = one_line(note.key)
    text = one_line(note.text)
    if key != note.key:  # it must not take the place of a note whose key looks the same
        key = f"{key[: MAX_KEY - 9]}-{digest(note.key)[:8]}"
    version = Version(state="active", text=text, source="unknown", at=note.at, turn_id=note.turn_id)
    return Lesson(handle=handle, key=key).written(version)


async def write_as_note(store: Store, row: Lesson) -> None:
    """Raises Refused for a row that a note cannot express."""
    key = f"{row.handle}.notes.{digest(row.key)}"
    active = row.active
    if row.proposal is not None or (active is not None and any(active.scope)):
        why = "proposals and lessons with a scope are kept once every node runs this version"
        raise Refused("not_now", why)
    if active is not None:
        note = MemoryNote(key=row.key, text=active.text, at=active.at, turn_id=active.turn_id)
        await store.put(MEMORY, key, msgspec.json.encode(note))
    for entry in await store.list(MEMORY, f"{row.handle}.notes."):
        old = lesson_of_note(row.handle, entry)  # its key may differ from the stored one
        if old is not None and old.key == row.key and (active is None or entry.key != key):
            await store.delete(MEMORY, entry.key)


async def erase_memory(store: Store, handle: str) -> None:
    """Delete all rows of a seat. Raises StoreUnavailable."""
    for entry in await store.list(MEMORY, f"{handle}."):
        await store.delete(MEMORY, entry.key)


def digest(key: str) -> str:
    return hashlib.sha256(key.encode(errors="replace")).hexdigest()[:32]
