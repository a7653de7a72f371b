"""Notices that a base no longer has merged work, as after `git revert`, and notes it as undone.

The files decide, because a revert may have any message. That comparison is costly, so it is made
only for merges whose changed lines could all have been taken back by the base's new commits.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec import Struct

from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.repository import Repository
from crewlet.broker.coordination.store import LANDINGS
from crewlet.broker.coordination.table import StoreTable
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.repositories import canonical_url, is_same_repo
from crewlet.features.landing.checks.git.reverting import AppliedTree, applied, parents_of, tree_of
from crewlet.features.landing.checks.judging.undoing import only_paths
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.undo import Span
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.checks.merging.history import Merge, change_of, last_merge, targets_of
from crewlet.features.landing.checks.people.undone import record_undo_request, record_undone
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.checks.storage.landings import MERGED, LandingStore
from crewlet.features.landing.undo.revert import is_undoing
from crewlet.features.work.tracker.fields import MAX_REASON
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.reads.undoing import UNDOABLE
from crewlet.framework.feature import Host
from crewlet.storage.statelog.domain import Rejected

SEARCHED_UP_TO: Final = StoreTable(
    LANDINGS, "seen.{base}", str, until="for good", erasure="no_text"
)
"""The commit up to which each base was searched for reverts."""

SKEW: Final = timedelta(days=1)
"""How far the clock that dates a commit may be ahead of the node's."""

MAX_COMMITS: Final = 500
"""The most new commits, and the most earlier ones of the same files, that one search reads."""

MAX_COMPARED: Final = 20
"""The most merges that one search compares, besides those that a message names."""

MAX_NAME_CHARS: Final = 100

_REVERTS: Final = re.compile(r"This reverts commit ([0-9a-f]{40,64})[^.]*\.?")


class LoggedCommit(Struct, frozen=True):
    """A commit. `lines` has how many lines it adds to and removes from each file."""

    id: str
    at: datetime
    author: str
    message: str
    lines: dict[str, tuple[int, int]]

    def is_covered_by(self, later: Sequence[LoggedCommit]) -> bool:
        """Whether `later` removes as many lines as this commit added to each file, and adds as
        many as it removed."""
        for path, (added, removed) in self.lines.items():
            counts = [one.lines[path] for one in later if path in one.lines]
            if (
                not counts
                or sum(x for _, x in counts) < added
                or sum(x for x, _ in counts) < removed
            ):
                return False
        return bool(self.lines)


class RevertWatch:
    """Watches the base of one seat. Methods raise as `Repository` and the tracker."""

    def __init__(self, host: Host, seat: str) -> None:
        self._host = host
        self._seat = seat
        self._has_merges = False
        self._searched = ("", "")  # the key in SEARCHED_UP_TO, and its commit

    async def search(self) -> None:
        host, workspaces = self._host, self._host.workspaces()
        if workspaces is None or (spec := self._spec()) is None:
            return
        self._has_merges = self._has_merges or bool(await MERGED.keys(host.store))
        if not self._has_merges:
            return
        repository = await workspaces.repository(spec)
        name = spec.base or await repository.default_branch()
        tip = (await repository.fetch(name)).get(HEADS + name, "")
        key = digest_of(f"{canonical_url(host, spec.repo)}\0{name}".encode(errors="replace"))
        if not tip or self._searched == (key, tip):
            return
        if (searched := await SEARCHED_UP_TO.get(host.store, key)) != tip:
            await _Search(host, repository, spec.repo, name, tip).run(searched or "")
            await SEARCHED_UP_TO.put(host.store, key, tip)
        self._searched = (key, tip)

    def _spec(self) -> WorkspaceSpec | None:
        """Return the seat's workspace, unless an earlier seat watches the same base."""
        specs = {seat: one for seat, one in self._host.company().workspaces.items() if one.merges}
        if (own := specs.get(self._seat)) is None:
            return None
        same = (x for x, one in specs.items() if one.base == own.base)
        first = next(x for x in same if is_same_repo(self._host, specs[x].repo, own.repo))
        return own if first == self._seat else None


class _Search(Struct, frozen=True):
    """One search of the branch `base_name`, which is at the commit `tip`."""

    host: Host
    repository: Repository
    repo: str
    base_name: str
    tip: str

    async def run(self, searched: str) -> None:
        """Note each merge that the commits after `searched` have taken out."""
        since = [f"^{searched}"] if searched else []
        first_parent = ("--first-parent", "--diff-merges=first-parent", "--numstat")
        if not (new := await self._log(*first_parent, self.tip, *since, "--")):
            return
        reverts = await self._log("--grep=This reverts commit", self.tip, *since, "--")
        # For each commit that a message says is reverted, the commit with that message.
        named = {id: one for one in reverts for id in _REVERTS.findall(one.message)}
        paths = only_paths({path for one in new for path in one.lines})
        older = await self._log(*first_parent, "--full-diff", new[-1].id, *paths)
        suspects = {one.id: one for one in _suspects(new, older, has_revert=bool(reverts))}
        if not suspects:
            return
        merges, by_node = await self._merges(suspects)
        unnamed = [one for one in merges if one.commit not in named][:MAX_COMPARED]
        for merge in (*(one for one in merges if one.commit in named), *unnamed):
            span = await change_of(self.repository, merge, self.tip)
            commit = _reverting_commit(suspects[merge.commit], new)
            if span is None:
                continue
            is_named = merge.commit in named
            is_reverted = await self._is_reverted(merge, span, is_named=is_named)
            if not (is_reverted or await self._is_exact_revert(commit, span, new)):
                continue
            own, _ = await self.repository.commits(span.before, span.after)
            revert = next((named[one.id] for one in reversed(own) if one.id in named), None)
            # A commit that calls itself the work's revert is no move, whatever files are similar.
            if (
                is_reverted
                or is_named
                or revert
                or not await self._was_moved(commit, span, by_node)
            ):
                await self._record_undo(merge, span, commit.id, revert or commit)

    async def _log(self, *args: str) -> list[LoggedCommit]:
        options = ("-z", "--no-renames", "--no-show-signature", "--ignore-missing")
        form = (f"-{MAX_COMMITS}", "--format=%x01%H %ct %an%x00%B")
        return list(_read(await self.repository.git("log", *options, *form, *args)))

    async def _merges(self, suspects: dict[str, LoggedCommit]) -> tuple[list[Merge], set[str]]:
        """Return the merges among the suspects that no undo has dealt with, the newest first, and
        the commits of all the node's merges since the oldest suspect."""
        host, store = self.host, LandingStore(self.host.store)
        # The landings come first: one stays open until its items say that they are undone.
        reverts = [x for x in await store.open() if is_undoing(host, x) and x.state != "failed"]
        being_undone = {
            commit for landing in reverts if landing.undo for commit in landing.undo.merges
        }
        now = host.clock.now()
        since = min(now, *(one.at for one in suspects.values())) - SKEW
        landings = await store.merged_since(since, now)
        found = []
        for merge in (
            last_merge(landing) for landing in reversed(landings) if landing.base == self.base_name
        ):
            is_here = merge.commit in suspects and is_same_repo(host, merge.landing.repo, self.repo)
            if (
                is_here
                and merge.commit not in being_undone
                and await self._lacks_undo_record(merge)
            ):
                found.append(merge)
        return found, {last_merge(landing).commit for landing in landings}

    async def _lacks_undo_record(self, merge: Merge) -> bool:
        """Whether one of the merge's items has no entry in its history for the merge's undo."""
        for item in merge.items:
            with suppress(Rejected):  # the item was purged
                work = await ReadCache(self.host, exact=True).read(UNDOABLE, OneItem(key=item.key))
                if merge.commit not in work.items[0].ever_undone:
                    return True
        return False

    async def _is_reverted(self, merge: Merge, span: Span, *, is_named: bool) -> bool:
        """Whether the base lacks the whole change.

        After a conflict that a person has resolved, the files cannot tell. A message that names the
        whole merge then decides.
        """
        result = await applied(self.repository, self.tip, [span.reversed])
        if not result.conflicts:
            return result == AppliedTree(await tree_of(self.repository, self.tip))
        parents = await parents_of(self.repository, merge.commit) or []
        return is_named and span.before in parents

    async def _is_exact_revert(
        self, commit: LoggedCommit, span: Span, new: Sequence[LoggedCommit]
    ) -> bool:
        """Whether the commit only takes the change out, and no later one touches its files.

        At the tip, git may take a deleted file for renamed, if other work has added a similar one.
        """
        if any(one.lines.keys() & commit.lines.keys() for one in new[: new.index(commit)]):
            return False
        parents = await parents_of(self.repository, commit.id)
        if not parents:
            return False
        result = await applied(self.repository, parents[0], [span.reversed])
        return result == AppliedTree(await tree_of(self.repository, commit.id))

    async def _was_moved(self, commit: LoggedCommit, span: Span, by_node: set[str]) -> bool:
        """Whether a file that the commit deletes is at another path now, as after an earlier copy.

        A file that one of the merges `by_node` has added is other work, however similar it is.
        """
        additions = ("--first-parent", "--diff-merges=first-parent", "-M", "--diff-filter=A")
        later = await self._log(*additions, "--numstat", self.tip, f"^{span.after}", "--")
        other_work = {path for one in later if one.id in by_node for path in one.lines}

        async def changed(*options: str, among: Sequence[str] = ()) -> set[str]:
            diff = ("diff-tree", "-r", "-z", "--name-only", *options, span.after, self.tip, *among)
            return set((await self.repository.git(*diff)).split("\0")[:-1])

        deleted = await changed("--diff-filter=D") & commit.lines.keys()
        added = await changed("--diff-filter=A") - other_work - commit.lines.keys()
        if not (deleted and added):
            return False
        renames = ("-M", "--no-rename-empty", "--diff-filter=R")
        return bool(await changed(*renames, among=only_paths(deleted | added)))

    async def _record_undo(
        self, merge: Merge, span: Span, commit: str, revert: LoggedCommit
    ) -> None:
        targets = targets_of([merge], {merge.commit: span})
        by = person_named(self.host.company(), one_line(revert.author, MAX_NAME_CHARS) or "git")
        reason = one_line(_REVERTS.sub("", revert.message), MAX_REASON)
        await record_undo_request(self.host, targets, by, reason, commit)
        await record_undone(self.host, merge.landing.repo, targets, commit)


def _suspects(
    new: Sequence[LoggedCommit], older: Sequence[LoggedCommit], *, has_revert: bool
) -> Iterator[LoggedCommit]:
    """Yield the commits that later `new` ones may have taken back. Both have the newest first.

    `has_revert` says that a new commit's message names a revert. Earlier reverts may have removed
    the rest of that work, so line counts prove nothing then, and one file in common is enough.
    """
    known = {one.id for one in new}
    for age, one in enumerate([*new, *(x for x in older if x.id not in known)]):
        later = [x for x in new[:age] if x.lines.keys() & one.lines.keys()]
        if later and (has_revert or one.is_covered_by(later)):
            yield one


def _reverting_commit(merge: LoggedCommit, new: Sequence[LoggedCommit]) -> LoggedCommit:
    """Return the commit that has most likely taken the merge out."""
    ids = [one.id for one in new]
    later = new[: ids.index(merge.id)] if merge.id in ids else new
    touching = [one for one in later if one.lines.keys() & merge.lines.keys()]
    return next((one for one in reversed(touching) if merge.is_covered_by([one])), touching[0])


def _read(log: str) -> Iterator[LoggedCommit]:
    """Read the output of `_Search._log`. A binary file counts as one line."""
    for id, seconds, author, message, rest in re.findall(
        r"\x01([0-9a-f]+) (\d+) ([^\0]*)\0([^\0]*)\0?([^\x01]*)", log
    ):
        stats = re.findall(r"(\d+|-)\t(\d+|-)\t([^\0]+)", rest)
        lines = {path: (_count(added), _count(removed)) for added, removed, path in stats}
        yield LoggedCommit(id, datetime.fromtimestamp(int(seconds), UTC), author, message, lines)


def _count(lines: str) -> int:
    return 1 if lines == "-" else int(lines)
