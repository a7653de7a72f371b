"""Comments on GitHub's discussions, which only the GraphQL API offers."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from crewlet.features.outbound.api import THROTTLED_S, VendorApi, is_throttled, kind_of
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.github import ITEM
from crewlet.features.outbound.thread import Comment, marked, marker_in, moment, parsed
from crewlet.sources import fields

_FIELDS: Final = "id databaseId body url createdAt author { login }"
_READ: Final = (
    "query($owner: String!, $name: String!, $number: Int!) {"
    " repository(owner: $owner, name: $name) { discussion(number: $number) { id"
    f" comments(last: 100) {{ nodes {{ {_FIELDS} replies(last: 50) {{ nodes {{ {_FIELDS}"
    " } } } } } } }"
)
_ADD: Final = (
    "mutation($input: AddDiscussionCommentInput!) {"
    f" addDiscussionComment(input: $input) {{ comment {{ {_FIELDS} }} }} }}"
)


class GitHubDiscussion:
    """The comments of one discussion. Implements `VendorThread`."""

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        self._api = api
        self._thread = destination.thread
        repo, number, _ = parsed(ITEM, destination.item).groups()
        owner, name = repo.split("/")
        self._names = {"owner": owner, "name": name, "number": int(number or 0)}

    async def comments(self, since: datetime) -> Sequence[Comment]:
        return [_comment(one) for thread in _threads(await self._read()) for one in thread]

    async def post(self, text: str, marker: str) -> Comment:
        discussion = await self._read()
        new = {"discussionId": fields.text(discussion, "id"), "body": marked(text, marker)}
        for thread in _threads(discussion):  # a reply goes to the first comment of its thread
            if any(str(fields.at(one, "databaseId")) == self._thread for one in thread):
                new["replyToId"] = fields.text(thread[0], "id")
        data = await self._call(_ADD, {"input": new}, writes=True)
        return _comment(fields.obj(data, "addDiscussionComment", "comment"))

    async def explain(self, failure: PostFailed) -> PostFailed:
        return self._api.refused(str(failure)) if failure.status in (403, 404) else failure

    async def _read(self) -> object:
        data = await self._call(_READ, self._names, writes=False)
        return fields.obj(data, "repository", "discussion")

    async def _call(self, query: str, variables: Mapping[str, Any], *, writes: bool) -> object:
        """Send a GraphQL request and return its data. Raises PostFailed for its first error."""
        body = {"query": query, "variables": variables}
        # GitHub Enterprise has REST at `/api/v3`, and GraphQL at `/api/graphql`.
        base = self._api.url.removesuffix("/v3")
        answer = await self._api.post("/graphql", body, writes=writes, base=base)
        for error in fields.items(answer, "errors"):
            kind = fields.text(error, "type")
            reason = f"github answered {kind or 'an error'}: {fields.short(error, 'message')}"
            if kind == "RATE_LIMITED" or is_throttled(reason):
                raise PostFailed("outage", reason, retry_after_s=THROTTLED_S)
            denied = kind in ("FORBIDDEN", "INSUFFICIENT_SCOPES") and kind_of(reason) == "refused"
            # An error at the repository itself means that the token cannot see it.
            if denied or fields.at(error, "path") == ["repository"]:
                raise self._api.refused(reason)
            if kind in ("NOT_FOUND", "FORBIDDEN", "UNPROCESSABLE"):
                raise PostFailed("permanent" if kind == "NOT_FOUND" else kind_of(reason), reason)
            raise PostFailed("outage", reason, unknown=writes)
        return fields.obj(answer, "data")


def _threads(discussion: object) -> list[list[object]]:
    """Return each top-level comment of the discussion, in a list with its replies."""
    comments = fields.items(discussion, "comments", "nodes")
    return [[one, *fields.items(one, "replies", "nodes")] for one in comments]


def _comment(item: object) -> Comment:
    login = fields.text(item, "author", "login")
    return Comment(
        id=fields.text(item, "id"),
        author=(login, f"{login}[bot]"),  # GraphQL names an app without the suffix
        at=moment(fields.text(item, "createdAt")),
        marker=marker_in(fields.text(item, "body")),
        url=fields.text(item, "url"),
        text=fields.text(item, "body"),
    )
