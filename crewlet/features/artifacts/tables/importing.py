"""Turns a sheet into the writes of an import, for the command and for the dashboard. No I/O."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from msgspec import json

from crewlet.common.wording import counted
from crewlet.features.artifacts.tables.columns import MAX_OPS, MAX_ROWS, MAX_WRITE_BYTES, Cell
from crewlet.features.artifacts.tables.reading import Sheet

type Rows = Mapping[str, Mapping[str, Cell]]
"""The values of stored rows, by their ids."""


def keep_stored_ids(sheet: Sheet, stored: Collection[str]) -> None:
    """Give a row the file's own spelling of its id, if that is among the table's `stored` ids.

    Reading turns a spreadsheet's `1.0` into the id `1`, but a row may really be called `1.0`."""
    for row in sheet.rows:
        if sheet.respelled.get(row.id) in stored:
            row.id = sheet.respelled[row.id]


def overwritten(sheet: Sheet, stored: Rows) -> Rows:
    """Return those of the `stored` rows in which the import changes a filled cell."""
    return {
        row.id: stored[row.id]
        for row in sheet.rows
        if row.id in stored
        if any(
            stored[row.id].get(name) not in (None, "", cell) for name, cell in row.values.items()
        )
    }


def lack_of_room(sheet: Sheet, store: str, stored: int) -> str:
    """Return why the rows without an id do not fit beside the `stored` rows, or '' if they do."""
    added = sum(not row.id for row in sheet.rows)
    if stored + added <= MAX_ROWS:
        return ""
    sizes = f"{store} has {counted(stored, 'row')} and the file adds {added}"
    return f"{sizes}, but a store has at most {MAX_ROWS}"


def sets_rows(ops: list[dict[str, Any]]) -> bool:
    """Whether this batch has rows with an id."""
    return bool(ops) and "set" in ops[0]


def batches(sheet: Sheet) -> Iterator[list[dict[str, Any]]]:
    """Yield the `ops` of each write, within the limits of one write.

    A write has either rows with an id, which may overwrite others, or rows that it appends.
    """
    batch: list[dict[str, Any]] = []
    size = 0
    # Rows with an id go first. Otherwise an appended row could get an id that a later line names.
    for row in sorted(sheet.rows, key=lambda row: not row.id):
        op = {"set": row.id, "values": row.values} if row.id else {"append": row.values}
        is_full = len(batch) == MAX_OPS or size > MAX_WRITE_BYTES * 3 // 4
        if is_full or (sets_rows(batch) and not row.id):
            yield batch
            batch = []
            size = 0
        batch.append(op)
        size += len(json.encode(op))
    yield batch
