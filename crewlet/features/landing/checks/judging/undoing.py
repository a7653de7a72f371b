"""Finds the commits that the base has gained during the work, and that the merge would undo.

It compares contents, because a slip such as `git reset --soft` leaves no trace in the history.
"""

import asyncio
import os
from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.branch import files_in
from crewlet.agents.workspaces.git import GitFailed, run_git
from crewlet.agents.workspaces.repository import Commit, Repository
from crewlet.features.landing.checks.git.listing import Entry, texts_of
from crewlet.features.landing.checks.git.reverting import paths_of
from crewlet.features.landing.checks.judging.hunks import (
    PATCH_OPTIONS,
    Hunk,
    Written,
    read_hunks,
    takes_back,
)
from crewlet.features.landing.checks.machine.undo import Span

MAX_COMMITS: Final = 20
"""How many of the base's commits are compared one by one. Earlier ones count as one change."""

MAX_PATH_CHARS: Final = 30_000
"""The most characters of paths on one command line. With more, git compares all files."""

_DIFF: Final = ("diff-tree", "-r", "--find-renames", "--ignore-submodules=none")
_SUBMODULE: Final = "160000"


class Change(Struct, frozen=True):
    """What becomes of a file of the base. `modes` and `objects` are pairs of old and new.

    `status` is git's letter (Added, Deleted, Modified, Renamed), and `path` is the new name.
    """

    status: str
    path: str
    modes: tuple[str, str]
    objects: tuple[str, str]


class Undone(Struct, frozen=True):
    commit: Commit
    paths: list[str]


async def undone_by(repository: Repository, start: str, base: str, merge: str) -> list[Undone]:
    """Return the commits from `start` to `base` that `merge` undoes, with the files concerned.

    `start` is the base's commit at which the work began. The latest commit is first, and each file
    is named only once. Raises GitFailed and OSError.
    """
    if not base or start in ("", base) or not await repository.has(start):
        return []
    work = await _changes(repository, base, merge)
    commits = await _commits(repository, start, base, _names(work, work))
    if not commits:
        return []
    comparison = await _Comparison.of(repository, base, merge)
    found = []
    for commit, earlier in zip(commits, [*(one.id for one in commits[1:]), start], strict=True):
        if paths := await comparison.taken_back(work, earlier):
            if earlier == start:  # the span may have many commits
                commit = [commit, *await _commits(repository, start, commit.id, paths)][-1]
            found.append(Undone(commit, sorted(paths)))
            work = {path: one for path, one in work.items() if path not in paths}
    return found


async def brought_back(
    repository: Repository, undone: Span, base: str, merge: str, changed: Collection[str]
) -> set[str]:
    """Return the files in which `merge` makes the `undone` change again, or a part of it.

    `changed` are the paths that `merge` changes on `base`. Raises GitFailed and OSError.
    """
    try:
        paths = set(await paths_of(repository, undone)).intersection(changed)
    except GitFailed:  # this clone is newer than a rewrite of the base
        return set()
    if not paths:
        return set()
    work = {
        path: one
        for path, one in (await _changes(repository, base, merge)).items()
        if path in paths
    }
    return await (await _Comparison.of(repository, base, merge)).taken_back(work, undone.after)


class _Comparison(Struct, frozen=True):
    """Compares the work, whose patch has `hunks`, with earlier commits of the base."""

    repository: Repository
    base: str
    merge: str
    hunks: Mapping[tuple[str, str], list[Hunk]]
    written: Written

    @classmethod
    async def of(cls, repository: Repository, base: str, merge: str) -> _Comparison:
        hunks = await _hunks(repository, base, merge)
        added = {line.strip() for file in hunks.values() for one in file for line in one.new}
        merges = await repository.git("log", "--merges", "--cc", "--format=", f"{base}..{merge}")
        resolved = {line[2:].strip() for line in merges.split("\n") if line.startswith("++")}
        return cls(repository, base, merge, hunks, Written(added, resolved))

    async def taken_back(self, work: Mapping[str, Change], earlier: str) -> set[str]:
        """Return the files that the work takes back to `earlier`, as a whole or in part."""
        back = await _changes(self.repository, self.base, earlier)
        # `back` leads back in time. A file that it adds is one that the base has removed since,
        # and a file that it deletes is one that the base has added.
        removed = {one.path for one in back.values() if one.status in "AR"}
        paths = {path for path, one in work.items() if one.path in removed}
        paths |= {path for path in work.keys() & back if _is_restored(work[path], back[path])}
        new_names = {path for path, one in back.items() if one.status in "DR"}
        paths |= await self._only_paired({path: work[path] for path in work.keys() & new_names})
        # The other files that both have changed are compared line by line.
        if not (both := (work.keys() & back) - paths):
            return paths
        backwards = await _hunks(self.repository, self.base, earlier, _names(back, both))
        texts = await texts_of(self.repository, _files_after(back, both))
        for path in both:
            own = self.hunks.get(work[path].objects, ())
            theirs = backwards.get(back[path].objects, ())
            if await asyncio.to_thread(takes_back, own, theirs, texts.get(path, ""), self.written):
                paths.add(path)
        return paths

    async def _only_paired(self, work: Mapping[str, Change]) -> set[str]:
        """Return the files that the diff shows as renamed, although no commit has moved them.

        The work has really deleted them. Git has only paired each with an equal new file.
        """
        if not (renames := {old: one.path for old, one in work.items() if one.status == "R"}):
            return set()
        log = partial(self.repository.git, "log", "-z", "--format=", f"{self.base}..{self.merge}")
        listing = await log("--find-renames", "--diff-filter=R", "--name-status")
        moved = {old for old, _ in files_in(listing)}
        # A merge moves a new file into a folder that the work has renamed.
        listing = await log("--merges", "-c", "--no-renames", "--diff-filter=A", "--name-only")
        placed = set(listing.split("\0"))
        return {old for old, new in renames.items() if old not in moved and new not in placed}


def _is_restored(work: Change, back: Change) -> bool:
    """Whether the work gives a file the content or the mode that it had at the earlier commit.

    `back` is the change from the base back to that commit.
    """
    is_edited = work.objects[0] != work.objects[1]
    if back.status == "D" and work.status == "R":  # git takes a similar new file for a rename
        return is_edited
    has_new_mode = work.modes[0] != work.modes[1]
    has_old_content = is_edited and work.objects == back.objects
    return has_old_content or (has_new_mode and work.modes == back.modes)


def _files_after(changes: Mapping[str, Change], paths: Collection[str]) -> dict[str, Entry]:
    """Return the version of each of these files after its change, unless it is deleted."""
    return {
        path: Entry(one.modes[1], "blob", one.objects[1])
        for path, one in changes.items()
        if path in paths and one.status != "D" and one.modes[1] != _SUBMODULE
    }


async def _changes(repository: Repository, base: str, other: str) -> dict[str, Change]:
    """Return what becomes of each file from `base` to `other`, by its path in `base`."""
    words = iter((await repository.git(*_DIFF, "-z", base, other, "--")).split("\0")[:-1])
    changes = {}
    for facts in words:
        old_mode, new_mode, old, new, status = facts[1:].split()
        path = next(words)
        new_path = next(words) if status[0] == "R" else path
        changes[path] = Change(status[0], new_path, (old_mode, new_mode), (old, new))
    return changes


async def _hunks(
    repository: Repository, base: str, other: str, paths: Iterable[str] = ()
) -> dict[tuple[str, str], list[Hunk]]:
    ended = await run_git(
        repository.clone.path, *_DIFF, *PATCH_OPTIONS, base, other, *only_paths(paths)
    )
    return await asyncio.to_thread(read_hunks, os.fsdecode(ended.stdout))


async def _commits(
    repository: Repository, start: str, end: str, paths: Iterable[str]
) -> list[Commit]:
    """Return up to MAX_COMMITS from `start` to `end` that touch these paths, latest first."""
    options = ("--first-parent", f"--max-count={MAX_COMMITS}", "--format=%H %s", "-z")
    listing = await repository.git("log", *options, f"{start}..{end}", *only_paths(paths))
    return [Commit(*entry.split(" ", 1)) for entry in listing.split("\0")[:-1]]


def _names(changes: Mapping[str, Change], paths: Collection[str]) -> set[str]:
    """Return these paths together with the new names of those that were renamed."""
    return {*paths, *(changes[path].path for path in paths)}


def only_paths(paths: Iterable[str]) -> list[str]:
    """Return the arguments that limit git to these paths, unless they are too long."""
    words = [f":(literal){path}" for path in paths]
    return ["--", *words] if sum(map(len, words)) <= MAX_PATH_CHARS else ["--"]
