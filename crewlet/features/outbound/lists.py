"""Reads a list of GitHub or Gitea to its end, whatever the server's version or page size.

| Server | The last page |
|---|---|
| GitHub | is not full, and its `Link` header names no next one |
| Gitea | is empty, or repeats the one before, as in a list without pages |

Gitea may send smaller pages than we ask for, and its headers lack a count for some lists. So
neither a short page nor a header shows that a list has ended there.
"""

from collections.abc import AsyncIterator
from itertools import count
from typing import Any, Final

from crewlet.company.sections.answers import GITEA_API
from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.failure import PostFailed
from crewlet.sources import fields
from crewlet.sources.fields import Payload

ENTRIES_PER_PAGE: Final = 100

MAX_ENTRIES: Final = 10_000
"""The most entries of a list. A longer one is an error, and is never cut short.

Its unread end could have a failed CI job or a person's objection.
"""

EMPTY_PAGES: Final = 3
"""After this many empty pages in a row, a list with hidden rows has ended.

Gitea splits a timeline or the reviews into pages first, and then removes the rows that we may not
see. So a page in the middle can be empty.
"""


class TooLong(PostFailed):
    def __init__(self, path: str) -> None:
        super().__init__("refused", f"{path} has over {MAX_ENTRIES:,} entries")


def is_gitea(api: VendorApi) -> bool:
    """Whether the server is a Gitea, which it can be even if it is set as `integrations.github`."""
    return api.vendor == "gitea" or api.url.endswith(GITEA_API)


async def whole(api: VendorApi, path: str, key: str = "", **query: str) -> list[Payload]:
    """Return all entries that `each` yields."""
    return [one async for one in each(api, path, key, **query)]


async def each(api: VendorApi, path: str, key: str = "", **query: str) -> AsyncIterator[Payload]:
    """Yield each entry of the list at `path`. Raises PostFailed.

    If the server wraps the list in an object, `key` names the field that has it.
    """
    async for page in pages(api, path, key, query):
        if page is None:
            return
        for entry in page:
            yield entry


async def reviews(api: VendorApi, pull: str) -> list[Payload]:
    """Return all reviews of the pull request at the path `pull`.

    This reads on past empty pages, because Gitea hides other people's draft reviews.
    """
    found: list[Payload] = []
    empty = 0
    async for page in pages(api, f"{pull}/reviews"):
        found += page or ()
        empty = empty + 1 if page is None else 0
        if empty == EMPTY_PAGES:
            break
    return found


def pages(
    api: VendorApi, path: str, key: str = "", query: dict[str, str] | None = None
) -> AsyncIterator[list[Payload] | None]:
    """Yield the objects of each page. None is an empty page of Gitea, which may not be the last."""
    return (_gitea_pages if is_gitea(api) else _github_pages)(api, path, key, query or {})


async def _github_pages(
    api: VendorApi, path: str, key: str, query: dict[str, str]
) -> AsyncIterator[list[Payload]]:
    """Yield pages until one is not full and names no next page.

    The `Link` header is not enough: a cached page keeps its old header when the list grows.
    """
    for page in range(1, MAX_ENTRIES // ENTRIES_PER_PAGE + 2):
        answer, has_next = await api.get_page(path, **query, per_page=ENTRIES_PER_PAGE, page=page)
        rows = rows_of(api, answer, key)
        yield objects_in(rows)
        if len(rows) < ENTRIES_PER_PAGE and not has_next:
            return
    raise TooLong(path)


async def _gitea_pages(
    api: VendorApi, path: str, key: str, query: dict[str, str]
) -> AsyncIterator[list[Payload] | None]:
    """Yield pages until one only repeats earlier entries. The caller stops at empty pages."""
    seen: set[str] = set()
    read = 0
    for page in count(1):
        rows = rows_of(api, await api.get(path, **query, limit=ENTRIES_PER_PAGE, page=page), key)
        objects = objects_in(rows)
        new = [one for one in objects if _identity(one) not in seen]
        if objects and not new:
            return
        seen.update(map(_identity, new))
        yield new if rows else None
        read += len(rows) or 1
        if read > MAX_ENTRIES + EMPTY_PAGES:
            raise TooLong(path)


def rows_of(api: VendorApi, answer: Any, key: str = "") -> list[Any]:
    """Return the list in an answer, or in its field `key`. Raises PostFailed if it is no list."""
    rows = (fields.at(answer, key) or []) if key else answer
    if not isinstance(rows, list):
        raise api.wrong_url("did not answer with a list")
    return rows


def objects_in(rows: list[Any]) -> list[Payload]:
    """Drop the rows that are not objects.

    Gitea has `null` in place of an entry that it cannot load, such as a deleted reference.
    """
    return [one for one in rows if isinstance(one, dict)]


def _identity(entry: Payload) -> str:
    return str(entry.get("id") or entry.get("sha") or entry)
