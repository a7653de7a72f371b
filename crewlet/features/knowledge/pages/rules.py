"""The rules that span several pages: unique titles, and a tree without circles or orphans.

A writer checks them before it appends a record, to refuse early. Each node checks them again when
it applies the record, and that result counts. A rejection must read the same on all nodes, so its
message quotes only columns that the record's scope covers.
"""

from msgspec.structs import replace

from crewlet.features.knowledge.pages import names, rows
from crewlet.features.knowledge.pages.records import PageRecord
from crewlet.features.knowledge.pages.rows import Page
from crewlet.storage.statelog.domain import Rejected, Tables


def moved(page: Page, record: PageRecord) -> Page:
    """Return the page with the space, title, parent and trash state that the record gives it."""
    return replace(
        page,
        space=page.space if record.space is None else record.space,
        title=page.title if record.title is None else record.title.text,
        canonical=page.canonical if record.title is None else record.title.canonical,
        parent=page.parent if record.parent is None else record.parent,
        trashed=page.trashed if record.trashed is None else int(record.trashed),
    )


def _takes_title(old: Page, new: Page) -> bool:
    """Whether the change takes or frees a title, as a rename, a move or a restore does."""
    return (old.space, old.title, old.trashed) != (new.space, new.title, new.trashed)


def _changes_tree(old: Page, new: Page) -> bool:
    """Whether the change affects which page is below which. `old.version` is 0 for a new page."""
    if not old.version:
        return bool(new.parent)
    return (old.space, old.parent, old.trashed) != (new.space, new.parent, new.trashed)


def page_paths(old: Page, new: Page) -> tuple[str, ...]:
    """Return the page's own paths: two if it moves to another space."""
    return tuple(dict.fromkeys(names.page_path(p.space, p.id) for p in (old, new) if p.space))


def scope(old: Page, new: Page) -> tuple[str, ...]:
    """Return the paths that cover every row that `check` and the record read or write."""
    both = [page for page in (old, new) if page.space]
    paths = list(page_paths(old, new))
    if _takes_title(old, new):
        paths += (names.title_path(page.space, page.canonical) for page in both)
    if _changes_tree(old, new):
        paths += (names.tree_path(page.space) for page in both)
        paths += [names.page_path(new.space, new.parent)] if new.parent else []
    return tuple(dict.fromkeys(paths))


def check(tables: Tables, old: Page, new: Page) -> None:
    """Raise Rejected if the page cannot take its new place."""
    if new.space != old.space and not tables.one("SELECT 1 FROM space WHERE key = ?", (new.space,)):
        raise Rejected("unknown_space", f"there is no space {new.space[:64]!r}")
    if _takes_title(old, new) and not new.trashed:
        _check_title(tables, new)
    if not _changes_tree(old, new):
        return
    height = _height(tables, old)
    if height > 1 and (new.trashed or new.space != old.space):
        raise Rejected(
            "has_children", f"{old.address} has pages below it; move or trash them first"
        )
    if new.parent and not new.trashed:
        _check_parent(tables, new, height)


def _check_title(tables: Tables, page: Page) -> None:
    other = rows.by_title(tables, page.space, page.canonical)
    if other is not None and other.id != page.id:
        raise Rejected(
            "title_taken",
            f"{other.address} exists already (id {other.id}, created by {other.creator}); "
            "edit that page or choose another title",
            id=other.id,
            by=other.creator,
        )


def _height(tables: Tables, page: Page) -> int:
    """Return the number of levels that the page and those below it take."""
    row = tables.one(
        "WITH RECURSIVE below(id, level) AS (SELECT ?1, 1 UNION ALL SELECT page.id, level + 1 "
        "FROM below JOIN page ON parent = below.id AND parent != '' "
        "WHERE space = ?2 AND NOT trashed) SELECT max(level) FROM below",
        (page.id, page.space),
    )
    return int(row[0]) if row else 1


def _check_parent(tables: Tables, page: Page, height: int) -> None:
    """Raise Rejected for a missing parent, a circle, or a tree that gets too deep.

    `height` is the number of levels that the page takes with those below it.
    """
    ancestor_id = page.parent
    depth = height
    while ancestor_id:
        if ancestor_id == page.id:
            raise Rejected("circle", f"{page.address} cannot be below itself or its own children")
        row = tables.one(
            "SELECT parent FROM page WHERE id = ? AND space = ? AND NOT trashed",
            (ancestor_id, page.space),
        )
        if row is None:
            raise Rejected(
                "bad_parent",
                f"the parent {ancestor_id} is in the trash or not in the space {page.space}",
            )
        ancestor_id = row[0]
        depth = depth + 1
    if depth > names.MAX_DEPTH:
        raise Rejected("too_deep", f"pages can be nested at most {names.MAX_DEPTH} levels deep")
