"""Builds one diff of all the work on a goal, an item that is split into parts.

It collects the merged and the open branches of the goal and of its parts at any depth.
"""

from collections import defaultdict, deque
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from actors.admin import Refused
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.combined import Span, combined
from crewlet.features.landing.checks.git.diff import ALL_BYTES, FileDiff, PartsDiff
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.repositories import place_of
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.framework.operation import SHOWN
from crewlet.turns.runs.publication import MAX_FILES

MAX_PARTS: Final = 200
"""The most parts of one goal that are read, at all depths together."""


async def diff_of_parts(host: Host, key: str, *, binary: bool) -> PartsDiff:
    """Return the combined diff of the item `key` and all its parts, within the limits of size.

    Raises Refused, LogRefusal, StoreUnavailable, SeatBlocked, GitFailed and OSError.
    """
    rows, keys, has_more = await _landings(host, key)
    by_repo = defaultdict[str, list[Landing]](list)
    for row in sorted(rows, key=lambda row: row.changed_at):
        by_repo[place_of(host, row.repo)].append(row)
    files: list[FileDiff] = []
    omitted = 0
    for location, of_repo in by_repo.items():
        repository = await _repository(host, location, of_repo)
        for diff in await combined(repository, await _spans(repository, of_repo), binary=binary):
            files += diff.files
            omitted += diff.more_files
    running_totals = accumulate(len(one.patch) for one in files[:MAX_FILES])
    count_that_fits = sum(total <= ALL_BYTES for total in running_totals)
    shown = files[:count_that_fits]
    return PartsDiff(keys, shown, omitted + len(files) - len(shown), more_parts=has_more)


async def _landings(host: Host, key: str) -> tuple[list[Landing], list[str], bool]:
    """Walk the item and its parts, up to MAX_PARTS.

    Return their branches, the keys of the items that have any, and whether parts were left out.
    """
    rows: dict[str, Landing] = {}
    keys = []
    unread = deque([key])
    has_more = False
    for _ in range(MAX_PARTS + 1):
        if not unread:
            break
        name = unread.popleft()
        if (item := await read_item(host.state_logs, name, stale=True)) is None:
            raise Refused("not_found", f"there is no item {name[:SHOWN]!r}")
        unread += (part.key for part in item.children)
        has_more = has_more or item.child_count > len(item.children)
        found = await LandingStore(host.store).of_item(item.id)
        if own := [row for row in found if _counts(row, item.state)]:
            keys.append(item.key)
            rows |= {row.id: row for row in own}
    return list(rows.values()), keys, has_more or bool(unread)


def _counts(row: Landing, state: str) -> bool:
    """Whether the branch belongs in the goal's diff. `state` is that of the branch's item.

    A merged branch does. An unmerged one does not if its item was dropped, or if a colleague of the
    assignee has made it on the side.
    """
    is_wanted = row.state == "merged" or (state != "dropped" and not row.is_aside)
    return bool(row.work.files) and is_wanted


async def _repository(host: Host, place: str, rows: Sequence[Landing]) -> Repository:
    """Return the node's clone of a repository, fetched if it lacks a commit of these branches.

    `place` is the repository's location, as `place_of` spells it.
    """
    specs = (one for one in host.company().workspaces.values() if one.repo)
    spec = next((one for one in specs if place_of(host, one.repo) == place), None)
    if spec is None or (workspaces := host.workspaces()) is None:
        raise Refused("not_so", f"no seat has the repository of {rows[0].branch} now")
    repository = await workspaces.repository(spec)
    for row in rows:
        if not await repository.has((row.merge and row.merge.commit) or row.head):
            await repository.fetch()  # another node did the work, or the clone has expired
            break
    return repository


async def _spans(repository: Repository, rows: Sequence[Landing]) -> list[Span]:
    """Return the commits before and after each change, with the merged changes first.

    An unmerged branch is left out if another contains it, as when a part builds on its blocker.
    """
    spans = []
    for row in rows:
        for earlier in row.merges:
            spans += await _of_merge(repository, earlier.head, earlier.commit)
        if row.merge is not None:
            on_base = await _of_merge(repository, row.head, row.merge.commit)
            spans += on_base or [(row.work.start, row.head)]
    unmerged = {row.head: row.work.start for row in rows if row.merge is None}
    # `--independent` prints those of the commits that are no ancestor of another.
    heads = await repository.git("merge-base", "--independent", *unmerged) if unmerged else ""
    return [*spans, *((start, head) for head, start in unmerged.items() if head in heads)]


async def _of_merge(repository: Repository, head: str, commit: str) -> list[Span]:
    """Return the span of what the merge commit of `head` has changed on the base.

    The list is empty if `commit` is no such merge commit, as after a squash or a rebase.
    """
    if not commit or not await repository.has(commit):
        return []
    # A merge commit's first parent is the base before the merge.
    parents = (await repository.git("rev-parse", f"{commit}^@")).split()
    return [(parents[0], commit)] if head in parents[1:] else []
