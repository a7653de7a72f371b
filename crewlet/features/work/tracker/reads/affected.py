"""Finds the items whose `Ancestry` may have changed since a position in the tracker's log."""

from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.items import by_id, find
from crewlet.features.work.tracker.links import dependents_of
from crewlet.features.work.tracker.reads.ancestry import KEY
from crewlet.features.work.tracker.schema import NAME
from crewlet.storage.statelog.domain import Question, Tables

MAX_CHANGES: Final = 500
"""After more changes, all items count as affected."""

_RELINKING: Final = ("parent", "key", "purged")
"""After such a change, the rows no longer say which items were related before."""

_CHANGES: Final = f"""SELECT item, field, old, CASE
        WHEN turn != '' THEN ''
        WHEN field = 'comment' THEN (SELECT text FROM comment
            WHERE comment.item = history.item AND number = CAST(new AS INT))
        WHEN field = 'created' THEN new || ' ' || coalesce(
            (SELECT text FROM body WHERE body.item = history.item), '')
        ELSE new END
    FROM history WHERE position > ? ORDER BY position LIMIT {MAX_CHANGES + 1}"""  # noqa: S608


class Since(Arguments, kw_only=True):
    position: int


class Affected(Struct, frozen=True):
    """The ids of the items, or `is_all`. `position` is that of the last change."""

    position: int
    ids: frozenset[str] = frozenset()
    is_all: bool = False


def _affected(tables: Tables, args: Since) -> Affected:
    """An ancestry has an item, its goals, parts and blockers, and the texts that name those."""
    [(last,)] = tables.all("SELECT coalesce(max(position), 0) FROM history", ())
    if last == args.position:
        return Affected(last)
    rows = tables.all(_CHANGES, (args.position,)) if 0 < args.position < last else []
    if not 0 < len(rows) <= MAX_CHANGES or any(_relinks(*row[1:3]) for row in rows):
        return Affected(last, is_all=True)
    changed = {item for item, *_ in rows}
    mentioned = (
        find(tables, key.upper()) for *_, text in rows for key in set(KEY.findall(text or ""))
    )
    ids: set[str] = set()
    starting_ids = [*changed, *(item.id for item in mentioned if item)]
    for id in dict.fromkeys(starting_ids):
        while id and id not in ids:
            ids.add(id)
            id = by_id(tables, id).parent
    blocked = (one.id for id in list(ids) for one in dependents_of(tables, by_id(tables, id)))
    return Affected(last, frozenset((*ids, *blocked)))


def _relinks(field: str, old: str) -> bool:
    return field in _RELINKING and (bool(old) or field == "purged")


AFFECTED: Final = Question(NAME, "affected", Since, Affected, lambda tables, args: (), _affected)
