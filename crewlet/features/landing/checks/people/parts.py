"""Builds one diff of all the work on a goal, an item that is split into parts.

It collects the merged and the open branches of the goal and of its parts at any depth.
"""

from collections import defaultdict, deque
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from actors.admin import Refused
from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.combined import Span, combined
from crewlet.features.landing.checks.git.diff import MAX_TOTAL_BYTES, FileDiff, PartsDiff
from crewlet.features.landing.checks.git.repositories import canonical_url
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.framework.operation import MAX_QUOTED_CHARS
from crewlet.turns.runs.publication import MAX_FILES

MAX_PARTS: Final = 200
"""The most parts of one goal that are read, at all depths together."""


async def diff_of_parts(host: Host, key: str, *, binary: bool, has_files: bool) -> PartsDiff:
    """Return the combined diff of the item `key` and all its parts, within the limits of size.

    Raises Refused, LogRefusal, StoreUnavailable, SeatBlocked, GitFailed and OSError.
    """
    by_item, has_more = await _landings(host, key)
    landings = {one.id: one for own in by_item.values() for one in own}.values()
    commits = sorted(f"{one.head} {one.merge and one.merge.commit}" for one in landings)
    found = PartsDiff(
        parts=list(by_item),
        files=[],
        more_files=0,
        more_parts=has_more,
        unmerged=[part for part, own in by_item.items() if any(map(_is_unapproved, own))],
        listing=digest_of(" ".join(commits).encode())[:16],
    )
    if not has_files:
        return found
    by_repo = defaultdict[str, list[Landing]](list)
    for landing in sorted(landings, key=lambda landing: landing.changed_at):
        by_repo[canonical_url(host, landing.repo)].append(landing)
    files: list[FileDiff] = []
    omitted = 0
    for url, of_repo in by_repo.items():
        repository = await _repository(host, url, of_repo)
        for diff in await combined(repository, await _spans(repository, of_repo), binary=binary):
            files += diff.files
            omitted += diff.more_files
    running_totals = accumulate(len(one.patch) for one in files[:MAX_FILES])
    count_that_fits = sum(total <= MAX_TOTAL_BYTES for total in running_totals)
    shown = files[:count_that_fits]
    return replace(found, files=shown, more_files=omitted + len(files) - len(shown))


def _is_unapproved(landing: Landing) -> bool:
    return landing.state != "merged" and not landing.approved_by


async def _landings(host: Host, key: str) -> tuple[dict[str, list[Landing]], bool]:
    """Walk the item and its parts, up to MAX_PARTS.

    Return the branches of each item that has any, by its key, and whether parts were left out.
    """
    by_item = {}
    unread = deque([key])
    has_more = False
    for _ in range(MAX_PARTS + 1):
        if not unread:
            break
        name = unread.popleft()
        if (item := await read_item(host.state_logs, name, stale=True)) is None:
            raise Refused("not_found", f"there is no item {name[:MAX_QUOTED_CHARS]!r}")
        unread += (part.key for part in item.children)
        has_more = has_more or item.child_count > len(item.children)
        found = await LandingStore(host.store).of_item(item.id)
        if own := [landing for landing in found if _belongs_in_diff(landing, item.state)]:
            by_item[item.key] = own
    return by_item, has_more or bool(unread)


def _belongs_in_diff(landing: Landing, state: str) -> bool:
    """Whether the branch belongs in the goal's diff. `state` is that of the branch's item.

    A merged branch does. An unmerged one does not if its item was dropped, or if a colleague of the
    assignee has made it.
    """
    is_wanted = landing.state == "merged" or (state != "dropped" and not landing.is_by_non_assignee)
    return bool(landing.work.files) and is_wanted


async def _repository(host: Host, url: str, landings: Sequence[Landing]) -> Repository:
    """Return the node's clone of a repository, fetched if it lacks a commit of these branches.

    `url` is the repository's location, as `canonical_url` spells it.
    """
    specs = (one for one in host.company().workspaces.values() if one.repo)
    spec = next((one for one in specs if canonical_url(host, one.repo) == url), None)
    if spec is None or (workspaces := host.workspaces()) is None:
        raise Refused("not_so", f"no seat has the repository of {landings[0].branch} now")
    repository = await workspaces.repository(spec)
    for landing in landings:
        if not await repository.has((landing.merge and landing.merge.commit) or landing.head):
            await repository.fetch()  # another node did the work, or the clone has expired
            break
    return repository


async def _spans(repository: Repository, landings: Sequence[Landing]) -> list[Span]:
    """Return the commits before and after each change, with the merged changes first.

    An unmerged branch is left out if another contains it, as when a part builds on its blocker.
    """
    spans = []
    for landing in landings:
        for earlier in landing.merges:
            spans += await _span_of_merge(repository, earlier.head, earlier.commit)
        if landing.merge is not None:
            on_base = await _span_of_merge(repository, landing.head, landing.merge.commit)
            spans += on_base or [(landing.work.start, landing.head)]
    unmerged = {landing.head: landing.work.start for landing in landings if landing.merge is None}
    # `--independent` prints those of the commits that are no ancestor of another.
    heads = await repository.git("merge-base", "--independent", *unmerged) if unmerged else ""
    return [*spans, *((start, head) for head, start in unmerged.items() if head in heads)]


async def _span_of_merge(repository: Repository, head: str, commit: str) -> list[Span]:
    """Return the span of what the merge commit of `head` has changed on the base.

    The list is empty if `commit` is no such merge commit, as after a squash or a rebase.
    """
    if not commit or not await repository.has(commit):
        return []
    # A merge commit's first parent is the base before the merge.
    parents = (await repository.git("rev-parse", f"{commit}^@")).split()
    return [(parents[0], commit)] if head in parents[1:] else []
