"""Rebases a branch whose base was rewritten, for example by a forced push.

The branch still contains the commits that were removed from its base, here called lost. A merge
would bring them back, so only the branch's own commits are applied to the new base.
"""

import os
from textwrap import TextWrapper
from typing import Final

from msgspec import structs

from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.lost import LEFT_OUT, NODE_EMAIL, BranchCommits
from crewlet.agents.workspaces.tree import Tree
from crewlet.turns.contract.branch import listed, shown

_TRAILER: Final = TextWrapper(subsequent_indent=" ", break_long_words=False, break_on_hyphens=False)
"""Wraps the trailer, because a linter of commits refuses long lines."""


async def replay(tree: Tree, base: str, head: str, commits: BranchCommits) -> str:
    """Apply the branch's own commits to `tree`, which is a new checkout of `base`.

    A file with a conflict stays as the base has it, because markers would show the lost lines.
    Returns a text that names such files, or ''. The new commit has that text as a trailer, so the
    next replay of the branch names them again.
    """
    await tree.fetch_lfs(head)
    picking = ("cherry-pick", "--allow-empty-message", "--keep-redundant-commits")
    if not commits.earlier_conflicts and await tree.succeeds(*picking, *commits.own):
        return ""
    # Merges cannot be picked, and a later commit may undo a conflict. So take the whole change.
    await tree.git("cherry-pick", "--quit")
    conflicts = commits.earlier_conflicts
    if paths := await _apply_as_one(tree, base, head, commits):
        span = f"{commits.lost_parents[-1][:12]} {head[:12]}"
        conflicts += f" {listed([shown(path) for path in paths])} (see `git diff {span}`)"
    messages = ("log", "--no-walk=unsorted", "--format=%B", *commits.own)
    message = await tree.git(*messages, "--no-merges") or await tree.git(*messages)
    if conflicts := conflicts.strip():
        message += "\n\n" + _TRAILER.fill(f"{LEFT_OUT}: {conflicts}")
        tree = structs.replace(tree, env={**tree.env, "GIT_COMMITTER_EMAIL": NODE_EMAIL})
    content = await tree.git("write-tree")
    commit = await tree.git("commit-tree", "-p", base, content, stdin=os.fsencode(f"{message}\n"))
    await tree.git("update-ref", "HEAD", commit)
    return conflicts


async def _apply_as_one(tree: Tree, base: str, head: str, commits: BranchCommits) -> list[str]:
    """Stage the branch's own work as one change, and return the paths that have a conflict.

    It merges into a commit that has the base's files, and the lost commits as further parents. Git
    takes that for a revert of the lost commits, and so does not bring them back.
    """
    parents = [word for parent in (base, *commits.lost_parents) for word in ("-p", parent)]
    reverted = await tree.git("commit-tree", *parents, "-m", "Revert", f"{base}^{{tree}}")
    await tree.git("reset", "--quiet", "--hard", reverted)
    try:
        await tree.git("merge", "--quiet", "--squash", head)
    except GitFailed:
        if not (names := await tree.git("diff", "-z", "--name-only", "--diff-filter=U")):
            raise
        from_stdin = ("--pathspec-from-file=-", "--pathspec-file-nul")
        await tree.git("--literal-pathspecs", "reset", *from_stdin, base, stdin=os.fsencode(names))
        return names.split("\0")[:-1]
    return []
