"""The reads of pages: one page, lists, revisions, diffs and search.

Each read is a `Question` at the end of this file. Its `..._scope` function returns its scope: the
paths of the pages or spaces that it depends on. An empty scope means all of them.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import re
from typing import Final

from msgspec import json

from crewlet.features.knowledge.pages import commands, detail, names, rows
from crewlet.features.knowledge.pages.arguments import (
    Arguments,
    ChangePage,
    DiffPage,
    DuePages,
    GetPage,
    ListPages,
    ListRevisions,
    OfSpace,
    SearchPages,
)
from crewlet.features.knowledge.pages.diff import unified
from crewlet.features.knowledge.pages.results import (
    PageDetail,
    PageDiff,
    PageHit,
    PageHits,
    PageList,
    PagePreview,
    PageRevision,
    PageRevisions,
    PageSpace,
    PageSpaces,
    PageSummary,
    summary_fields,
)
from crewlet.features.knowledge.pages.rows import Page
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Rejected, Search, Tables, Value
from crewlet.storage.statelog.search.snippet import snippet, snippet_at

_RECENT_CURSOR: Final = re.compile(r"[0-9]{1,18}")


def _page_scope(
    tables: Tables, args: GetPage | ListRevisions | DiffPage | ChangePage
) -> tuple[str, ...]:
    return rows.scope_of(tables, args.page)


def _space_scope(tables: Tables, args: ListPages | SearchPages | OfSpace) -> tuple[str, ...]:
    return (space,) if (space := names.space_key(args.space)) else ()


def _list_scope(tables: Tables, args: ListPages) -> tuple[str, ...]:
    if args.links_to and args.space:
        return (
            *_space_scope(tables, args),
            *rows.scope_of(tables, _reference(tables, args, args.links_to)),
        )
    return _space_scope(tables, args)


def _whole_log_scope(tables: Tables, args: Arguments) -> tuple[str, ...]:
    return ()


def _spaces_scope(tables: Tables, args: Arguments) -> tuple[str, ...]:
    return (names.ALL_SPACES,)


def _list(tables: Tables, args: ListPages) -> PageList:
    """Return up to `args.limit` pages that meet all filters, and the cursor for the next ones."""
    # Each condition of SQL maps to the values for its placeholders.
    where: dict[str, tuple[Value, ...]] = {"trashed = ?": (int(args.trashed),)}
    if args.space:
        where["space = ?"] = (names.space_key(args.space),)
    if args.title:
        where["canonical = ?"] = (names.canonical(args.title),)
    if args.parent:
        where["parent = ? AND parent != ''"] = (_page_in_filter(tables, args, args.parent).id,)
    if args.links_to:
        ids = [
            page.id
            for page in detail.backlinks(tables, _page_in_filter(tables, args, args.links_to))
        ]
        where["id IN (SELECT value FROM json_each(?))"] = (json.encode(ids).decode(),)
    if args.owner:
        where["owner = ?"] = (args.owner,)
    if args.due is not None:
        where["review_by != '' AND review_by <= ?"] = (args.due.isoformat(),)
    if args.unreviewed:
        where[rows.UNREVIEWED] = ()
    if args.after:
        where.update(_after(args))
    order = "stamp DESC" if args.recent else "space, canonical, id"
    found = tables.all(
        f"SELECT {rows.COLUMNS} FROM page WHERE {' AND '.join(where)} ORDER BY {order} LIMIT ?",
        [*(value for values in where.values() for value in values), args.limit + 1],
    )
    pages = [Page(*row) for row in found[: args.limit]]
    following = _cursor(pages[-1], args) if len(found) > args.limit else None
    return PageList([PageSummary(**summary_fields(page)) for page in pages], following)


def _reference(tables: Tables, args: ListPages, page: str) -> str:
    """Return the full name of `page`. In a list of one space, a title alone may name it."""
    in_space = f"{args.space}/{page}"
    return in_space if not rows.find(tables, page) and rows.find(tables, in_space) else page


def _page_in_filter(tables: Tables, args: ListPages, page: str) -> Page:
    """Return the page that a filter of the list names. Raises Rejected."""
    return rows.require(tables, _reference(tables, args, page))


def _cursor(page: Page, args: ListPages) -> str:
    return str(page.stamp) if args.recent else f"{page.space}/{page.id}/{page.canonical}"


def _after(args: ListPages) -> dict[str, tuple[Value, ...]]:
    """Turn the cursor `args.after` into a condition of SQL, with its values."""
    if args.recent and _RECENT_CURSOR.fullmatch(args.after):
        return {"stamp < ?": (int(args.after),)}
    if not args.recent and args.after.count("/") >= 2:
        space, id, canonical = args.after.split("/", 2)
        return {"(space, canonical, id) > (?, ?, ?)": (space, canonical, id)}
    raise Rejected("bad_cursor", "`after` must be the `next` of an answer to the same request")


def _due(tables: Tables, args: DuePages) -> PageList:
    found = tables.all(
        f"SELECT {rows.COLUMNS} FROM page WHERE review_by != '' AND review_by <= ? "
        "AND NOT review_sent AND NOT trashed ORDER BY review_by, id LIMIT ?",
        (args.today.isoformat(), args.limit),
    )
    return PageList([PageSummary(**summary_fields(Page(*row))) for row in found])


def _spaces(tables: Tables, args: Arguments) -> PageSpaces:
    found = tables.all(
        "SELECT key, unit, lead, (SELECT count(*) FROM page WHERE space = key AND NOT trashed) "
        "FROM space ORDER BY key"
    )
    return PageSpaces([PageSpace(*row) for row in found])


def _space_keys(tables: Tables, args: Arguments) -> list[str]:
    return rows.spaces(tables)


def _state(tables: Tables, args: OfSpace) -> str:
    query = "SELECT count(*), max(stamp) FROM page INDEXED BY page_by_title WHERE space = ?"
    return str(tables.one(query, (args.space,)))


def _revisions(tables: Tables, args: ListRevisions) -> PageRevisions:
    """Return a page's revisions, newest first, and the `before` for older ones, if any."""
    page = rows.require(tables, args.page)
    revisions = [
        PageRevision(
            version=version,
            page=f"{space}/{title}",
            changes=changes.split(),
            note=note,
            by=by,
            role=role,
            turn=turn or None,
            at=moment(at),
            position=position,
        )
        for version, space, title, changes, note, by, role, turn, at, position in tables.all(
            "SELECT version, space, title, changes, note, author, role, turn, at, position "
            "FROM revision WHERE page = ? AND version < ? ORDER BY version DESC LIMIT ?",
            (page.id, args.before or page.version + 1, args.limit),
        )
    ]
    oldest = revisions[-1].version if revisions else 1
    return PageRevisions(page.id, revisions, oldest if oldest > 1 else None)


def _diff(tables: Tables, args: DiffPage) -> PageDiff:
    """Compare two versions of a page's text. By default, show its latest edit."""
    page = rows.require(tables, args.page)
    new = args.new or page.version
    new_text = rows.text_version(tables, page, new)
    old = new_text - 1 if args.old is None else args.old
    before = rows.body(tables, page.id, rows.text_version(tables, page, old)) if old else ""
    after = rows.body(tables, page.id, new_text)
    labels = (f"{page.address} (version {version})" for version in (old, new))
    return PageDiff(page.id, page.address, old, new, unified(before, after, *labels))


def _search(tables: Tables, args: SearchPages, search: Search) -> PageHits:
    space = names.space_key(args.space)
    found = search(args.query, space, args.limit)
    hits = []
    for match in found.matches:
        # The index may still hold a page that was trashed, purged or moved a moment ago.
        page = rows.by_id(tables, match.id)
        if page is None or page.trashed or space not in ("", page.space):
            continue
        body = rows.body(tables, page.id, page.text_version)
        by_meaning = match.matched == "meaning"
        passage = snippet_at(body, match.offset) if by_meaning else snippet(body, args.query)
        hits.append(
            PageHit(
                id=page.id,
                page=page.address,
                version=page.version,
                edited=moment(page.edited),
                snippet=passage.text,
                offset=passage.offset,
                matched=match.matched,
                similarity=match.similarity,
                close=match.close,
                unreviewed=rows.is_unreviewed(tables, page.id),
            )
        )
    return PageHits(hits, found.matched, found.indexing, found.ranking, found.unembedded)


def _without_index(tables: Tables, args: SearchPages) -> PageHits:
    """Return the empty answer to a search for which there is no index yet."""
    return PageHits([], "all", indexing=True)


_DOMAIN: Final = names.DOMAIN

GET: Final = Question(_DOMAIN, "get", GetPage, PageDetail, _page_scope, detail.detail, point=True)
LIST: Final = Question(_DOMAIN, "list", ListPages, PageList, _list_scope, _list)
DUE: Final = Question(_DOMAIN, "due", DuePages, PageList, _whole_log_scope, _due)
"""The pages whose review date has come and whose owner has not been woken for it."""
SPACES: Final = Question(_DOMAIN, "spaces", Arguments, PageSpaces, _whole_log_scope, _spaces)
SPACE_KEYS: Final = Question(
    _DOMAIN, "space_keys", Arguments, list[str], _spaces_scope, _space_keys, light=True
)
STATE: Final = Question(_DOMAIN, "state", OfSpace, str, _space_scope, _state)
"""A text that changes whenever a page of the space does."""
PREVIEW: Final = Question(
    _DOMAIN, "preview", ChangePage, PagePreview, _page_scope, commands.preview, point=True
)
REVISIONS: Final = Question(
    _DOMAIN, "revisions", ListRevisions, PageRevisions, _page_scope, _revisions, point=True
)
DIFF: Final = Question(_DOMAIN, "diff", DiffPage, PageDiff, _page_scope, _diff, point=True)
SEARCH: Final = Question(
    _DOMAIN,
    "search",
    SearchPages,
    PageHits,
    _space_scope,
    _without_index,
    search=_search,
    ranked=True,
    meaning=lambda args: args.query if args.ranking == "hybrid" else "",
)
