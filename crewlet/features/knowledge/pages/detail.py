"""Reads one page with its neighbours, a piece of its text and the authors of its paragraphs."""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from bisect import bisect_right
from itertools import groupby
from typing import Final

from msgspec import json
from msgspec.structs import replace

from crewlet.features.knowledge.pages import rows, versions
from crewlet.features.knowledge.pages.arguments import GetPage
from crewlet.features.knowledge.pages.paragraphs import paragraphs
from crewlet.features.knowledge.pages.results import (
    PageDetail,
    PageLink,
    PageName,
    Paragraph,
    summary_fields,
)
from crewlet.features.knowledge.pages.rows import Page
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Rejected, Tables

MAX_NEIGHBOURS: Final = 50
PARAGRAPH_PREVIEW_CHARS: Final = 60


def detail(tables: Tables, args: GetPage) -> PageDetail:
    """Return a page with one piece of its text. Its neighbours are always the current ones."""
    latest = rows.require(tables, args.page)
    page = latest if args.version is None else _at_version(tables, latest, args.version)
    body = rows.body(tables, page.id, page.text_version)
    if args.offset > len(body):
        raise Rejected("bad_offset", f"the text has only {len(body)} characters")
    end = _end_of_piece(body, args.offset, args.max_bytes)
    children = _children(tables, latest)
    links = _links(tables, latest)
    linking = [PageName(each.id, each.address) for each in backlinks(tables, latest)]
    counts = {"children": len(children), "links": len(links), "backlinks": len(linking)}
    return PageDetail(
        **summary_fields(replace(page, chars=len(body))),
        latest_version=latest.version,
        followers=rows.followers(tables, page.id),
        above=_ancestors(tables, latest),
        children=children[:MAX_NEIGHBOURS],
        links=links[:MAX_NEIGHBOURS],
        backlinks=linking[:MAX_NEIGHBOURS],
        paragraphs=_authors(tables, page, body, args.offset, end) if args.authors else None,
        shortened=[name for name, count in counts.items() if count > MAX_NEIGHBOURS],
        offset=args.offset,
        next_offset=end if end < len(body) else None,
        unreviewed=rows.is_unreviewed(tables, page.id),
        body=body[args.offset : end],
    )


def _at_version(tables: Tables, page: Page, version: int) -> Page:
    """Return the page with the text, address and author that it had at `version`."""
    text_version = rows.text_version(tables, page, version)
    [(space, title, author, turn, at)] = tables.all(
        "SELECT space, title, author, turn, at FROM revision WHERE page = ? AND version = ?",
        (page.id, version),
    )
    then = replace(page, version=version, text_version=text_version, space=space, title=title)
    return replace(then, author=author, turn=turn, edited=at)


def _end_of_piece(body: str, start: int, max_bytes: int) -> int:
    """Return where the piece from `start` ends, so that its JSON fits `max_bytes` (0: no limit).

    If a line ends in the second half of the piece, the piece ends there.
    """
    if not max_bytes:
        return len(body)
    ends = range(start + 1, min(len(body), start + max_bytes) + 1)
    fitting = bisect_right(ends, max_bytes, key=lambda end: len(json.encode(body[start:end])))
    end = min(len(body), start + max(1, fitting))
    return end if end == len(body) else body.rfind("\n", (start + end) // 2, end) + 1 or end


def _ancestors(tables: Tables, page: Page) -> list[PageName]:
    """Return the page's ancestors, from the top down. A trashed page has none."""
    found: list[PageName] = []
    while not page.trashed and (parent := rows.by_id(tables, page.parent)) is not None:
        found.insert(0, PageName(parent.id, parent.address))
        page = parent
    return found


def _children(tables: Tables, page: Page) -> list[PageName]:
    found = tables.all(
        "SELECT id, space || '/' || title FROM page WHERE parent = ? AND parent != '' "
        "AND NOT trashed ORDER BY canonical LIMIT ?",
        (page.id, MAX_NEIGHBOURS + 1),
    )
    return [PageName(*row) for row in found]


def _links(tables: Tables, page: Page) -> list[PageLink]:
    """Return the page's links, each with the page that it leads to, if any."""
    query = "SELECT text, space, canonical, since FROM link WHERE page = ? ORDER BY no LIMIT ?"
    found = []
    for text, *written in tables.all(query, (page.id, MAX_NEIGHBOURS + 1)):
        target = rows.holder(tables, *written)
        found.append(
            PageLink(text, target.id, target.address) if target else PageLink(text, None, None)
        )
    return found


def backlinks(tables: Tables, page: Page) -> list[Page]:
    """Return the pages outside the trash with a link that leads to `page`."""
    found: dict[str, Page] = {}
    for space, canonical, since, *source in tables.all(
        f"SELECT link.space, link.canonical, link.since, {rows.COLUMNS} FROM address "
        "JOIN link USING (space, canonical) JOIN page ON page.id = link.page "
        "WHERE address.page = ? AND NOT trashed ORDER BY page.space, page.canonical",
        (page.id,),
    ):
        target = rows.holder(tables, space, canonical, since)
        if target is not None and target.id == page.id:
            found[source[0]] = Page(*source)
    return list(found.values())


def _authors(tables: Tables, page: Page, body: str, start: int, end: int) -> list[Paragraph]:
    """Return who wrote the paragraphs between the offsets `start` and `end`.

    Consecutive paragraphs from the same version make one entry.
    """
    origins, _ = versions.read(tables, page.id, page.text_version)
    within = [
        (version, offset, text)
        for (offset, text), version in zip(paragraphs(body), json.decode(origins), strict=True)
        if start < offset + len(text) and offset < end
    ]
    found = []
    line = 1
    counted = 0
    for version, run in groupby(within, key=lambda each: each[0]):
        _, offset, text = next(run)
        line = line + body.count("\n", counted, offset)
        counted = offset
        [(by, turn, at)] = tables.all(
            "SELECT author, turn, at FROM revision WHERE page = ? AND version = ?",
            (page.id, version),
        )
        found.append(
            Paragraph(
                offset=offset,
                line=line,
                begins=" ".join(text[:PARAGRAPH_PREVIEW_CHARS].split()),
                version=version,
                by=by,
                turn=turn or None,
                at=moment(at),
            )
        )
    return found
