"""The write that notes a step of an undo in an item's history. Only the node makes it."""

from typing import Final

from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.items import by_key, paths_of_key
from crewlet.features.work.tracker.records import UNDO, UndoRecord, UndoStep
from crewlet.features.work.tracker.schema import NAME
from crewlet.features.work.tracker.writes.apply import result_of
from crewlet.storage.statelog.domain import Command, Draft, Tables, Unchanged, WriteContext


class NoteUndo(Arguments, kw_only=True):
    """The fields are those of `UndoRecord`."""

    key: str
    step: UndoStep
    old: str
    new: str


def _note(tables: Tables, args: NoteUndo, deciding: WriteContext) -> Draft | Unchanged:
    """Draft the record, unless the history has it. So the node may repeat it at any later time."""
    item = by_key(tables, args.key)
    same = "SELECT 1 FROM history WHERE item = ? AND field = ? AND old = ? AND new = ?"
    if tables.one(same, (item.id, args.step, args.old, args.new)):
        return Unchanged(result_of(item))
    record = UndoRecord(item.id, args.step, args.old, args.new)
    return Draft(kind=UNDO, id=item.id, scope=tuple(item.paths), body=record)


def _scope(tables: Tables, args: NoteUndo) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


NOTE_UNDO: Final = Command(NAME, "undo", NoteUndo, _scope, _note)
