"""The calls that are GitHub's own: rules, checks, workflows and the merge."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final
from urllib.parse import quote

from crewlet.features.checks.machine.pull import Job, JobState, MergeResult, PullRequest
from crewlet.features.forge.client import Forge, if_allowed
from crewlet.features.forge.facts import Protection
from crewlet.features.outbound.failure import PostFailed
from crewlet.sources import fields
from crewlet.sources.fields import Payload

DENIED_FOR: Final = timedelta(hours=1)
"""A refused request counts against the rate limit, so it is not repeated for this long."""

_CONCLUSIONS: Final[Mapping[str, JobState]] = {
    "success": "green",
    "neutral": "green",
    "skipped": "green",
    "failure": "red",
    "timed_out": "red",
    "startup_failure": "red",
}
_METHODS: Final = {
    "squash": "allow_squash_merge",
    "merge": "allow_merge_commit",
    "rebase": "allow_rebase_merge",
}
_CLOSING_RULES: Final = ("pull_request", "required_status_checks", "update", "merge_queue")
_OBSTACLES: Final = {
    "blocked": "the branch's protection needs an approval, a check or a resolved conversation",
    "unstable": "a check has not passed",
    "dirty": "it has a conflict",
}


class GitHub(Forge):
    async def _login(self) -> str:
        """The token of an app has no user, and so the login ''."""
        return await if_allowed(super()._login()) or ""

    async def protection(self, branch: str) -> Protection:
        """Only admins can read the approvals of a classic protection, so only rulesets count."""
        is_protected = fields.flag(await self._branch(branch), "protected")
        rules = await self._rules(branch)
        counts = (
            fields.number(one, "parameters", "required_approving_review_count") for one in rules
        )
        is_closed = any(one.get("type") in _CLOSING_RULES for one in rules)
        return Protection(
            closed_to_pushes=is_closed or bool(is_protected and not rules),
            required_approvals=max(filter(None, counts), default=0),
        )

    async def pulls_of(self, branch: str, since: datetime) -> list[PullRequest]:
        owner = self.address.name.partition("/")[0]
        return [
            self._pull_of(one)
            for one in await self._all("/pulls", state="all", head=f"{owner}:{branch}")
            if fields.text(one, "head", "ref") == branch
            and fields.at(one, "head", "repo", "id") == fields.at(one, "base", "repo", "id")
        ]

    async def jobs(self, commit: str) -> list[Job]:
        """Workflows are read as runs: a job that waits for another has no check yet."""
        found = await super().jobs(commit)
        for check in await self._optional("checks", f"/commits/{commit}/check-runs", "check_runs"):
            if fields.text(check, "app", "slug") != "github-actions":
                found.append(_job(check, fields.short(check, "name")))
        runs = sorted(await self._runs(commit), key=lambda run: fields.number(run, "id") or 0)
        latest = {(run.get("workflow_id"), run.get("event")): run for run in runs}
        for run in latest.values():
            found += await self._results_of(run)
        return found

    async def _results_of(self, run: Payload) -> list[Job]:
        whole = _job(run, fields.short(run, "name"))
        if whole.state != "red":
            return [whole]
        parts = [
            _job(one, f"{whole.name} / {fields.short(one, 'name')}", fields.number(one, "id") or 0)
            for one in await self._jobs_of(run)
        ]
        return [one for one in parts if one.state == "red"] or [whole]

    async def merge(
        self, pull: PullRequest, title: str, message: str, *, waives_ci: bool = False
    ) -> MergeResult:
        """An admin's token would pass the protection, so GitHub's own verdict is read first."""
        path = f"/pulls/{pull.number}"
        state = fields.text(await self._get(path), "mergeable_state")
        if state in ("behind", "unknown"):
            return MergeResult("behind" if state == "behind" else "later")
        if state not in ("clean", "has_hooks") and not (waives_ci and state == "unstable"):
            return MergeResult("refused", _OBSTACLES.get(state, f"its state is {state!r}"))
        rules = await self._rules(pull.base)
        try:
            if any(one.get("type") == "merge_queue" for one in rules):
                queue = {"sha": pull.head, "merge_action": "merge_queue", "bypass_rules": False}
                await self._write("PUT", f"{path}/merge-async", queue)
                return MergeResult("queued")
            how = {"sha": pull.head, "merge_method": await self._method(rules)}
            words = {"commit_title": title, "commit_message": message}
            await self._write("PUT", f"{path}/merge", how | words)
        except PostFailed as failure:
            if failure.status not in (400, 405, 409, 422):
                raise
            return MergeResult("refused", str(failure))
        return MergeResult("merged")

    async def _method(self, rules: Sequence[Payload]) -> str:
        repository = await self._get("")
        methods = [
            name for name, key in _METHODS.items() if fields.flag(repository, key) is not False
        ]
        for rule in rules:
            if allowed := fields.items(rule, "parameters", "allowed_merge_methods"):
                methods = [name for name in methods if name in allowed]
        return next(iter(methods), "squash")

    async def _comments(self, number: int) -> Sequence[Payload]:
        return await self._all(f"/issues/{number}/comments")

    async def _rules(self, branch: str) -> list[Payload]:
        return await self._optional("rules", f"/rules/branches/{quote(branch)}")

    async def _optional(self, kind: str, path: str, key: str = "") -> list[Payload]:
        """A fine-grained token may lack the checks, and a free private repository has no rules."""
        denied_until = self.api.memory.denied_until
        if kind in denied_until and self.api.now() < denied_until[kind]:
            return []
        if (found := await if_allowed(self._all(path, key))) is None:
            denied_until[kind] = self.api.now() + DENIED_FOR
        return found or []


def _job(found: Payload, name: str, log: int = 0) -> Job:
    """`found` is a check, a run or a job of a run. Any other conclusion needs a person."""
    ended = _CONCLUSIONS.get(fields.text(found, "conclusion"), "cancelled")
    return Job(
        name=name,
        state=ended if found.get("status") == "completed" else "running",
        description=fields.short(found, "output", "summary"),
        url=fields.short(found, "html_url"),
        log=log,
    )
