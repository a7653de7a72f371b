"""Looks up and checks the two relations between items: parent and child, and blockers.

A row of the table `link` says that `item` waits for `blocker`. Its column `open` is a copy of the
blocker's, so that `is_blocked` needs no join.
"""

from typing import Final

from crewlet.features.work.tracker.items import Item
from crewlet.storage.statelog.domain import Rejected, Tables

MAX_DEPTH: Final = 5
"""The most items in a chain of parents."""

MAX_DEPENDENTS: Final = 500
"""The most items that one item may block.

A record that closes the blocker must list them all in its scope, so their number is limited.
"""


def blockers_of(tables: Tables, item: Item) -> list[Item]:
    sql = "SELECT item.* FROM link JOIN item ON id = blocker WHERE link.item = ? ORDER BY opened"
    return [Item(*row) for row in tables.all(sql, (item.id,))]


def dependents_of(tables: Tables, item: Item) -> list[Item]:
    """Return the items that this item blocks, oldest first."""
    sql = "SELECT item.* FROM link JOIN item ON id = link.item WHERE blocker = ? ORDER BY opened"
    return [Item(*row) for row in tables.all(sql, (item.id,))]


def is_blocked(tables: Tables, item: Item) -> bool:
    return tables.one("SELECT 1 FROM link WHERE item = ? AND open LIMIT 1", (item.id,)) is not None


def check_parent(tables: Tables, item: Item, parent: Item) -> None:
    """Raise Rejected if the parent would close a circle or make a chain too deep."""
    above = tables.all(
        "WITH RECURSIVE up (id) AS (SELECT ? UNION"
        " SELECT parent FROM item JOIN up USING (id) WHERE parent != '') SELECT id FROM up",
        (parent.id,),
    )
    if (item.id,) in above:
        message = f"{parent.key} cannot be the parent of {item.key}: that would be a circle"
        raise Rejected("circle", message)
    [(below,)] = tables.all(
        "WITH RECURSIVE down (id, depth) AS (SELECT ?, 1 UNION ALL SELECT item.id, depth + 1"
        " FROM down JOIN item ON parent = down.id AND parent != '') SELECT max(depth) FROM down",
        (item.id,),
    )
    if len(above) + below > MAX_DEPTH:
        raise Rejected(
            "too_deep",
            f"below {parent.key} items would be nested {len(above) + below} deep, and the limit is "
            f"{MAX_DEPTH}: choose a parent higher up",
        )


def check_blocker(tables: Tables, item: Item, blocker: Item) -> None:
    """Raise Rejected if the item would wait for itself, or the blocker blocks too many."""
    circle = tables.one(
        "WITH RECURSIVE waiting (id) AS (SELECT ? UNION"
        " SELECT item FROM link JOIN waiting ON blocker = id) SELECT 1 FROM waiting WHERE id = ?",
        (item.id, blocker.id),
    )
    if circle is not None:
        message = f"{blocker.key} cannot block {item.key}: {item.key} would wait for itself"
        raise Rejected("circle", message)
    [(count,)] = tables.all("SELECT count(*) FROM link WHERE blocker = ?", (blocker.id,))
    if count >= MAX_DEPENDENTS:
        message = f"{blocker.key} already blocks {count} items, which is the limit"
        raise Rejected("too_many", message)


def set_open(tables: Tables, blocker: Item, is_open: bool) -> list[Item]:
    """Note in the links that a blocker was closed or reopened.

    Return the open items that it blocked and that now wait for nothing.
    """
    tables.execute("UPDATE link SET open = ? WHERE blocker = ?", (int(is_open), blocker.id))
    waiting = () if is_open else dependents_of(tables, blocker)
    return [item for item in waiting if item.open and not is_blocked(tables, item)]
