"""Reads from an item's history whether its merged work is undone, and what an undo would touch.

Three kinds of row in the history tell that. Their `old` and `new` columns hold:

- UNDO: the author asks to revert the work, for the reason `new`.
- UNDONE: the commit `new` has reverted the merge commits `old`, which are joined by spaces.
- RESTORED: the item has merged work again. `old` has the reverted merges that are back, if any.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.items import PARTS, Item, by_id, by_key
from crewlet.features.work.tracker.links import dependents_of
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.records import RESTORED, UNDO, UNDONE
from crewlet.features.work.tracker.results import Undone
from crewlet.features.work.tracker.schema import NAME, time_text
from crewlet.storage.statelog.domain import Question, Row, Tables

MAX_PARTS: Final = 200
"""The most parts of a goal that one undo takes, at all depths together."""

_UNDO_ROWS: Final = (
    "SELECT field, author, at_us, old, new FROM history WHERE item = ?"
    f" AND field IN ('{UNDO}', '{UNDONE}', '{RESTORED}') ORDER BY position"
)


class Member(Struct, frozen=True):
    """An item, with the commits of all its merges that are undone.

    `ever_undone` also has those that were restored since.
    """

    id: str
    key: str
    title: str
    is_open: bool
    undone: frozenset[str]
    ever_undone: frozenset[str]


class Follower(Struct, frozen=True):
    """An open item that the item `of` has blocked."""

    key: str
    title: str
    of: str


class Undoable(Struct, frozen=True):
    """An item and then its parts. With `is_cut`, it has more than MAX_PARTS.

    `followers` are those of these items, and of the goals above them.
    """

    items: tuple[Member, ...]
    followers: tuple[Follower, ...]
    is_cut: bool


def undone_of(tables: Tables, item_id: str) -> Undone | None:
    """Return the undo that has taken the item's work out, unless work has merged since."""
    undone = None
    requester = reason = ""
    for step, by, at_us, old, new in tables.all(_UNDO_ROWS, (item_id,)):
        if step == UNDO:
            requester, reason = by, new
        elif step == UNDONE:
            merges = (*(undone.merges if undone else ()), *old.split())
            undone = Undone(requester, time_text(at_us), reason, new, merges)
        else:
            undone = None
    return undone


def _undone_merges(steps: list[Row]) -> frozenset[str]:
    """Return the merge commits that were reverted and have not been restored."""
    merges: frozenset[str] = frozenset()
    for step, _, _, old, _ in steps:
        if step != UNDO:
            merges = merges.union(old.split()) if step == UNDONE else merges.difference(old.split())
    return merges


def _member(tables: Tables, item: Item) -> Member:
    steps = tables.all(_UNDO_ROWS, (item.id,))
    ever = _undone_merges([one for one in steps if one[0] == UNDONE])
    return Member(item.id, item.key, item.title, bool(item.open), _undone_merges(steps), ever)


def _undoable(tables: Tables, args: OneItem) -> Undoable:
    item = by_key(tables, args.key)
    below = f"{PARTS} SELECT item.* FROM part JOIN item USING (id) ORDER BY opened"
    parts = [Item(*row) for row in tables.all(f"{below} LIMIT {MAX_PARTS + 1}", (item.id,))]
    items = [item, *parts[:MAX_PARTS]]
    goals = [item]  # the item, and then its ancestors
    while goals[-1].parent:
        goals.append(by_id(tables, goals[-1].parent))
    ids = {one.id for one in (*items, *goals)}
    # The open items outside this family that depend on one of its items.
    followers = {
        other.id: Follower(other.key, other.title, one.key)
        for one in (*goals[1:], *items)
        for other in dependents_of(tables, one)
        if other.open and other.id not in ids
    }
    members = (_member(tables, one) for one in items)
    return Undoable(tuple(members), tuple(followers.values()), len(parts) > MAX_PARTS)


UNDOABLE: Final = Question(NAME, "undoable", OneItem, Undoable, lambda tables, args: (), _undoable)
