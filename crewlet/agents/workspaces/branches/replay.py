"""Puts a branch's own commits on its base again, without those that the base has lost."""

import os
from textwrap import TextWrapper
from typing import Final

from msgspec import structs

from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.lost import LEFT_OUT, NODE_EMAIL, Split
from crewlet.agents.workspaces.tree import Tree
from crewlet.turns.contract.branch import listed, shown

_TRAILER: Final = TextWrapper(subsequent_indent=" ", break_long_words=False, break_on_hyphens=False)
"""Wraps the trailer, because a linter of commits refuses long lines."""


async def replay(tree: Tree, base: str, head: str, commits: Split) -> str:
    """Move a new checkout of `base` to the replayed work. Return what was left out, or ''.

    A file with a conflict stays as the base has it, because markers would show the lost lines."""
    await tree.fetch_lfs(head)
    picking = ("cherry-pick", "--allow-empty-message", "--keep-redundant-commits")
    if not commits.left_out and await tree.succeeds(*picking, *commits.own):
        return ""
    # Merges cannot be picked, and a later commit may undo a conflict. So take the whole change.
    await tree.git("cherry-pick", "--quit")
    left_out = commits.left_out
    if paths := await _apply_as_one(tree, base, head, commits):
        span = f"{commits.ends[-1][:12]} {head[:12]}"
        left_out += f" {listed([shown(path) for path in paths])} (see `git diff {span}`)"
    messages = ("log", "--no-walk=unsorted", "--format=%B", *commits.own)
    message = await tree.git(*messages, "--no-merges") or await tree.git(*messages)
    if left_out := left_out.strip():
        message += "\n\n" + _TRAILER.fill(f"{LEFT_OUT}: {left_out}")
        tree = structs.replace(tree, env={**tree.env, "GIT_COMMITTER_EMAIL": NODE_EMAIL})
    content = await tree.git("write-tree")
    commit = await tree.git("commit-tree", "-p", base, content, stdin=os.fsencode(f"{message}\n"))
    await tree.git("update-ref", "HEAD", commit)
    return left_out


async def _apply_as_one(tree: Tree, base: str, head: str, commits: Split) -> list[str]:
    """Stage the branch's own work as one change, and return the paths that have a conflict.

    It merges into a commit that has the base's files, and the lost commits as further parents. Git
    takes that for a revert of the lost commits, and so does not bring them back.
    """
    parents = [word for parent in (base, *commits.ends) for word in ("-p", parent)]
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
