"""Reads the whole timeline of an issue or a pull request on Gitea.

Gitea 1.25 gives all of it to a request without `page`. Later versions and Forgejo give only pages.
They cut a page first, and then remove comments on lines and private references from it. So a page
in the middle can be empty, and no header shows the end. This module therefore first lists the
comments and reviews, and then reads pages until it has seen an entry for each.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from crewlet.features.outbound import lists
from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.failure import PostFailed
from crewlet.sources import fields
from crewlet.sources.fields import Payload

MAX_EMPTY_PAGES: Final = 100
"""How many empty pages in a row are read while an expected entry is still missing."""

_CLOSINGS: Final = ("close", "merge_pull")


async def read_timeline(
    api: VendorApi, repo: str, issue: Payload, reviews: Sequence[Payload] = ()
) -> list[Payload]:
    """Return all entries of a thread's timeline. `repo` is `/repos/OWNER/NAME`.

    `reviews` are those of a pull request. Raises PostFailed, also if a listed comment or review has
    no entry.
    """
    thread = f"{repo}/issues/{fields.number(issue, 'number')}"
    path = f"{thread}/timeline"
    missing = _names(await lists.whole(api, f"{thread}/comments"))
    # A review without an `html_url` has no entry in the timeline.
    missing |= {f"review {one.get('id')}" for one in reviews if one.get("html_url")}
    rows = lists.rows_of(api, await api.get(path, limit=1))
    entries = lists.objects_in(rows)
    is_unpaged = len(rows) > 1
    if is_unpaged and missing <= _names(entries):
        return entries
    if changed_at := fields.moment(issue, "updated_at"):  # a closing or a label is in no list
        has_closed = fields.moment(issue, "closed_at") == changed_at
        missing |= _names(await _read(api, path, set(), to_closing=has_closed, since=changed_at))
    return await _read(api, path, missing)


async def _read(
    api: VendorApi, path: str, missing: set[str], *, to_closing: bool = False, **query: str
) -> list[Payload]:
    """Read pages until all `missing` entries have come and the pages stay empty.

    With `to_closing`, it also looks for the entry that closed the issue. If that never comes, it is
    no error, because an imported issue has none.
    """
    found: list[Payload] = []
    empty = 0
    async for page in lists.pages(api, path, query=query):
        found += page or ()
        missing = missing - _names(page or ())
        to_closing = to_closing and not any(one.get("type") in _CLOSINGS for one in page or ())
        empty = empty + 1 if page is None else 0
        if empty >= (MAX_EMPTY_PAGES if missing or to_closing else lists.EMPTY_PAGES):
            break
    if missing:
        raise PostFailed("refused", f"gitea's timeline lacks {min(missing)}")
    return found


def _names(entries: Iterable[Payload]) -> set[str]:
    """Return a name for each entry or comment, by which a list and the timeline are compared."""
    return {
        f"review {one.get('review_id')}"
        if one.get("type") == "review"
        else f"entry {one.get('id')}"
        for one in entries
    }
