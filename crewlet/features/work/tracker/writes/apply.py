"""Applies one record of the tracker's log to the tables of a node's copy.

Every data node applies the same records in the same order, and so gets the same rows. Only the rows
that the record declares in its `scope` are read.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from typing import Any

import msgspec

from crewlet.features.work.tracker.change import Change, name_of
from crewlet.features.work.tracker.items import Item, by_id, check_version
from crewlet.features.work.tracker.links import set_open
from crewlet.features.work.tracker.plans import PLAN, waits
from crewlet.features.work.tracker.records import (
    COMMENT,
    ITEM,
    PURGE,
    TURN,
    UNDO,
    CommentRecord,
    ItemRecord,
    PurgeRecord,
    TurnRecord,
    UndoRecord,
)
from crewlet.features.work.tracker.schema import GUESSED_PRICE_TAG, NAME, pack_position
from crewlet.features.work.tracker.writes.comments import add_comment
from crewlet.features.work.tracker.writes.edits import edit, follow
from crewlet.features.work.tracker.writes.wakes import unblocked_wakes, wakes_of
from crewlet.storage.statelog.domain import Applied, StoredRecord, Tables


def apply(tables: Tables, stored: StoredRecord) -> Applied:
    """Change the tables by one record. Return the writer's answer, and whom the change wakes."""
    kind = stored.record.kind
    body = stored.record.body
    if kind == ITEM:
        return _item(tables, stored, msgspec.json.decode(body, type=ItemRecord))
    if kind == COMMENT:
        return _comment(tables, stored, msgspec.json.decode(body, type=CommentRecord))
    if kind == TURN:
        return _turn(tables, stored, msgspec.json.decode(body, type=TurnRecord))
    if kind == UNDO:
        return _undo(tables, stored, msgspec.json.decode(body, type=UndoRecord))
    if kind == PURGE:
        return _purge(tables, stored, msgspec.json.decode(body, type=PurgeRecord))
    raise ValueError(f"the tracker has no record of kind {kind!r}")


def result_of(item: Item) -> dict[str, Any]:
    """Return the answer to a write of the item.

    It has no text by users, such as the title, because answers stay stored after a purge.
    """
    assignee = item.assignee or None
    return {"key": item.key, "version": item.version, "state": item.state, "assignee": assignee}


def _item(tables: Tables, stored: StoredRecord, record: ItemRecord) -> Applied:
    """Create or edit an item, and add the comment that may come with the edit."""
    if record.create:
        item = Item(record.item, opened=pack_position(stored.position), opened_us=stored.at_us)
        item.opened_by = name_of(stored.record.by)
    else:
        item = by_id(tables, record.item)
        # The writer has checked this too, but a change of labels may have come in between.
        check_version(item, record.if_match)
    change = Change(item, stored, created=record.create, mentions=record.mentions)
    edit(tables, change, record)
    if change.fields:
        item.version += 1
    if record.comment is not None:
        add_comment(tables, change, record.comment)
    elif not change.fields:
        return Applied(result_of(item))
    # Creating or commenting makes the author a follower, unless an edit sets the followers itself.
    if record.create or (record.comment is not None and "followers" not in record.tags):
        follow(tables, change)
    return _finish(tables, change)


def _comment(tables: Tables, stored: StoredRecord, record: CommentRecord) -> Applied:
    change = Change(by_id(tables, record.item), stored)
    add_comment(tables, change, record)
    follow(tables, change)
    return _finish(tables, change)


def _finish(tables: Tables, change: Change) -> Applied:
    """Write the change to the item and its history, and return the answer and the wakes."""
    change.touch(tables)
    change.write_history(tables)
    result = result_of(change.item) | ({"comment": change.number} if change.number else {})
    if PLAN in change.fields and waits(tables, change.item):
        result["waits_for_plan"] = True
    return Applied(result, wakes_of(tables, change))


def _turn(tables: Tables, stored: StoredRecord, record: TurnRecord) -> Applied:
    """Add the tokens, time and cost of a turn to the item. Attempts of one turn add up."""
    item = by_id(tables, record.item)
    spent = (record.seat, record.outcome, record.tokens, record.seconds, record.cost_usd)
    values = (item.id, record.turn, *spent, stored.at_us)
    tables.execute(
        "INSERT INTO cost VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET"
        " outcome = excluded.outcome, tokens = tokens + excluded.tokens, at_us = excluded.at_us,"
        " seconds = seconds + excluded.seconds, cost_usd = cost_usd + excluded.cost_usd",
        values,
    )
    if record.guessed:
        tables.execute(
            "REPLACE INTO tag VALUES (?, ?, ?)", (item.id, GUESSED_PRICE_TAG, record.turn)
        )
    return Applied({"key": item.key})


def _undo(tables: Tables, stored: StoredRecord, record: UndoRecord) -> Applied:
    """Add a step of an undo to the item's history. It wakes no seat: an undo needs no model."""
    change = Change(
        by_id(tables, record.item), stored, fields={record.step: (record.old, record.new)}
    )
    change.touch(tables)
    change.write_history(tables)
    return Applied(result_of(change.item))


def _purge(tables: Tables, stored: StoredRecord, record: PurgeRecord) -> Applied:
    """Delete an item with its texts, links, history and costs.

    Only its keys remain, and one row of history that says that it was purged.
    """
    item = by_id(tables, record.item)
    check_version(item, record.if_match)
    change = Change(item, stored, fields={"purged": ("", item.key)})
    change.unblocked = set_open(tables, item, False) if item.open else []
    tables.execute("UPDATE item SET parent = '' WHERE parent = ? AND parent != ''", (item.id,))
    tables.execute("DELETE FROM item WHERE id = ?", (item.id,))
    tables.execute("DELETE FROM link WHERE blocker = ?", (item.id,))
    for table in ("body", "searched", "tag", "link", "comment", "history", "cost"):
        tables.execute(f"DELETE FROM {table} WHERE item = ?", (item.id,))
    change.write_history(tables)
    tombstones = tuple((kind, item.id) for kind in (ITEM, COMMENT, TURN))
    keys = tables.all("SELECT key FROM item_key WHERE item = ?", (item.id,))
    wakes = unblocked_wakes(tables, change, "was purged")
    conversations = tuple(f"{NAME}:{key}" for (key,) in keys)  # their stored wakes are deleted
    return Applied({"key": item.key}, wakes, tombstones, conversations)
