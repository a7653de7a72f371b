"""The row of an item, its lookup, and the scope paths that cover it.

A record's scope must cover all that `apply` reads or writes for it. Three kinds of path do that:

- `HOME/ID` covers an item's rows and its links. HOME is the project in which the item was filed, so
  the path survives a move. A moved item also has `PROJECT/ID`, so that a read of that project's
  list depends on it.
- `PROJECT/keys` covers the project's counter and keys.
- PARENTS and BLOCKERS cover the shape of the two graphs, which the checks for circles walk.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from collections.abc import Iterable
from typing import Final

from msgspec import Struct, structs

from crewlet.features.work.tracker.schema import time_text
from crewlet.storage.statelog.domain import Rejected, Tables

STATES: Final = ("todo", "doing", "review", "done", "dropped")
OPEN_STATES: Final = STATES[:3]
PRIORITIES: Final = ("urgent", "high", "normal", "low")
TAG_KINDS: Final = ("labels", "followers", "references")

PARENTS: Final = "_links/parents"
BLOCKERS: Final = "_links/blockers"

PARTS: Final = (
    "WITH RECURSIVE part (id) AS (SELECT id FROM item WHERE parent = ? AND parent != '' UNION"
    " SELECT item.id FROM part JOIN item ON parent = part.id AND parent != '')"
)
"""Begins a statement about the parts of an item, at any depth."""


class Item(Struct):
    """A work item, as a row of the table `item`. The fields are in the order of its columns.

    - `id` never changes. `key` is the name that people use, such as `ENG-7`.
    - `home` is the project in which the item was filed, and `project` the one that it is in now.
    - `parent` is the id of its parent item, or empty.
    - `rank` is its priority, as an index into PRIORITIES.
    - `opened` and `changed` are positions in the log (see `schema.pack_position`).
    - Fields that end in `_us` are times in microseconds.
    """

    id: str
    key: str = ""
    home: str = ""
    project: str = ""
    parent: str = ""
    title: str = ""
    state: str = "todo"
    open: int = 1
    assignee: str = ""
    assigned_us: int = 0
    rank: int = PRIORITIES.index("normal")
    due: str = ""
    version: int = 0
    opened: int = 0
    opened_us: int = 0
    opened_by: str = ""
    changed: int = 0
    changed_us: int = 0
    changed_by: str = ""

    @property
    def priority(self) -> str:
        return PRIORITIES[self.rank]

    @property
    def path(self) -> str:
        """The scope path that stays the same when the item moves to another project."""
        return f"{self.home}/{self.id}"

    @property
    def paths(self) -> tuple[str, ...]:
        if self.home == self.project:
            return (self.path,)
        return (self.path, f"{self.project}/{self.id}")


def keys_path(project: str) -> str:
    return f"{project}/keys"


def paths_of(items: Iterable[Item]) -> tuple[str, ...]:
    return tuple(path for item in items for path in item.paths)


def paths_of_key(tables: Tables, key: str) -> tuple[str, ...]:
    """Return the paths of the item, or else those of the records that could create it."""
    item = find(tables, key)
    return (keys_path(key.rpartition("-")[0]),) if item is None else item.paths


def find(tables: Tables, key: str) -> Item | None:
    """Find an item by its current or an earlier key."""
    row = tables.one(
        "SELECT item.* FROM item_key JOIN item ON item.id = item_key.item WHERE item_key.key = ?",
        (key,),
    )
    return None if row is None else Item(*row)


def by_key(tables: Tables, key: str) -> Item:
    """Like `find`, but raises Rejected."""
    if (item := find(tables, key)) is not None:
        return item
    if tables.one("SELECT 1 FROM item_key WHERE key = ?", (key,)):
        raise Rejected("not_found", f"{key} was purged", key=key, purged=True)
    raise Rejected("not_found", f"there is no item {key}", key=key)


def by_id(tables: Tables, item_id: str) -> Item:
    """Return an item that a record names. Raises Rejected if a purge came first."""
    if (item := item_with(tables, item_id)) is None:
        raise Rejected("not_found", "an item that this change names was purged", purged=True)
    return item


def item_with(tables: Tables, item_id: str) -> Item | None:
    """Return the item with this id, or None if it was purged."""
    row = tables.one("SELECT * FROM item WHERE id = ?", (item_id,))
    return None if row is None else Item(*row)


def save(tables: Tables, item: Item) -> None:
    """Write only the columns that differ, because each index of a written column costs a page."""
    values = structs.astuple(item)
    if (old := tables.one("SELECT * FROM item WHERE id = ?", (item.id,))) is None:
        tables.execute(f"INSERT INTO item VALUES ({placeholders(len(values))})", values)
        return
    columns = zip(Item.__struct_fields__, values, old, strict=True)
    if changed := {name: value for name, value, before in columns if value != before}:
        names = " = ?, ".join(changed)
        tables.execute(f"UPDATE item SET {names} = ? WHERE id = ?", (*changed.values(), item.id))


def placeholders(count: int) -> str:
    """Return `count` SQL placeholders, such as `?, ?, ?`."""
    return ", ".join("?" * count)


def body_of(tables: Tables, item: Item) -> str:
    row = tables.one("SELECT text FROM body WHERE item = ?", (item.id,))
    return "" if row is None else str(row[0])


def former_keys_of(tables: Tables, item: Item) -> tuple[str, ...]:
    """Return the keys that the item had in other projects."""
    rows = tables.all(
        "SELECT DISTINCT old FROM history WHERE item = ? AND field = 'key' AND old != ?",
        (item.id, item.key),
    )
    return tuple(key for (key,) in rows)


def tags_of(tables: Tables, item: Item, kind: str) -> frozenset[str]:
    rows = tables.all("SELECT value FROM tag WHERE item = ? AND kind = ?", (item.id, kind))
    return frozenset(value for (value,) in rows)


def check_version(item: Item, if_match: int | None) -> None:
    if if_match is not None and if_match != item.version:
        raise Rejected(
            "version_mismatch",
            f"{item.key} is at version {item.version}, not {if_match}: read it again",
            version=item.version,
        )


def taken(item: Item) -> Rejected:
    """Return the error for an attempt to take an item that already has an assignee."""
    since = time_text(item.assigned_us)
    message = f"{item.key} is taken: {item.assignee} has had it since {since}"
    return Rejected("taken", message, by=item.assignee, since=since)
