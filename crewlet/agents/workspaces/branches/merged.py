"""Restarts a branch from the base after its work was merged, and keeps its later commits.

After a squash or a rebase, git does not know that the base has the branch's commits. Suppose the
branch added a line, was squashed, and then removes that line. Compared with the old merge base it
has changed nothing, so `git merge` would silently keep the line.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog
from msgspec import Struct

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed, git
from crewlet.agents.workspaces.lost import NODE_EMAIL
from crewlet.agents.workspaces.repository import MAX_COMMITS, Repository
from crewlet.turns.contract.branch import MergeRecord

_COPY_DIGITS: Final = 7
_AS_NODE: Final = ("user.name=crewlet", f"user.email={NODE_EMAIL}", "log.showSignature=false")
_AUTHORSHIP: Final = {
    "GIT_AUTHOR_NAME": "%an",
    "GIT_AUTHOR_EMAIL": "%ae",
    "GIT_AUTHOR_DATE": "%aI",
    "GIT_COMMITTER_NAME": "%cn",
    "GIT_COMMITTER_EMAIL": "%ce",
}

log = structlog.get_logger(__name__)


class MergedWork(Struct, frozen=True):
    """Compares a branch with the record of its `merge`, now that the base is at the commit `base`.

    Methods raise GitFailed. They move no ref and touch no file, so `git_dir` may be that of a
    checkout.
    """

    git_dir: Path
    merge: MergeRecord
    base: str

    async def is_on_base(self) -> bool:
        """Whether the base's history still has the whole work. Later edits do not matter."""
        if await self._contains(self.base, self.merge.head):
            return True
        has_merge = await self._contains(self.base, self.merge.commit)
        for commit in (self.merge.commit, self.base) if has_merge else (self.base,):
            with suppress(GitFailed):  # a conflict, or git is older than 2.38
                if await self._merged_tree(commit, self.merge.head) == await self._tree_of(commit):
                    return True
        return False

    async def outdates(self, tip: str) -> bool:
        """Whether `tip` must be moved onto the base, because it builds on work that was merged.

        That is so if the merge was a squash or a rebase, so that git cannot tell that the base has
        the branch's commits.
        """
        if not tip or await self._contains(self.base, self.merge.head):
            return False
        if not (not_on_base := await self._commits(tip)):
            return False
        if not_on_base != await self.later_commits(tip):
            return True
        # An amended commit shares no id with the merged ones.
        has_merge = await self._contains(self.base, self.merge.commit)
        return has_merge and not await self._contains(tip, self.merge.commit)

    async def was_rewritten(self, tip: str, *known: str) -> bool:
        """Whether the merged commits were amended or rebased on the way to `tip`.

        If that rewrite has removed some of the merged changes, `rebased` loses the removal.
        """
        has_head = await self._contains(tip, self.merge.head)
        return not has_head and bool(await self.later_commits(tip, *known))

    async def later_commits(self, tip: str, *known: str) -> list[str]:
        """Return the commits up to `tip` that were not merged and are not `known`, oldest first."""
        return await self._commits(tip, self.merge.head, *known)

    async def rebased(self, tip: str, onto: str, *known: str) -> str:
        """Return `onto` with a copy of each of the `later_commits`, or '' if one cannot be made."""
        commits = await self.later_commits(tip, *known)
        if len(commits) > MAX_COMMITS:
            return ""
        with suppress(GitFailed):  # a conflict, or git is older than 2.38
            for commit in commits:
                parents = (await self._git("rev-parse", f"{commit}^@")).split()
                if len(parents) < 2:
                    onto = await self._cherry_pick(commit, onto)
                elif await self._merged_tree(*parents) != await self._tree_of(commit):
                    return ""  # this merge has edits of its own
            return onto
        return ""

    async def _cherry_pick(self, commit: str, onto: str) -> str:
        """Cherry-pick a commit onto `onto` without a work tree, and return the new commit.

        It merges the commit with a stand-in that has the files of `onto` and the commit's own
        parent. So that merge adds only the commit's change.
        """
        before = await self._tree_of(onto)
        sibling = await self._git("commit-tree", "-p", f"{commit}^", "-m", "Base", before)
        after = await self._merged_tree(sibling, commit)
        if after == before:
            return onto
        form = "%x00".join([*_AUTHORSHIP.values(), "%B"])
        *facts, message = (await self._git("log", "-1", f"--format={form}", commit)).split("\0")
        env = dict(zip(_AUTHORSHIP, facts, strict=True))
        text = os.fsencode(f"{message}\n")
        return await git(self.git_dir, "commit-tree", "-p", onto, after, env=env, stdin=text)

    async def _commits(self, tip: str, *known: str) -> list[str]:
        """Return the commits up to `tip` that neither the base nor `known` has, oldest first.

        Missing ones of `known` are ignored: a new clone lacks a merged head whose branch was
        deleted.
        """
        options = ("--ignore-missing", "--topo-order", "--reverse")
        others = filter(None, (self.base, *known))
        return (await self._git("rev-list", *options, tip, "--not", *others, "--")).split()

    async def _contains(self, later: str, commit: str) -> bool:
        with suppress(GitFailed):
            await self._git("merge-base", "--is-ancestor", commit, later)
            return True
        return False

    async def _merged_tree(self, *commits: str) -> str:
        return await self._git("merge-tree", "--write-tree", *commits)

    async def _tree_of(self, commit: str) -> str:
        return await self._git("rev-parse", f"{commit}^{{tree}}")

    async def _git(self, *args: str) -> str:
        return await git(self.git_dir, *args, settings=_AS_NODE)


async def restart_branch(
    repository: Repository, refs: Mapping[str, str], branch: str, work: MergedWork
) -> tuple[Mapping[str, str], list[str]]:
    """Delete the branch, or put its later commits on the base. Return the new refs, and notes.

    This cannot wait for the next push, because an agent program pushes with its own git.
    """
    tip = refs.get(HEADS + branch, "")
    if not await work.outdates(tip) or not (new := await work.rebased(tip, work.base)):
        return refs, []
    try:
        notes = await _keep_copy(repository, branch, tip, work)
    except GitFailed as error:
        log.warning("merged_branch_not_copied", branch=branch, error=str(error))
        return refs, [
            f"origin/{branch} was merged, may have work that the base lacks, and could not be "
            f"copied ({error}). Do not merge or overwrite it. Ask a person to rename that branch."
        ]
    try:
        await _replace(repository, branch, tip, new, is_empty=new == work.base)
    except GitFailed as error:
        log.warning("merged_branch_not_replaced", branch=branch, error=str(error))
        notes.append(
            f"origin/{branch} has commits that were merged, and could not be replaced ({error}). "
            "Do not merge it. Force your push, or ask a person to delete that branch."
        )
    else:
        log.info("merged_branch_replaced", branch=branch, old=tip, new=new)
        if new != work.base:
            notes.append(
                f"{tip[:12]} came after the merge and is not merged. The node has put its change "
                "on the current base, as the start of your new work."
            )
    return {**_without(refs, HEADS + branch), **await repository.fetch(branch)}, notes


async def _keep_copy(repository: Repository, branch: str, tip: str, work: MergedWork) -> list[str]:
    """Push a copy of the branch if its restart may lose something. Return notes."""
    copy = copy_name(branch, tip)
    if not await work.is_on_base():
        note = f"The base may lack some of the merged work. origin/{copy} keeps it."
    elif await work.was_rewritten(tip):
        note = rewritten_note(f"origin/{copy}")
    else:
        return []
    await repository.push(copy, "", tip)
    return [note]


def copy_name(branch: str, tip: str) -> str:
    return f"{branch}-at-{tip[:_COPY_DIGITS]}"


def copy_glob(branch: str) -> str:
    return copy_name(branch, "") + "[0-9a-f]" * _COPY_DIGITS


def rewritten_note(copy: str) -> str:
    return (
        f"The merged commits were rewritten later, and {copy} keeps that version. "
        "If it takes back a part of them, your checkout lacks that change."
    )


async def _replace(
    repository: Repository, branch: str, old: str, new: str, *, is_empty: bool
) -> None:
    """Move the remote branch from `old` to `new`, or delete it if it has no work of its own.

    A deletion is tried first, because it starts no CI. A server may allow only one of the two.
    """
    if is_empty:
        with suppress(GitFailed):
            await repository.push(branch, old, "")
            return
    await repository.push(branch, old, new)


def _without(refs: Mapping[str, str], name: str) -> dict[str, str]:
    return {ref: commit for ref, commit in refs.items() if ref != name}
