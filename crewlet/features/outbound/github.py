"""Comments on GitHub's issues, pull requests, review threads and commits (REST)."""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from crewlet.features.outbound import lists
from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import Comment, marked, marker_in, moment, parsed
from crewlet.sources import fields

ITEM: Final = re.compile(r"([\w.-]+/[\w.-]+)(?:#([0-9]+)|@([0-9a-fA-F]+))", re.ASCII)
"""`OWNER/REPO#7` for an issue or a pull request, or `OWNER/REPO@SHA` for a commit."""
_NUMBER: Final = re.compile(r"[0-9]*")


class GitHubThread:
    """The comments of one issue, pull request or commit. Implements `VendorThread`.

    If the destination names a review thread, a post is a reply in that thread.
    """

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        self._api = api
        self._repo, number, sha = parsed(ITEM, destination.item).groups()
        repo = f"/repos/{self._repo}"
        thread = parsed(_NUMBER, destination.thread)[0]
        own = f"{repo}/commits/{sha}/comments" if sha else f"{repo}/issues/{number}/comments"
        self._pull = pull = f"{repo}/pulls/{number}"
        self._comments = own
        # The path for replies in the review thread, or '' outside one.
        self._replies = thread and f"{pull}/comments/{thread}/replies"
        is_pull = thread or destination.kind == "pull"
        self._lists = [own, f"{pull}/comments", f"{pull}/reviews"] if is_pull else [own]

    async def comments(self, since: datetime) -> Sequence[Comment]:
        found: list[Comment] = []
        for path in self._lists:
            items = await lists.whole(self._api, path, since=f"{since:%Y-%m-%dT%H:%M:%SZ}")
            # A reply in a review thread is listed again, as a review without a text.
            found += (comment_of(item) for item in items if fields.text(item, "body"))
        return found

    async def post(self, text: str, marker: str) -> Comment:
        body = {"body": marked(text, marker)}
        if self._replies:
            try:
                return comment_of(await self._api.post(self._replies, body))
            except PostFailed as failure:
                # After a 404 the thread is gone, so answer on the pull request itself.
                if failure.status != 404:
                    raise
        return comment_of(await self._api.post(self._comments, body))

    async def explain(self, failure: PostFailed) -> PostFailed:
        """Return a more useful failure if the token is the cause, or else `failure` itself."""
        if failure.status == 403 and failure.kind != "permanent":
            return self._api.refused(str(failure))
        if failure.status == 404:  # also the answer to a token that cannot see the repository
            try:
                await self._api.get(f"/repos/{self._repo}")
            except PostFailed as error:
                hidden = self._api.refused(f"the {self._api.vendor} token cannot see {self._repo}")
                return hidden if error.status else error
        return failure


def comment_of(item: object) -> Comment:
    return Comment(
        id=str(fields.at(item, "id")),
        author=(fields.text(item, "user", "login"),),
        at=moment(fields.text(item, "created_at") or fields.text(item, "submitted_at")),
        marker=marker_in(fields.text(item, "body")),
        url=fields.text(item, "html_url"),
        text=fields.text(item, "body"),
    )
