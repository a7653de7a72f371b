"""Reads and posts comments, which GitLab calls notes, on its issues and merge requests."""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final
from urllib.parse import quote

from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import (
    MAX_PAGES,
    POSTS_PER_PAGE,
    Comment,
    marked,
    marker_in,
    moment,
    parsed,
)
from crewlet.sources import fields

_ITEM: Final = re.compile(r"([^\s#!&$@]+)([#!])([0-9]+)")
"""`group/project#7` for an issue, or `group/project!7` for a merge request."""
_DISCUSSION: Final = re.compile(r"[0-9A-Za-z]*")
_OF_THE_TOKEN: Final = re.compile(r"insufficient_scope|Project Not Found|blocked|expired")
"""Error texts that say that the token is the cause."""


class GitLabThread:
    """The comments of one issue or merge request. Implements `VendorThread`."""

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        self._api = api
        self._internal = destination.internal
        self._discussion = parsed(_DISCUSSION, destination.thread)[0]
        project, sign, number = parsed(_ITEM, destination.item).groups()
        kind = "issues" if sign == "#" else "merge_requests"
        self._path = f"/api/v4/projects/{quote(project, safe='')}/{kind}/{number}"

    async def comments(self, since: datetime) -> Sequence[Comment]:
        found: list[Comment] = []
        for page in range(1, MAX_PAGES + 1):
            items = await self._api.get(
                f"{self._path}/notes",
                order_by="created_at",
                sort="desc",
                per_page=POSTS_PER_PAGE,
                page=page,
            )
            # A system note records a change, such as a new label, and answers no question.
            found += (_comment(item) for item in items if not fields.flag(item, "system"))
            if len(items) < POSTS_PER_PAGE or (_comment(items[-1]).at or since) < since:
                break
        return found

    async def post(self, text: str, marker: str) -> Comment:
        body: dict[str, object] = {"body": marked(text, marker)}
        if self._discussion:  # a reply is internal if its thread is
            path = f"{self._path}/discussions/{self._discussion}/notes"
            return _comment(await self._api.post(path, body))
        body |= {"internal": True} if self._internal else {}
        return _comment(await self._api.post(f"{self._path}/notes", body))

    async def explain(self, failure: PostFailed) -> PostFailed:
        """Tell from a 403 or 404 whether the token is at fault or the conversation is closed."""
        if failure.status in (403, 404) and _OF_THE_TOKEN.search(str(failure)):
            return self._api.refused(str(failure))
        # GitLab gives no reason if a discussion is locked or a project archived.
        return PostFailed("permanent", str(failure)) if failure.status == 403 else failure


def _comment(item: object) -> Comment:
    return Comment(
        id=str(fields.at(item, "id")),
        author=(fields.text(item, "author", "username"), str(fields.at(item, "author", "id"))),
        at=moment(fields.text(item, "created_at")),
        marker=marker_in(fields.text(item, "body")),
        text=fields.text(item, "body"),
    )
