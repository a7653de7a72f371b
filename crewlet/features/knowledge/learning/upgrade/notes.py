"""Turns the notes of release 0.2.0 into lessons."""

import re
from datetime import datetime
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from crewlet.broker.coordination.store import MEMORY, Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.knowledge.learning.lesson import (
    MAX_KEY,
    Lesson,
    Version,
    digest,
    key_of,
    one_line,
)
from crewlet.features.knowledge.learning.lessons import LESSONS

_NOTE: Final = re.compile(r"[^._][^.]*\.notes\.")
"""The start of a note's key in the store, `HANDLE.notes.`."""

log = structlog.get_logger(__name__)


class Note(Struct, frozen=True, kw_only=True):
    """The value of `HANDLE.notes.DIGEST`. `turn_id` is the turn that wrote it."""

    key: str
    text: str
    at: datetime
    turn_id: str = ""


def lesson_of_note(handle: str, entry: Entry) -> Lesson | None:
    """Return a stored note as an active lesson, or None if it cannot be decoded."""
    try:
        note = msgspec.json.decode(entry.value, type=Note)
    except msgspec.MsgspecError as error:
        log.warning("memory_row_skipped", key=entry.key, error=str(error))
        return None
    key = one_line(note.key)
    text = one_line(note.text)
    # Cleaning up the key could make it equal to that of another note, so a hash is added.
    if key != note.key:
        key = f"{key[: MAX_KEY - 9]}-{digest(note.key)[:8]}"
    version = Version(state="active", text=text, source="unknown", at=note.at, turn_id=note.turn_id)
    return Lesson(handle=handle, key=key).written(version)


async def _convert_notes(upgrade: Upgrade) -> None:
    """Store each note as a lesson, and only then delete it, so that a crash loses none."""
    store = upgrade.store

    async def convert(entry: Entry) -> None:
        if (row := lesson_of_note(entry.key.partition(".")[0], entry)) is not None:
            await LESSONS.try_write(store, key_of(row), row)
            await store.delete(MEMORY, entry.key)

    entries = await store.list(MEMORY)
    await upgrade.each([one for one in entries if _NOTE.match(one.key)], convert)


CONVERT_NOTES: Final = Step("notes", _convert_notes)
