"""What reads and writes of pages return."""

from datetime import datetime
from typing import Any, Literal

from msgspec import Struct

from crewlet.features.knowledge.pages.rows import Page
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.corpus import Matched, Ranking


def receipt(page: Page) -> dict[str, Any]:
    """Return the result of a write."""
    return {"id": page.id, "page": page.address, "version": page.version}


class PageSummary(Struct, frozen=True, kw_only=True):
    """`parent` is an id. `by` and `turn` made the last change, and `chars` is the body's length."""

    id: str
    space: str
    title: str
    parent: str | None
    version: int
    chars: int
    edited: datetime
    by: str
    turn: str | None
    owner: str | None
    review_by: str | None
    trashed: bool


def summary_fields(page: Page) -> dict[str, Any]:
    return {
        "id": page.id,
        "space": page.space,
        "title": page.title,
        "parent": page.parent or None,
        "version": page.version,
        "chars": page.chars,
        "edited": moment(page.edited),
        "by": page.author,
        "turn": page.turn or None,
        "owner": page.owner or None,
        "review_by": page.review_by or None,
        "trashed": bool(page.trashed),
    }


class PageName(Struct, frozen=True):
    id: str
    page: str


class PageLink(Struct, frozen=True):
    """A link as written, and the page that it leads to now, if any."""

    text: str
    id: str | None
    page: str | None


class Paragraph(Struct, frozen=True, kw_only=True):
    """Consecutive paragraphs that one version wrote. `begins` is their first words."""

    offset: int
    line: int
    begins: str
    version: int
    by: str
    turn: str | None
    at: datetime


class PageDetail(PageSummary, frozen=True, kw_only=True):
    """A page at `version`. `body` starts at `offset`, and goes on at `next_offset` if that is set.

    `shortened` names the lists that have more entries than they show. `unreviewed`: a seat has
    changed the page since a person last reviewed it."""

    latest_version: int
    followers: list[str]
    above: list[PageName]
    children: list[PageName]
    links: list[PageLink]
    backlinks: list[PageName]
    paragraphs: list[Paragraph] | None
    shortened: list[str]
    offset: int
    next_offset: int | None
    unreviewed: bool = False
    body: str


class PagePreview(Struct, frozen=True, kw_only=True):
    """A page as a write would leave it. A new page has no `id` and no `old_space`."""

    id: str = ""
    old_space: str = ""
    space: str
    title: str
    is_top: bool
    trashed: bool = False
    body: str


class PageList(Struct, frozen=True):
    """`next` is the `after` of the following request."""

    pages: list[PageSummary]
    next: str | None = None


class PageSpace(Struct, frozen=True):
    key: str
    unit: str
    lead: str
    pages: int


class PageSpaces(Struct, frozen=True):
    spaces: list[PageSpace]


class KnownNames(Struct, frozen=True):
    """What an import checks its files against. `spaces` includes former ones.

    `roles` maps role names, in lower case, to handles."""

    spaces: list[str]
    default_space: str
    seats: list[str]
    roles: dict[str, str] = {}


class PageHit(Struct, frozen=True, kw_only=True):
    """`offset` is where the snippet starts in the body. `matched`: how many words it has.

    `similarity` is known if the page has vectors, and `close` if that alone would find it."""

    id: str
    page: str
    version: int
    edited: datetime
    snippet: str
    offset: int
    matched: Matched = "all"
    similarity: float | None = None
    close: bool = False
    unreviewed: bool = False


class PageHits(Struct, frozen=True):
    """`matched` is `some` if no page has all the words. `indexing`: new text may be missing.

    `unembedded` counts the pages that a `hybrid` ranking could judge by their words only."""

    hits: list[PageHit]
    matched: Literal["all", "some"]
    indexing: bool
    ranking: Ranking = "words"
    unembedded: int = 0


class PageRevision(Struct, frozen=True, kw_only=True):
    version: int
    page: str
    changes: list[str]
    note: str
    by: str
    role: str
    turn: str | None
    at: datetime
    position: str


class PageRevisions(Struct, frozen=True):
    """Newest first. `next` is the `before` of the following request."""

    id: str
    revisions: list[PageRevision]
    next: int | None


class PageDiff(Struct, frozen=True):
    """A unified diff of the text from version `old` to `new`."""

    id: str
    page: str
    old: int
    new: int
    diff: str
