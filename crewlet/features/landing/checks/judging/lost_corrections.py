"""Finds a correction that a merge loses, because the base has a copy of the earlier work.

A branch adds a line, a person squashes it into the base with a change, and the branch then removes
that line. Git sees no change on the branch's side, so its merge keeps the line without a conflict.
"""

from typing import Final

from crewlet.agents.workspaces.git import GitFailed, git
from crewlet.agents.workspaces.lost import NODE_EMAIL
from crewlet.agents.workspaces.repository import MAX_COMMITS, Repository

_AS_NODE: Final = ("user.name=crewlet", f"user.email={NODE_EMAIL}")
_NAMES: Final = ("-z", "--name-only", "--no-renames")
_USAGE_ERROR: Final = 129


class GitTooOld(Exception):
    """`git merge-tree --stdin` needs git 2.39."""


async def restored_by(repository: Repository, base: str, head: str, merge: str) -> set[str]:
    """Return the files in which `merge` brings back text that the branch has removed again.

    Merges that the agent has made on its branch are examined too, except for files that it has
    changed since. Raises GitFailed and GitTooOld.
    """
    if not base or await repository.is_straight_ahead(base, head):
        return set()
    clone = _Clone(repository)
    restored, unclear = await clone.replay(head, base, merge)
    found = restored | unclear
    own_merges = await clone.git("rev-list", "--merges", "--parents", head, "--not", base)
    for merged, own, other, *_ in map(str.split, own_merges.splitlines()):
        # The unclear files are ignored here: the agent has decided on them in its own merge.
        restored, _ = await clone.replay(own, other, merged)
        found |= restored - await clone.changed(merged, head)
    return found


class _Clone:
    def __init__(self, repository: Repository) -> None:
        self._path = repository.clone.path

    async def replay(self, own: str, other: str, merged: str) -> tuple[set[str], set[str]]:
        """Test whether `merged`, a merge of `own` and `other`, has all changes of `own`.

        For each earlier commit of `own`, the change from there to `own` is applied to `merged` once
        more. That should change nothing. Return the files that do change, and those that conflict.
        """
        shared = await self._touched(own, other) & await self._touched(other, own)
        restored: set[str] = set()
        unclear: set[str] = set()
        if not shared:
            return restored, unclear
        commits = await self.git("rev-list", f"-{MAX_COMMITS}", own, "--not", other)
        for earlier in commits.split()[1:]:
            # With `earlier` as its parent, git takes that as the base of the merge with `own`.
            sibling = await self.git("commit-tree", "-p", earlier, "-m", "-", f"{merged}^{{tree}}")
            tree, conflicts = await self._merge(sibling, own)
            restored |= await self.changed(merged, tree) - conflicts
            unclear |= conflicts & shared
        return restored, unclear

    async def changed(self, old: str, new: str) -> set[str]:
        return await self._paths("diff-tree", "-r", *_NAMES, old, new)

    async def _touched(self, tip: str, other: str) -> set[str]:
        """Return the paths changed by the commits that `tip` has and `other` lacks."""
        return await self._paths("log", "--format=", *_NAMES, tip, "--not", other)

    async def _merge(self, one: str, other: str) -> tuple[str, set[str]]:
        """Return the tree and the conflicts. With `--stdin`, a conflict is no error of git."""
        options = ("--stdin", "--name-only", "--no-messages")
        try:
            output = await self.git("merge-tree", *options, stdin=f"{one} {other}\n".encode())
        except GitFailed as error:
            if error.code == _USAGE_ERROR:
                raise GitTooOld from error
            raise
        _, tree, *conflicts = filter(None, output.split("\0"))
        return tree, set(conflicts)

    async def _paths(self, *args: str) -> set[str]:
        return set((await self.git(*args)).split("\0")) - {""}

    async def git(self, *args: str, stdin: bytes = b"") -> str:
        return await git(self._path, *args, settings=_AS_NODE, stdin=stdin)
