"""Reads and posts comments on Jira issues, by version 2 of the API.

Both Jira Cloud and self-hosted servers have that version. The id by which crewlet finds its post
again after a crash is stored as a property of the comment.
"""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import MAX_PAGES, POSTS_PER_PAGE, Comment, moment, parsed
from crewlet.sources import fields

_KEY: Final = re.compile(r"\w+-[0-9]+")
_ID: Final = re.compile(r"[0-9]*")
_PROPERTY: Final = "crewlet.post"
_INTERNAL: Final = {"key": "sd.public.comment", "value": {"internal": True}}
"""The property that hides a comment from the customers of a service desk."""


class JiraThread:
    """The comments of one issue. Implements `VendorThread`."""

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        self._api = api
        self._internal = destination.internal
        # The id of the comment that is being answered, or ''.
        self._answered = parsed(_ID, destination.thread)[0]
        self._path = f"/rest/api/2/issue/{parsed(_KEY, destination.item)[0]}/comment"

    async def comments(self, since: datetime) -> Sequence[Comment]:
        found: list[Comment] = []
        for _ in range(MAX_PAGES):
            query = {"orderBy": "-created", "expand": "properties", "startAt": str(len(found))}
            answer = await self._api.get(self._path, **query, maxResults=POSTS_PER_PAGE)
            page = [_comment(item) for item in fields.items(answer, "comments")]
            found += page
            if len(found) >= (fields.number(answer, "total") or 0):
                break
            # Stop at a page that is older than `since` at both its ends.
            if all(one.at and one.at < since for one in page[:1] + page[-1:]):
                break
        return found

    async def post(self, text: str, marker: str) -> Comment:
        properties = [
            {"key": _PROPERTY, "value": {"id": marker}},
            *([_INTERNAL] if self._internal else []),
        ]
        body: dict[str, object] = {"body": text, "properties": properties}
        if self._answered:  # the answer to a restricted comment is restricted in the same way
            answered = await self._api.get(f"{self._path}/{self._answered}")
            if visibility := fields.obj(answered, "visibility"):
                body["visibility"] = visibility
        return _comment(await self._api.post(self._path, body))

    async def explain(self, failure: PostFailed) -> PostFailed:
        """Return a more useful failure if the token is the cause, or else `failure` itself."""
        if failure.status == 403:
            return self._api.refused(str(failure))
        if failure.status in (400, 404):  # Jira takes a wrong token for an anonymous request
            try:
                await self._api.get("/rest/api/2/myself")
            except PostFailed as error:
                return self._api.refused(str(error)) if error.status else error
        return failure


def _comment(item: object) -> Comment:
    ours = (one for one in fields.items(item, "properties") if fields.at(one, "key") == _PROPERTY)
    return Comment(
        id=str(fields.at(item, "id")),
        author=tuple(fields.text(item, "author", key) for key in ("accountId", "name", "key")),
        at=moment(fields.text(item, "created")),
        marker=fields.text(next(ours, None), "value", "id"),
        text=fields.text(item, "body"),
    )
