"""Applies the fields of an `item` record of the tracker's log to the item's rows.

A field that is None in the record stays as it is. `change.note` collects the old and new value of
each field, for the item's history and for the seats that are woken.
"""

from typing import Final

from crewlet.features.work.tracker.change import Change
from crewlet.features.work.tracker.items import OPEN_STATES, PRIORITIES, body_of, by_id, tags_of
from crewlet.features.work.tracker.links import (
    blockers_of,
    check_blocker,
    check_parent,
    is_blocked,
    set_open,
)
from crewlet.features.work.tracker.records import HOLD, ItemRecord, SetEdit
from crewlet.features.work.tracker.writes import plans
from crewlet.storage.statelog.corpus import stamp
from crewlet.storage.statelog.domain import Rejected, Tables

MAX_ENTRIES: Final = 50
"""The most labels, references or blockers of an item, and the most followers that can be added."""


def edit(tables: Tables, change: Change, record: ItemRecord) -> None:
    """Change the item and its other rows. The caller saves the item. Raises Rejected."""
    item = change.item
    if record.project is not None and record.project != item.project:
        _give_key(tables, change, record.project)
    if record.title is not None:
        change.note("title", item.title, record.title)
        item.title = record.title
    if record.state is not None:
        _set_state(tables, change, record.state)
    if record.assignee is not None and record.assignee != item.assignee:
        change.note("assignee", item.assignee, record.assignee)
        item.assignee = record.assignee
        item.assigned_us = change.stored.at_us
    if record.priority is not None:
        change.note("priority", item.priority, record.priority)
        item.rank = PRIORITIES.index(record.priority)
    if record.due is not None:
        change.note("due", item.due, record.due)
        item.due = record.due
    if record.parent is not None and record.parent != item.parent:
        _set_parent(tables, change, record.parent)
    if record.blocked_by is not None:
        _edit_blockers(tables, change, record.blocked_by)
    for kind in sorted(record.tags):
        _edit_tags(tables, change, kind, record.tags[kind])
    change.note(HOLD, "", record.hold)
    if record.plan is not None:
        plans.apply(tables, change, record.plan)
    if record.body is not None:
        change.note("body", body_of(tables, item), record.body)
        tables.execute("REPLACE INTO body VALUES (?, ?)", (item.id, record.body))
    # Mark the item's text as changed, for the search index.
    if not change.fields.keys().isdisjoint(("title", "body", "key")):
        values = (item.id, stamp(change.stored.position))
        tables.execute("REPLACE INTO searched VALUES (?, ?)", values)


def follow(tables: Tables, change: Change) -> None:
    """Make the author's seat a follower of the item."""
    if seat := change.by.seat:
        tables.execute("REPLACE INTO tag VALUES (?, 'followers', ?)", (change.item.id, seat))


def _give_key(tables: Tables, change: Change, project: str) -> None:
    """Give the item the project's next number, or the key that it had there before."""
    item = change.item
    row = tables.one("SELECT key FROM item_key WHERE item = ? AND project = ?", (item.id, project))
    if row is None:
        last = tables.one("SELECT last_number FROM project WHERE key = ?", (project,))
        number = 1 if last is None else last[0] + 1
        row = (f"{project}-{number}",)
        tables.execute("REPLACE INTO project VALUES (?, ?)", (project, number))
        tables.execute("INSERT INTO item_key VALUES (?, ?, ?)", (row[0], item.id, project))
    change.note("key", item.key, row[0])
    item.key = row[0]
    item.project = project
    item.home = item.home or project  # its first project, which stays the same after a move


def _set_state(tables: Tables, change: Change, state: str) -> None:
    """Set the state. Closing the item may unblock others, which `change.unblocked` lists."""
    item = change.item
    is_open = state in OPEN_STATES
    change.note("state", item.state, state)
    if is_open != bool(item.open):
        change.unblocked = set_open(tables, item, is_open)
    item.state, item.open = state, int(is_open)


def _set_parent(tables: Tables, change: Change, parent_id: str) -> None:
    item = change.item
    new = ""
    if parent_id:
        parent = by_id(tables, parent_id)
        check_parent(tables, item, parent)
        new = parent.key
    change.note("parent", by_id(tables, item.parent).key if item.parent else "", new)
    item.parent = parent_id


def _edit_blockers(tables: Tables, change: Change, wanted: SetEdit) -> None:
    """Add and remove the items that block this one. Set `change.freed` if it can now go on."""
    item = change.item
    was_blocked = is_blocked(tables, item)
    before = {blocker.id: blocker for blocker in blockers_of(tables, item)}
    after = wanted.applied_to(frozenset(before))
    _check_count(change, "blocked_by", len(before), len(after))
    removed = [blocker for blocker in before.values() if blocker.id not in after]
    added = [by_id(tables, one) for one in sorted(after.difference(before))]
    added.sort(key=lambda blocker: blocker.opened)
    for blocker in removed:
        tables.execute("DELETE FROM link WHERE item = ? AND blocker = ?", (item.id, blocker.id))
    for blocker in added:
        check_blocker(tables, item, blocker)
        tables.execute("INSERT INTO link VALUES (?, ?, ?)", (item.id, blocker.id, blocker.open))
    removed_keys, added_keys = (", ".join(one.key for one in group) for group in (removed, added))
    change.note("blocked_by", removed_keys, added_keys)
    change.freed = was_blocked and bool(item.open) and not is_blocked(tables, item)


def _edit_tags(tables: Tables, change: Change, kind: str, wanted: SetEdit) -> None:
    """Add and remove the values of one of the item's sets, such as its labels or followers."""
    item = change.item
    before = tags_of(tables, item, kind)
    after = wanted.applied_to(before)
    _check_count(change, kind, len(before), len(after))
    removed = sorted(before - after)
    added = sorted(after - before)
    for value in removed:
        sql = "DELETE FROM tag WHERE item = ? AND kind = ? AND value = ?"
        tables.execute(sql, (item.id, kind, value))
    for value in added:
        tables.execute("INSERT INTO tag VALUES (?, ?, ?)", (item.id, kind, value))
    change.note(kind, ", ".join(removed), ", ".join(added))


def _check_count(change: Change, name: str, before: int, after: int) -> None:
    """Raise Rejected if a set grows beyond MAX_ENTRIES. One that is already larger may stay so."""
    if after > max(before, MAX_ENTRIES):
        message = f"{name} would have {after} entries, and the limit is {MAX_ENTRIES}"
        raise Rejected("too_many", message)
