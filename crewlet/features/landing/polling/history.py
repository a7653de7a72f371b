"""Reads all that has happened on one issue or pull request, as webhooks would have told it.

Both are called a thread here. GitHub and Gitea list both as issues.
"""

from crewlet.features.landing.polling import other_posts
from crewlet.features.landing.polling.deliveries import (
    Delivery,
    as_last_written,
    deliveries,
    of_gitea,
)
from crewlet.features.landing.polling.gitea_timeline import read_timeline
from crewlet.features.outbound import lists
from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.failure import PostFailed
from crewlet.sources import fields
from crewlet.sources.fields import Payload


async def read_issue(api: VendorApi, repo: str, number: int) -> Payload:
    """Return the issue, or {} if it was deleted or moved. `repo` is `/repos/OWNER/NAME`."""
    try:
        return fields.obj(await api.get(f"{repo}/issues/{number}"))
    except PostFailed as failure:
        if failure.kind != "permanent":
            raise
        return {}


class HistoryReader:
    """Reads the histories of one repository's threads. Methods raise PostFailed.

    With `with_all_acts`, a history also has replies, dismissals and other acts (other_posts.py),
    and an edited comment has the time of its edit.
    """

    def __init__(self, api: VendorApi, repo: str, *, with_all_acts: bool) -> None:
        self._api = api
        self._path = f"/repos/{repo}"
        self._with_all_acts = with_all_acts

    async def of(self, issue: Payload) -> list[Delivery]:
        """Return the thread's events, oldest first, or [] if it was deleted or moved."""
        number = fields.number(issue, "number") or 0
        path = f"{self._path}/pulls/{number}"
        read = self._of_gitea if lists.is_gitea(self._api) else self._of_github
        try:
            pull = await self._api.get(path) if issue.get("pull_request") else {}
            found = await read(issue, pull, path)
        except PostFailed as failure:
            # A permanent failure is an error too, unless the issue itself is gone.
            if failure.kind != "permanent" or await read_issue(self._api, self._path, number):
                raise
            return []
        if not self._with_all_acts:
            return found
        return sorted(map(as_last_written, found), key=lambda one: one.at)

    async def _of_github(self, issue: Payload, pull: Payload, path: str) -> list[Delivery]:
        number = fields.number(issue, "number")
        line_comments = await lists.whole(self._api, f"{path}/comments") if pull else []
        timeline = await lists.whole(self._api, f"{self._path}/issues/{number}/timeline")
        found = deliveries(issue, pull, timeline, line_comments)
        if not self._with_all_acts:
            return found
        others = other_posts.of_github(pull, timeline) if pull else ()
        return [*found, *others, *other_posts.entries(issue, pull, timeline)]

    async def _of_gitea(self, issue: Payload, pull: Payload, path: str) -> list[Delivery]:
        reviews = await lists.reviews(self._api, path) if pull else []
        entries = await read_timeline(self._api, self._path, issue, reviews)
        submitted = {one.get("id") for one in reviews if one.get("state") != "PENDING"}
        if {one.get("review_id") for one in entries if one.get("type") == "review"} - submitted:
            reviews = await lists.reviews(self._api, path)  # one was submitted between the reads
        timeline = [of_gitea(one, reviews) for one in entries]
        if not self._with_all_acts:
            return deliveries(issue, pull, timeline, [])
        with_line_comments = {one.get("id") for one in reviews if one.get("comments_count")}
        for index, one in enumerate(timeline):
            if one["event"] == "reviewed" and one.get("review_id") in with_line_comments:
                line_comments = await lists.whole(
                    self._api, f"{path}/reviews/{one['review_id']}/comments"
                )
                timeline[index] = other_posts.with_lines(one, line_comments, entries)
        others = other_posts.of_gitea(pull, timeline, reviews)
        # Gitea gives both ends of a dependency the same entry. Only the blocked thread keeps it.
        if any(one.get("type") == "add_dependency" for one in timeline):
            timeline = other_posts.without_blocking(timeline, await self._threads_blocked_by(issue))
        all_entries = other_posts.entries(issue, pull, timeline)
        return [*deliveries(issue, pull, timeline, []), *others, *all_entries]

    async def _threads_blocked_by(self, issue: Payload) -> list[Payload]:
        """Return the threads that this one blocks on Gitea, or [] if dependencies are off."""
        try:
            return await lists.whole(self._api, f"{self._path}/issues/{issue['number']}/blocks")
        except PostFailed as failure:
            if failure.status not in (403, 404):
                raise
            return []
