"""The calls to one repository that GitHub and Gitea have in common."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Sequence
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import quote, urlsplit

import structlog

from crewlet.features.landing.checks.machine.pull import Job, MergeResult, PullRequest, Review
from crewlet.features.landing.forge.vendors import results
from crewlet.features.landing.forge.vendors.api import ForgeApi
from crewlet.features.landing.forge.vendors.facts import Access, Protection, Repository
from crewlet.features.landing.polling.deliveries import seconds
from crewlet.features.landing.polling.history import read_issue
from crewlet.features.outbound import lists
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import marked, marker_in
from crewlet.sources import fields
from crewlet.sources.fields import Payload

_NO_VERDICT: Final = ("COMMENTED", "COMMENT", "PENDING", "REQUEST_REVIEW")
"""The states of a review that only comments, is a draft or is asked for. Any other is a verdict,
and one that is unknown counts as a request for changes."""

log = structlog.get_logger(__name__)


class Forge(ABC):
    """One repository, as one token sees it. All methods raise PostFailed."""

    def __init__(self, api: ForgeApi) -> None:
        self.api = api
        self.address = api.address
        self._path = f"/repos/{api.address.name}"

    # -- the repository and its people --------------------------------------------------

    async def me(self) -> str:
        """Return the token's login."""
        if self.api.memory.login is None:
            self.api.memory.login = await self._login()
        return self.api.memory.login

    async def _login(self) -> str:
        return fields.name(await self.api.get("/user"), "login")

    async def no_reply_address(self) -> str:
        """Return an address by which the forge knows the token's account, or '' for an app."""
        if not await self.me():
            return ""
        user = await self.api.get("/user")
        host = (urlsplit(self.api.url).hostname or "").removeprefix("api.")
        login = fields.name(user, "login")
        if self.address.vendor == "gitea":
            return f"{login.lower()}@noreply.{host}"
        return f"{fields.number(user, 'id')}+{login}@users.noreply.{host}"

    async def repository(self) -> Repository:
        found = await self._get("")
        return Repository(
            default_branch=fields.text(found, "default_branch"),
            can_push=fields.flag(found, "permissions", "push") is not False,
            has_issues=bool(fields.flag(found, "has_issues")),
            is_admin=bool(fields.flag(found, "permissions", "admin")),
        )

    async def tip(self, branch: str) -> str:
        """Return the commit at the tip of a branch."""
        commit = fields.obj(await self._branch(branch), "commit")
        return fields.text(commit, "sha") or fields.text(commit, "id")

    @abstractmethod
    async def protection(self, branch: str) -> Protection: ...

    async def is_rebased(self, base: str) -> bool:
        """Whether the node's merges into this branch are rebases."""
        return False

    async def contents(self, path: str, branch: str) -> Any:
        """Return a file or the entries of a folder, or None."""
        return await if_allowed(self._get(f"/contents/{quote(path)}", ref=branch))

    async def may_push(self, login: str) -> bool | None:
        """Whether `login` may push, or None if the forge does not tell this token."""
        access = await self.access(login)
        return None if access == "unknown" else access == "writer"

    async def access(self, login: str) -> Access:
        """Return what the account may do in the repository."""
        try:
            found = await self._get(f"/collaborators/{quote(login, safe='')}/permission")
        except PostFailed as failure:
            if failure.status not in (403, 404):
                raise
            return "unknown" if failure.status == 403 else "stranger"
        permission = fields.text(found, "permission")
        if permission in ("write", "admin", "owner"):
            return "writer"
        # GitHub reports Triage, and each custom role below Write, as the permission `read`.
        role = fields.text(found, "role_name") or permission
        return "stranger" if role in ("read", "none") else "triager"

    async def possible_writers(self) -> list[str] | None:
        """Return the logins that may have the right to push, or None if there is no such list.

        Some forges tell only an admin's token who may push. This list is the fallback there.
        """
        return None

    async def ensure_label(self, name: str) -> None:
        names = [fields.text(one, "name").casefold() for one in await self._all("/labels")]
        if name.casefold() not in names:
            label = {"name": name, "color": "5319e7", "description": "An agent works on this"}
            await self._write("POST", "/labels", label)

    async def try_reads(self, base: str) -> None:
        """Make one read of each kind that the node needs, so that a missing right shows now."""
        await self.me()
        await self._get("/pulls")
        if (await self.repository()).has_issues:
            await self._get("/issues")
        await self.base_jobs(await self.tip(base))

    # -- issues and comments ------------------------------------------------------------

    async def issue(self, number: int) -> Payload:
        """Return an issue, or {} if it was deleted or moved."""
        return await read_issue(self.api, self._path, number)

    async def may_be_edited(self, issue: Payload, since: float) -> bool:
        """Whether the issue's text may have changed since that time of the forge.

        An edit has no event, and a later comment hides its time, so each change counts."""
        return not 0 < seconds(issue, "updated_at") <= since

    async def description_edits(
        self, number: int, since: float, *, of_issue: bool = False
    ) -> dict[str, float] | None:
        """Return when each person last edited a pull request's or an issue's text, after `since`.

        Apps are left out. Return None if the forge does not say who has edited it.
        """
        return None

    async def post_edits(self, post: Payload) -> dict[str, float] | None:
        """Like `description_edits`, for all wordings of a comment or a review."""
        return None

    async def is_own(self, post: Payload) -> bool:
        """Whether the node wrote this post: it has a marker, and is from the node's account.

        Neither is enough alone, because a person may share the account or copy a marker.
        """
        if not marker_in(fields.text(post, "body")):
            return False
        if login := await self.me():
            return fields.text(post, "user", "login") == login
        return fields.text(post, "user", "type") == "Bot"

    async def comment_once(self, number: int, text: str, marker: str) -> None:
        """Post a comment with a hidden `marker`, unless the node has one with that marker."""
        if not await self._own_comment(number, marker):
            await self._write("POST", f"/issues/{number}/comments", {"body": marked(text, marker)})

    async def keep_comment(self, number: int, text: str, marker: str) -> None:
        """Give the comment with this marker that text, or post it."""
        new = {"body": marked(text, marker)}
        if not (old := await self._own_comment(number, marker)):
            await self._write("POST", f"/issues/{number}/comments", new)
        elif old["body"] != new["body"]:
            await self._write("PATCH", f"/issues/comments/{fields.number(old, 'id')}", new)

    async def _own_comment(self, number: int, marker: str) -> Payload:
        for one in await self._all(f"/issues/{number}/comments"):
            if marker_in(fields.text(one, "body")) == marker and await self.is_own(one):
                return one
        return {}

    # -- pull requests ------------------------------------------------------------------

    @abstractmethod
    async def pulls_of(self, branch: str, since: datetime) -> list[PullRequest]:
        """Return a branch's open pull requests, and at least those closed since that time."""

    async def open_pull(self, branch: str, base: str, title: str, body: str) -> PullRequest:
        new = {"head": branch, "base": base, "title": title, "body": body}
        return self._pull_of(await self._write("POST", "/pulls", new))

    async def pull(self, number: int) -> PullRequest:
        return self._pull_of(await self._get(f"/pulls/{number}"))

    async def edit_pull(self, number: int, **changes: str) -> None:
        """Change the `title`, the `body` or the `state`."""
        await self._write("PATCH", f"/pulls/{number}", changes)

    async def all_reviews(self, number: int) -> list[Payload]:
        return await lists.reviews(self.api, f"{self._path}/pulls/{number}")

    async def objections_on(self, numbers: Sequence[int]) -> list[Payload]:
        """Return the requests for changes that stand on these pull requests, oldest first."""
        listed = [one for number in numbers for one in await self._reviews_if_any(number)]
        standing = {one.id for one in self.verdicts_in(listed) if not one.approves}
        return [one for one in listed if one.get("id") in standing]

    async def _reviews_if_any(self, number: int) -> list[Payload]:
        """Return a pull request's reviews, or [] if it was deleted, as Gitea's admins can do."""
        return await self.all_reviews(number) if await self.issue(number) else []

    async def lines_of(self, number: int, review: int) -> Sequence[Payload]:
        """Return the comments on lines of one review. GitHub's list by review has no `line`."""
        found = await if_allowed(self._all(f"/pulls/{number}/comments")) or ()
        return [one for one in found if one.get("pull_request_review_id") == review]

    async def commit_messages(self, number: int) -> dict[str, str]:
        """Return the messages of a pull request's commits by id, except merges.

        GitHub lists at most 250 commits.
        """
        return {
            fields.text(one, "sha"): fields.text(one, "commit", "message")
            for one in await self._all(f"/pulls/{number}/commits")
            if len(fields.items(one, "parents")) < 2
        }

    async def request_review(self, number: int, login: str, after: int = 0) -> None:
        """Ask for a review. `after` is the id of the last verdict of theirs that the caller saw."""
        await self._write("POST", f"/pulls/{number}/requested_reviewers", {"reviewers": [login]})

    @staticmethod
    def verdicts_in(listed: Sequence[Payload]) -> list[Review]:
        """Return each reviewer's latest approval or request for changes, unless it is dismissed.

        A review that only comments leaves its author's earlier verdict standing. Gitea also lists
        requests for a review, and there a new request ends an earlier approval.
        """
        latest: dict[str, Payload] = {}
        for one in listed:
            by = fields.name(one, "user", "login")
            has_approved = fields.text(latest.get(by), "state") == "APPROVED"
            if one.get("state") not in _NO_VERDICT:
                latest[by] = one
            elif one.get("state") == "REQUEST_REVIEW" and has_approved:
                del latest[by]
        return [review_of(one) for by, one in latest.items() if by and not is_dismissed(one)]

    @abstractmethod
    async def merge(
        self, pull: PullRequest, title: str, message: str, *, waives_ci: bool = False
    ) -> MergeResult:
        """Merge `pull.head` and no other commit. It never bypasses the branch's protection."""

    async def left_queue(self, number: int, request: str, since: datetime) -> str:
        """Say why a pull request is not in the merge queue that it was to enter, or return ''."""
        return ""

    async def leave_queue(self, number: int, request: str) -> bool:
        """Take a pull request out of the merge queue. Return False if it was not there."""
        return True

    def _pull_of(self, found: Payload) -> PullRequest:
        number = fields.number(found, "number")
        if number is None or found.get("state") not in ("open", "closed"):
            raise self.api.wrong_url("did not answer with a pull request")
        is_merged = bool(found.get("merged") or found.get("merged_at"))
        return PullRequest(
            number=number,
            url=fields.short(found, "html_url"),
            state="merged" if is_merged else found["state"],
            is_draft=bool(found.get("draft")),
            head=fields.name(found, "head", "sha"),
            base=fields.name(found, "base", "ref"),
            title=fields.text(found, "title"),
            body=fields.text(found, "body"),
            author=fields.name(found, "user", "login"),
            merge=fields.name(found, "merge_commit_sha") if is_merged else "",
            merged_by=fields.name(found, "merged_by", "login"),
            mergeability=fields.name(found, "mergeable_state"),
        )

    # -- CI -----------------------------------------------------------------------------

    async def jobs(self, commit: str) -> list[Job]:
        """Return the latest result of each job."""
        return [results.of_status(one) for one in await self._statuses(commit)]

    async def base_jobs(self, commit: str) -> list[Job]:
        """Return the results on the tip of a base, at a cost that does not grow with its age.

        Old results may be missing, so these cannot show that a commit has passed."""
        return await self.jobs(commit)

    async def _statuses(self, commit: str) -> list[Payload]:
        return await self._all(f"/commits/{commit}/status", "statuses")

    async def log(self, job: Job, commit: str) -> str:
        """Return the end of the job's log, or '' if the forge has none for this token."""
        if not job.log:
            return ""
        return await self.api.end_of_log(f"{self._path}/actions/jobs/{job.log}/logs")

    async def _runs(self, commit: str) -> list[Payload]:
        return await self._all("/actions/runs", "workflow_runs", head_sha=commit)

    async def _jobs_of(self, run: Payload) -> list[Payload]:
        return await self._all(f"/actions/runs/{fields.number(run, 'id')}/jobs", "jobs")

    # -- requests -----------------------------------------------------------------------

    async def _branch(self, name: str) -> Any:
        return await self._get(f"/branches/{quote(name)}")

    async def _get(self, path: str, **query: str | int) -> Any:
        return await self.api.get(self._path + path, **query)

    async def _write(self, method: str, path: str, body: object) -> Any:
        return await self.api.write(method, self._path + path, body)

    async def _all(self, path: str, key: str = "", **query: str) -> list[Payload]:
        return await lists.whole(self.api, self._path + path, key, **query)


async def if_allowed[T](read: Awaitable[T]) -> T | None:
    """Await a read. Return None if the token may not make it, or the forge lacks the feature."""
    try:
        return await read
    except PostFailed as failure:
        if failure.status not in (403, 404):
            raise
        return None


async def unless_refused(write: Awaitable[None]) -> bool:
    """Await a write whose refusal must hold up nothing, such as a post in a locked thread.

    Return whether it was accepted. A refusal is only logged.
    """
    try:
        await write
    except PostFailed as failure:
        # Without an HTTP status the forge has not answered, so the caller should try again.
        if failure.kind != "permanent" and not failure.status:
            raise
        log.warning("forge_write_refused", reason=str(failure), fix=failure.fix)
        return False
    return True


def review_of(listed: Payload) -> Review:
    return Review(
        by=fields.name(listed, "user", "login"),
        commit=fields.text(listed, "commit_id"),
        approves=listed.get("state") == "APPROVED",
        text=fields.text(listed, "body"),
        id=fields.number(listed, "id") or 0,
        at=datetime.fromtimestamp(seconds(listed, "submitted_at"), UTC),
        is_stale=bool(listed.get("stale")),
    )


def is_dismissed(listed: Payload) -> bool:
    """Whether a review was dismissed. GitHub then replaces its state, and Gitea adds a flag."""
    return listed.get("state") == "DISMISSED" or bool(listed.get("dismissed"))
