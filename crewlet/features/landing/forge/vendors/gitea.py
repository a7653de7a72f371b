"""The calls that are Gitea's and Forgejo's own."""

from collections.abc import Sequence
from datetime import datetime

from msgspec.structs import replace

from crewlet.features.landing.checks.machine.pull import Job, MergeResult, PullRequest
from crewlet.features.landing.forge.vendors import results
from crewlet.features.landing.forge.vendors.api import CONFLICT
from crewlet.features.landing.forge.vendors.client import Forge, if_allowed, review_of
from crewlet.features.landing.forge.vendors.facts import Access, Protection
from crewlet.features.landing.polling.deliveries import seconds
from crewlet.features.outbound import lists
from crewlet.features.outbound.connection import MAX_SKEW
from crewlet.features.outbound.failure import PostFailed
from crewlet.sources import fields
from crewlet.sources.fields import Payload


class Gitea(Forge):
    """The parts of `Forge` in which Gitea and Forgejo differ from GitHub."""

    async def protection(self, branch: str) -> Protection:
        found = await self._branch(branch)
        return Protection(
            closed_to_pushes=fields.flag(found, "user_can_push") is False,
            required_approvals=fields.number(found, "required_approvals") or 0,
        )

    async def access(self, login: str) -> Access:
        """Return what the account may do in the repository.

        Gitea tells that only to an admin's token, and then leaves out a team's rights to single
        units, such as issues. But any token can list the possible assignees, and a person who is
        not among them can neither push nor label.
        """
        reported = await super().access(login)
        if reported == "writer" or (members := await self.possible_writers()) is None:
            return reported
        if login.casefold() not in map(str.casefold, members):
            return "stranger"
        return "unknown" if reported == "unknown" else "triager"

    async def possible_writers(self) -> list[str] | None:
        members = await if_allowed(self._all("/assignees"))
        return None if members is None else [fields.name(one, "login") for one in members]

    async def may_be_edited(self, issue: Payload, since: float) -> bool:
        """Whether the issue may have been edited since then.

        Versions after 1.25 count the edits of its text, so a count of 0 rules that out.
        """
        return issue.get("content_version") != 0 and await super().may_be_edited(issue, since)

    async def pull(self, number: int) -> PullRequest:
        """Return the pull request, with the commit that its page shows in `displayed_commit`.

        That may differ from `head`, which is the tip of the branch. The page shows a ref that moves
        only with a push while the pull request is open.
        """
        found = await super().pull(number)
        if found.state == "merged":
            return found
        name = f"refs/pull/{number}/head"
        answer = await self._get(f"/git/{name}")
        for ref in answer if isinstance(answer, list) else [answer]:
            if fields.text(ref, "ref") == name and (shown := fields.name(ref, "object", "sha")):
                return replace(found, displayed_commit=shown)
        raise PostFailed("refused", f"gitea does not say which commit #{number} shows")

    async def pulls_of(self, branch: str, since: datetime) -> list[PullRequest]:
        """Return the branch's open pull requests, and the closed ones that changed since `since`.

        Gitea's list has no filter by branch. `head.label` is compared, because only it keeps the
        name of a deleted branch.
        """
        found = await self._all("/pulls", state="open", sort="oldest")
        closed = lists.each(self.api, f"{self._path}/pulls", state="closed", sort="recentupdate")
        async for one in closed:
            if seconds(one, "updated_at") < (since + self.api.skew - MAX_SKEW).timestamp():
                break
            found.append(one)
        return [
            self._pull_of(one)
            for one in found
            if fields.text(one, "head", "label") == branch
            and fields.at(one, "head", "repo_id") == fields.at(one, "base", "repo_id")
        ]

    async def _statuses(self, commit: str) -> list[Payload]:
        """Return the latest status of each job.

        For a skipped job, return its status before that.
        """
        latest = await super()._statuses(commit)
        if not any(map(results.is_skipped, latest)):
            return latest
        every = await self._all(f"/commits/{commit}/statuses")
        return [
            results.before_skip(one, every) if results.is_skipped(one) else one for one in latest
        ]

    async def is_rebased(self, base: str) -> bool:
        return (await self._method()).startswith("rebase")

    async def _method(self) -> str:
        """Return the repository's default way to merge, such as `squash`."""
        return fields.text(await self._get(""), "default_merge_style") or "merge"

    async def log(self, job: Job, commit: str) -> str:
        """Return the end of a job's log, or '' unless it is a job of Gitea's own CI.

        The job's id is found by its URL among the commit's runs, which only an owner's token may
        list.
        """
        if "/actions/runs/" not in job.url:
            return ""
        for run in await if_allowed(self._runs(commit)) or ():
            for one in await if_allowed(self._jobs_of(run)) or ():
                if fields.text(one, "html_url").endswith(job.url):
                    found = replace(job, log=fields.number(one, "id") or 0)
                    return await super().log(found, commit)
        return ""

    async def merge(
        self, pull: PullRequest, title: str, message: str, *, waives_ci: bool = False
    ) -> MergeResult:
        method = await self._method()
        merge_fields = {"Do": method, "head_commit_id": pull.head}
        message_fields = {"MergeTitleField": title, "MergeMessageField": message}
        try:
            await self._write("POST", f"/pulls/{pull.number}/merge", merge_fields | message_fields)
        except PostFailed as failure:
            if failure.status not in (405, 409, 422):
                raise
            refusal = str(failure)  # no field tells the refusals apart
            if method.startswith("rebase") and refusal.endswith(CONFLICT):
                return MergeResult("rebase")
            if "try again later" in refusal or "push out of date" in refusal:
                return MergeResult("later")
            if "enough approvals" in refusal:
                return MergeResult("unapproved", refusal)
            return MergeResult("behind" if "behind the base" in refusal else "refused", refusal)
        return MergeResult("merged")

    async def request_review(self, number: int, login: str, after: int = 0) -> None:
        """Ask for a review, unless the person has given a verdict since the review `after`.

        On Gitea a request voids the person's approval. So if they approve while the request is
        being sent, the request is withdrawn, which restores the approval.
        """
        before = await self.all_reviews(number)
        if any(one.id > after for one in self.verdicts_in(before) if one.by == login):
            return
        await super().request_review(number, login)
        known = {one.get("id") for one in before}
        new = (review_of(one) for one in await self.all_reviews(number) if one["id"] not in known)
        if any(one.approves and one.by == login for one in new):
            path = f"/pulls/{number}/requested_reviewers"
            await self._write("DELETE", path, {"reviewers": [login]})

    async def lines_of(self, number: int, review: int) -> Sequence[Payload]:
        return await if_allowed(self._all(f"/pulls/{number}/reviews/{review}/comments")) or ()
