"""Comments on the issues and pull requests of Gitea and Forgejo, and reads their reviews."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, Final

from msgspec import Struct

from crewlet.features.outbound import lists
from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.github import GitHubThread, comment_of
from crewlet.features.outbound.thread import Comment, moment
from crewlet.sources import fields

_STATES: Final = {
    "approved": "APPROVED",
    "changes_requested": "REQUEST_CHANGES",
    "commented": "COMMENT",
}
"""Gitea's name for each state of a review, by GitHub's name."""
_NEVER: Final = datetime.min.replace(tzinfo=UTC)


class LineComment(Struct, frozen=True):
    """`line` is 0 if the server names none."""

    id: int
    path: str
    line: int
    text: str


class GiteaThread(GitHubThread):
    """Implements `VendorThread`. The API has no replies to line comments."""

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        super().__init__(api, Destination(vendor=destination.vendor, item=destination.item))
        self._is_pull = destination.kind == "pull"

    async def comments(self, since: datetime) -> Sequence[Comment]:
        items = await lists.whole(self._api, self._comments, since=f"{since:%Y-%m-%dT%H:%M:%SZ}")
        reviews = await self._reviews() if self._is_pull else []
        return [comment_of(item) for item in (*items, *reviews) if fields.text(item, "body")]

    async def line_comments(
        self, author: str, state: str, text: str, at: datetime
    ) -> list[LineComment]:
        """Return the line comments of the review with this author, state and text.

        A review's webhook has no id, so of the matching reviews the one nearest to `at` is taken.
        Times are in whole seconds. If several are equally near, the comments of all are returned.
        """
        distances = {
            number: abs((moment(fields.text(review, "updated_at")) or _NEVER) - at)
            for review in await self._reviews()
            if fields.text(review, "user", "login") == author
            and fields.text(review, "state") == _STATES.get(state)
            and fields.text(review, "body").strip() == text.strip()
            and (number := fields.number(review, "id"))
        }
        found: list[LineComment] = []
        for number, distance in distances.items():
            if distance == min(distances.values()):
                items = await lists.whole(self._api, f"{self._pull}/reviews/{number}/comments")
                found += map(_line_comment, items)
        return sorted(found, key=lambda one: (one.path, one.line, one.id))

    async def _reviews(self) -> list[Any]:
        found = await lists.reviews(self._api, self._pull)
        return [review for review in found if fields.text(review, "state") != "PENDING"]


def _line_comment(item: object) -> LineComment:
    line = fields.number(item, "position") or fields.number(item, "original_position")
    return LineComment(
        fields.number(item, "id") or 0,
        fields.short(item, "path"),
        line or 0,
        fields.text(item, "body"),
    )
