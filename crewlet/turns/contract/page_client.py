"""`turn.pages`: the tools of the knowledge base as methods."""

from typing import Any

from crewlet.turns.contract.domain_client import ToolClient


class PageClient[R](ToolClient[R]):
    """Each method takes the arguments of its tool `page_*` and returns the result as a dict.

    `page` is an id or `SPACE/Title`. If the turn runs again, an equal write returns its earlier
    result. A rule that says no raises `crewlet.Rejected`, with a `reason` such as `title_taken`."""

    def search(self, query: str, **options: Any) -> R:
        """Return `hits`, best first, and `indexing`."""
        return self._call("page_search", query=query, **options)

    def list(self, **filters: Any) -> R:
        """Return `pages` and `next`: `list(space="eng")`, `list(links_to="eng/Runbook")`."""
        return self._call("page_list", **filters)

    def get(self, page: str, **options: Any) -> R:
        """Return a page. Its `body` goes on at `next_offset` if that is not None."""
        return self._call("page_get", page=page, **options)

    def create(self, title: str, body: str = "", **fields: Any) -> R:
        """Create a page and return its `id` and `version`."""
        return self._call("page_write", title=title, body=body, **fields)

    def edit(self, page: str, old: str, new: str, **fields: Any) -> R:
        """Replace `old`, which must occur exactly once."""
        return self.update(page, edits=[{"old": old, "new": new}], **fields)

    def update(self, page: str, **fields: Any) -> R:
        """Change fields: `update(id, append="Learnt: ...")`, `update(id, body=text, version=3)`."""
        if not page:
            raise ValueError("`page` is empty")  # the tool would take that for a new page
        return self._call("page_write", page=page, **fields)
