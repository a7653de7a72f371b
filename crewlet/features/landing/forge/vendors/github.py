"""The calls that are GitHub's own: rules, checks, workflows and the merge."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final
from urllib.parse import quote

import structlog

from crewlet.features.landing.checks.machine.pull import Job, MergeResult, PullRequest
from crewlet.features.landing.forge.vendors import results
from crewlet.features.landing.forge.vendors.client import Forge, if_allowed
from crewlet.features.landing.forge.vendors.facts import Protection
from crewlet.features.landing.polling.deliveries import seconds
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.lists import ENTRIES_PER_PAGE
from crewlet.sources import fields
from crewlet.sources.fields import Payload

DENIED_FOR: Final = timedelta(hours=1)
"""How long an optional read is not tried again after a refusal, which costs rate limit."""

MAX_RUNS: Final = 10
"""Of one workflow and event on a commit, the newest runs whose jobs are read."""

_SERVICE_APPS: Final = ("dependabot", "github-pages")
"""GitHub's own apps, whose checks do not count as tests of the base."""

_METHODS: Final = {
    "squash": "allow_squash_merge",
    "merge": "allow_merge_commit",
    "rebase": "allow_rebase_merge",
}
_NO_PUSH_RULES: Final = ("pull_request", "required_status_checks", "update", "merge_queue")
"""The types of rule that forbid a direct push to a branch."""

_DEMANDS: Final = {
    "required_review_thread_resolution": "resolved conversations",
    "require_code_owner_review": "a code owner's approval",
    "require_last_push_approval": "an approval of the last push",
    "required_status_checks": "a required check",
    "required_deployment_environments": "a deployment",
    "code_scanning_tools": "results of code scanning",
    "workflows": "a required workflow",
}
"""What a rule demands of a merge, in words, by the rule's parameter."""

_QUEUE_EVENTS: Final = ("added_to_merge_queue", "removed_from_merge_queue", "merged")
_TIME_TOLERANCE_S: Final = 2.0
"""GitHub's times have whole seconds, so an event may seem this much older than it is."""

_OBSTACLES: Final = {
    "blocked": "the branch's protection needs an approval, a check or a resolved conversation",
    "unstable": "a check has not passed",
    "dirty": "it has a conflict",
}
"""Why a pull request cannot be merged, by its `mergeable_state`."""

_QUERY_BY_NUMBER: Final = (
    "query($owner: String!, $name: String!, $number: Int!) "
    "{ repository(owner: $owner, name: $name) { %s(number: $number) { %s } } }"
)
_EDITS: Final = (
    "userContentEdits(first: 100) { totalCount nodes { editedAt editor { __typename login } } }"
)
_POST_EDITS: Final = "query($id: ID!) { node(id: $id) { ... on Comment { " + _EDITS + " } } }"
_DEQUEUE: Final = "mutation($id: ID!) { dequeuePullRequest(input: {id: $id}) { clientMutationId } }"

log = structlog.get_logger(__name__)


class GitHub(Forge):
    async def _login(self) -> str:
        """Return the token's login, or '' for the token of an app, which has no user."""
        return await if_allowed(super()._login()) or ""

    async def protection(self, branch: str) -> Protection:
        """Return what the branch's rules demand.

        The details come only from rulesets, because only an admin can read those of a classic
        protection.
        """
        is_protected = fields.flag(await self._branch(branch), "protected")
        rules = await self._rules(branch)
        counts = (
            fields.number(one, "parameters", "required_approving_review_count") for one in rules
        )
        forbids_pushes = any(one.get("type") in _NO_PUSH_RULES for one in rules)
        needs_signatures = any(one.get("type") == "required_signatures" for one in rules)
        impossible = "signed commits" if needs_signatures else ""
        return Protection(
            closed_to_pushes=forbids_pushes or bool(is_protected and not rules),
            required_approvals=max(filter(None, counts), default=0),
            demands=(impossible,) if impossible else tuple(_demands(rules)),
            impossible=impossible,
        )

    async def is_rebased(self, base: str) -> bool:
        return await self._method(await self._rules(base)) == "rebase"

    async def may_be_edited(self, issue: Payload, since: float) -> bool:
        """Whether the issue may have been edited since then.

        Only GraphQL has the time of an edit.
        """
        number = fields.number(issue, "number") or 0
        found = await _unless_refused(self._look_up("issue", number, "lastEditedAt"))
        if "lastEditedAt" not in found:
            return await super().may_be_edited(issue, since)
        return found["lastEditedAt"] is not None and not 0 < seconds(found, "lastEditedAt") < since

    async def description_edits(
        self, number: int, since: float, *, of_issue: bool = False
    ) -> dict[str, float] | None:
        kind = "issue" if of_issue else "pullRequest"
        return _editors_in(await _unless_refused(self._look_up(kind, number, _EDITS)), since)

    async def post_edits(self, post: Payload) -> dict[str, float] | None:
        query = self.api.graphql(_POST_EDITS, id=fields.text(post, "node_id"))
        return _editors_in(fields.obj(await _unless_refused(query), "node"), 0)

    async def _look_up(self, kind: str, number: int, wanted: str) -> Payload:
        """Read the GraphQL fields `wanted` of an `issue` or a `pullRequest`."""
        owner, _, name = self.address.name.partition("/")
        query = _QUERY_BY_NUMBER % (kind, wanted)
        found = await self.api.graphql(query, owner=owner, name=name, number=number)
        return fields.obj(found, "repository", kind)

    async def pulls_of(self, branch: str, since: datetime) -> list[PullRequest]:
        owner = self.address.name.partition("/")[0]
        return [
            self._pull_of(one)
            for one in await self._all("/pulls", state="all", head=f"{owner}:{branch}")
            if fields.text(one, "head", "ref") == branch
            and fields.at(one, "head", "repo", "id") == fields.at(one, "base", "repo", "id")
        ]

    async def jobs(self, commit: str) -> list[Job]:
        """Return the commit's statuses, the checks of apps, and the jobs of its workflows.

        Workflows are read from their runs and not from their checks, because a job that waits for
        another has no check yet.
        """
        found = await super().jobs(commit)
        path = f"/commits/{commit}/check-runs"
        read = partial(self._all, path, "check_runs", filter="all")
        found += _results_of_apps(await self._optional("checks", read))
        for runs in _by_workflow(await self._runs(commit)):
            found += await self._results_of(runs)
        return found

    async def base_jobs(self, commit: str) -> list[Job]:
        """Like `jobs`, but for a base's tip, of which only the newest checks and runs are read.

        That commit can have very many, because each schedule and each event of an issue adds runs
        to it.
        """
        found = await super().jobs(commit)
        read = partial(self._first_page, f"/commits/{commit}/check-runs", "check_runs")
        checks = await self._optional("checks", read)
        found += _results_of_apps(one for one in checks if _app(one) not in _SERVICE_APPS)
        newest = partial(self._first_page, "/actions/runs", "workflow_runs", head_sha=commit)
        if len(listed := await newest()) == ENTRIES_PER_PAGE:
            listed += await newest(event="push")
        for runs in _by_workflow(filter(results.may_test_base, listed)):
            found += await self._results_of(runs[:1])
        return found

    async def _first_page(self, path: str, key: str, **query: str) -> list[Payload]:
        answer = await self._get(path, **query, per_page=ENTRIES_PER_PAGE)
        return [fields.obj(one) for one in fields.items(answer, key)]

    async def _results_of(self, runs: Sequence[Payload]) -> list[Job]:
        """Return the results of one workflow's jobs from its `runs`, which are newest first."""
        if results.is_service(runs[0]):
            return results.of_service(runs[0])
        workflow = results.Workflow()
        for run in runs[:MAX_RUNS]:
            has_ended = run.get("status") == "completed"
            workflow.add(run, await self._jobs_of(run) if has_ended else ())
            if workflow.is_complete:
                return workflow.results
        return workflow.results + results.of_unread(runs[MAX_RUNS:])

    async def merge(
        self, pull: PullRequest, title: str, message: str, *, waives_ci: bool = False
    ) -> MergeResult:
        """Merge the pull request, or put it into the merge queue if the base has one.

        An admin's token could merge in spite of the protection, so GitHub's own `mergeable_state`
        is checked first.
        """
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
                asked = await self._write("PUT", f"{path}/merge-async", queue)
                return MergeResult("queued", request=fields.name(asked, "details", "uuid"))
            how = {"sha": pull.head, "merge_method": await self._method(rules)}
            words = {"commit_title": title, "commit_message": message}
            await self._write("PUT", f"{path}/merge", how | words)
        except PostFailed as failure:
            if failure.status not in (400, 405, 409, 422):
                raise
            return _refusal(str(failure))
        return MergeResult("merged")

    async def left_queue(self, number: int, request: str, since: datetime) -> str:
        """Return why the pull request has left the merge queue unmerged, or '' if it has not.

        `request` is the id of the request that queued it, at the time `since`. That request ends
        once it is queued, so only the timeline tells of a later removal.
        """
        result = await self._result_of(number, request)
        if fields.text(result, "status") == "failed":
            return f"the merge queue has refused it: {fields.short(result, 'details', 'message')}"
        timeline = await self._all(f"/issues/{number}/timeline")
        last = next((one for one in timeline[::-1] if one.get("event") in _QUEUE_EVENTS), None)
        if last is None or last["event"] != "removed_from_merge_queue":
            return ""
        is_new = (
            seconds(last, "created_at") >= (since + self.api.skew).timestamp() - _TIME_TOLERANCE_S
        )
        return "it was removed from the merge queue" if is_new else ""

    async def leave_queue(self, number: int, request: str) -> bool:
        """Take the pull request out of the merge queue. Return whether it was in it.

        Only GraphQL has this call. A `request` that is still pending cannot be withdrawn, so
        PostFailed is raised for the caller to try again.
        """
        is_pending = fields.text(await self._result_of(number, request), "status") == "pending"
        found = await self._look_up("pullRequest", number, "id state isInMergeQueue")
        if found.get("isInMergeQueue"):
            await self.api.graphql(_DEQUEUE, id=fields.text(found, "id"))
            return True
        if not found or (is_pending and found.get("state") == "OPEN"):
            raise PostFailed("outage", "github does not yet show it in the queue")
        return False

    async def _result_of(self, number: int, request: str) -> Payload:
        """Return the state of an asynchronous request to merge, or {} if it is unknown."""
        path = f"/pulls/{number}/merge-async/{quote(request, safe='')}"
        return fields.obj(await if_allowed(self._get(path)) if request else None)

    async def _method(self, rules: Sequence[Payload]) -> str:
        """Return the first of `_METHODS` that the repository and the rules allow."""
        repository = await self._get("")
        methods = [
            name for name, key in _METHODS.items() if fields.flag(repository, key) is not False
        ]
        for rule in rules:
            if allowed := fields.items(rule, "parameters", "allowed_merge_methods"):
                methods = [name for name in methods if name in allowed]
        return next(iter(methods), "squash")

    async def _rules(self, branch: str) -> list[Payload]:
        return await self._optional("rules", partial(self._all, f"/rules/branches/{quote(branch)}"))

    async def _optional(
        self, kind: str, read: Callable[[], Awaitable[list[Payload]]]
    ) -> list[Payload]:
        """Return the result of `read`, or [] if it is refused. Then skip that `kind` for a while.

        A fine-grained token may not read checks, and a free private repository has no rules.
        """
        denied_until = self.api.memory.denied_until
        if kind in denied_until and self.api.now() < denied_until[kind]:
            return []
        if (found := await if_allowed(read())) is None:
            denied_until[kind] = self.api.now() + DENIED_FOR
        return found or []


def _demands(rules: Sequence[Payload]) -> Iterator[str]:
    for name, text in _DEMANDS.items():
        if any(fields.at(one, "parameters", name) for one in rules):
            yield text


def _app(check: Payload) -> str:
    return fields.text(check, "app", "slug")


def _results_of_apps(checks: Iterable[Payload]) -> list[Job]:
    """Return the newest result of each check that is not one of GitHub Actions."""
    of_apps = (one for one in checks if _app(one) != "github-actions")
    groups = _grouped(of_apps, ("app", "slug"), ("check_suite", "id"), ("name",))
    return [results.of_check(tries[0]) for tries in groups]


def _by_workflow(runs: Iterable[Payload]) -> Iterator[list[Payload]]:
    return _grouped(runs, ("workflow_id",), ("event",))


def _grouped(found: Iterable[Payload], *paths: tuple[str, ...]) -> Iterator[list[Payload]]:
    """Group payloads by their values at `paths`. Each group has its newest first."""
    groups = defaultdict(list)
    for one in found:
        groups[tuple(str(fields.at(one, *path)) for path in paths)].append(one)
    return map(results.newest_first, groups.values())


def _refusal(message: str) -> MergeResult:
    """Classify a refused merge by GitHub's message, because no field tells the causes apart."""
    if "Base branch was modified" in message:
        return MergeResult("later")
    return MergeResult("rebase" if "can't be rebased" in message else "refused", message)


async def _unless_refused(query: Awaitable[Payload]) -> Payload:
    """Return the answer to a query about edits, or {} if GraphQL is refused."""
    try:
        return await query
    except PostFailed as failure:
        if failure.kind == "outage":
            raise
        log.warning("edit_time_not_read", reason=str(failure))
        return {}


def _editors_in(text: Payload, since: float) -> dict[str, float] | None:
    """Return when each person last edited the text after `since`, from its `userContentEdits`."""
    found = fields.obj(text, "userContentEdits")
    listed = fields.items(found, "nodes")
    edits = sorted(listed, key=lambda one: seconds(one, "editedAt"))
    new = [one for one in edits if seconds(one, "editedAt") > since]
    is_whole = found.get("totalCount") == len(listed)
    # None means that the editors are unknown: GitHub lists no new edit, or not all of them.
    if not (new and is_whole and all(fields.name(one, "editor", "login") for one in new)):
        return None
    return {
        fields.name(one, "editor", "login"): seconds(one, "editedAt")
        for one in new
        if fields.text(one, "editor", "__typename") != "Bot"
    }
