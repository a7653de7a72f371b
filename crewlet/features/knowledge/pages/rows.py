"""Reads the rows of one page, and finds the page that an id or an address names."""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from typing import Final

from msgspec import Struct

from crewlet.features.knowledge.pages import names, versions
from crewlet.storage.statelog.domain import Rejected, Tables
from crewlet.storage.statelog.envelope import SEAT

MAX_QUOTED_CHARS: Final = 260
"""Maximum length of user input that an error repeats, in characters."""

REVIEWED: Final = "reviewed"

UNREVIEWED: Final = f"""coalesce((SELECT role = '{SEAT}' FROM revision WHERE revision.page = page.id
  AND (role = '{SEAT}' AND changes != 'review_changed' OR changes LIKE '%{REVIEWED}')
  ORDER BY revision.version DESC LIMIT 1), 0)"""
"""SQL: whether a seat has changed the row `page` since a person last marked it as reviewed."""


class Page(Struct, frozen=True):
    """A row of the table `page`, in the order of its columns.

    - `canonical` is the title in the form in which titles are compared.
    - `text_version` is the last version that has changed the text, and `chars` its length.
    - `review_sent` is 1 once the owner was woken for the date `review_by`.
    - `created` and `edited` are in microseconds since 1970. `stamp` is the position of the last
      change in the log, as one integer.
    - `outsiders_seat` is the seat that last set `owner` or `review_by`, if it did so in a turn for
      an outsider. Otherwise it is ''.
    """

    id: str
    space: str = ""
    title: str = ""
    canonical: str = ""
    parent: str = ""
    version: int = 0
    text_version: int = 0
    chars: int = 0
    owner: str = ""
    review_by: str = ""
    review_sent: int = 0
    trashed: int = 0
    creator: str = ""
    created: int = 0
    author: str = ""
    turn: str = ""
    edited: int = 0
    stamp: int = 0
    outsiders_seat: str = ""

    @property
    def address(self) -> str:
        return f"{self.space}/{self.title}"


COLUMNS: Final = ", ".join(f"page.{name}" for name in Page.__struct_fields__)


def by_id(tables: Tables, id: str) -> Page | None:
    row = tables.one(f"SELECT {COLUMNS} FROM page WHERE id = ?", (id,))
    return None if row is None else Page(*row)


def by_title(tables: Tables, space: str, canonical: str, *, trashed: bool = False) -> Page | None:
    """Return the page that has this title; of several in the trash, the latest."""
    row = tables.one(
        f"SELECT {COLUMNS} FROM page WHERE space = ? AND canonical = ? AND trashed = ? "
        "ORDER BY stamp DESC LIMIT 1",
        (space, canonical, int(trashed)),
    )
    return None if row is None else Page(*row)


def holder(tables: Tables, space: str, canonical: str, since: int | None = None) -> Page | None:
    """Return the page that a link written at `since` (default: now) leads to.

    That is the first page that had the address then or later, or else the last one before. So if
    `Plan` is renamed and a new page takes that title, old links still lead to the renamed page.
    """
    row = tables.one(
        f"SELECT {COLUMNS} FROM address JOIN page ON page.id = address.page "
        "WHERE address.space = ?1 AND address.canonical = ?2 AND NOT trashed "
        "ORDER BY CASE WHEN until IS NULL OR until > ?3 THEN since END NULLS LAST, until DESC "
        "LIMIT 1",
        (space, canonical, since),
    )
    return None if row is None else Page(*row)


def body(tables: Tables, id: str, text_version: int) -> str:
    return versions.read(tables, id, text_version)[1]


def text_version(tables: Tables, page: Page, version: int) -> int:
    """Return the version that holds the body of `version`. Raises Rejected."""
    row = tables.one(
        "SELECT text_version FROM revision WHERE page = ? AND version = ?", (page.id, version)
    )
    if row is None:
        raise Rejected(
            "not_found", f"{page.address} has no version {version}; its latest is {page.version}"
        )
    return int(row[0])


def is_unreviewed(tables: Tables, id: str) -> bool:
    return tables.one(f"SELECT 1 FROM page WHERE id = ? AND {UNREVIEWED}", (id,)) is not None


def followers(tables: Tables, id: str) -> list[str]:
    query = "SELECT handle FROM follower WHERE page = ? AND active ORDER BY handle"
    return [handle for (handle,) in tables.all(query, (id,))]


def spaces(tables: Tables) -> list[str]:
    return [key for (key,) in tables.all("SELECT key FROM space ORDER BY key")]


def _address(reference: str) -> tuple[str, str] | None:
    """Split `SPACE/Title` into the space's key and the canonical title. None for other texts."""
    space, slash, title = reference.partition("/")
    key = names.space_key(space)
    canonical = names.canonical(title)
    return (key, canonical) if slash and key and canonical else None


def find(tables: Tables, reference: str) -> Page | None:
    """Return the page with this id or `SPACE/Title`.

    A title names the page that has it, else one in the trash, else one that was renamed."""
    address = _address(reference)
    if address is None:
        return by_id(tables, reference.strip().lower())
    return (
        by_title(tables, *address)
        or by_title(tables, *address, trashed=True)
        or holder(tables, *address)
    )


def require(tables: Tables, reference: str) -> Page:
    """Like `find`, but raises Rejected."""
    page = find(tables, reference)
    if page is not None:
        return page
    address = _address(reference)
    known = spaces(tables)
    if namesakes := _with_title(tables, known, address[1] if address else reference):
        hint = f"did you mean {' or '.join(namesakes)}?"
    elif address is None and not names.is_id(reference.strip().lower()):
        example = f"{(known or ['eng'])[0]}/Runbook"
        hint = f"search for it, or name a page by its id or as SPACE/Title, such as {example}"
    elif address is not None and known and address[0] not in known:
        hint = f"the spaces are {', '.join(known)}"
    else:
        hint = "search or list the pages to find its title"
    raise Rejected("not_found", f"there is no page {reference[:MAX_QUOTED_CHARS]!r}; {hint}")


def _with_title(tables: Tables, known: list[str], title: str) -> list[str]:
    """Return the addresses of up to five pages with this title, in the `known` spaces."""
    found = (by_title(tables, space, names.canonical(title)) for space in known)
    return [page.address for page in found if page is not None][:5]


def require_current(tables: Tables, reference: str) -> Page:
    """Like `require`, but refuses a former title, so that a write never hits another page."""
    page = require(tables, reference)
    address = _address(reference)
    if address is not None and address != (page.space, page.canonical):
        raise Rejected(
            "renamed",
            f"{reference[:MAX_QUOTED_CHARS]!r} is now {page.address}; "
            f"use that title or the id {page.id}",
            id=page.id,
        )
    return page


def scope_of(tables: Tables, reference: str) -> tuple[str, ...]:
    """Return the scope paths for a page's id or address.

    They cover each record that could change that page, or make the reference name another. An
    unknown id could be created in any space, also in one that has no row yet.
    """
    page = find(tables, reference)
    address = _address(reference)
    paths = () if page is None else (names.page_path(page.space, page.id),)
    if address is not None:
        return (*paths, names.title_path(*address))
    id = reference.strip().lower()
    if paths or not names.is_id(id):
        return paths or (names.ALL_SPACES,)
    return (*(names.page_path(space, id) for space in spaces(tables)), names.ALL_SPACES)
