"""Finds the submodules whose pointer has moved on without them.

A merge, a rebase or a revert changes a pointer, and leaves the submodule's files as they were.
Git shows that as a change, and `git add --all` would take the pointer back.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby, pairwise
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.tree import Tree

MAX_MOVES: Final = 1000
"""The most entries of a reflog that are read."""


class Pointer(Struct, frozen=True):
    """A submodule's entry in the index. It `is_staged` if HEAD has another."""

    name: str
    commit: str
    is_staged: bool


def is_left_behind(pointer: str, visited: Sequence[str], times_recorded: int) -> bool:
    """Whether the pointer has moved last, and not the submodule.

    `visited` has the submodule's commits, the current one first. `times_recorded` counts how often
    the checkout's HEAD has come to point at that one."""
    has_gone_back = pointer in visited and visited.count(visited[0]) > times_recorded
    return times_recorded > 0 and not has_gone_back


async def moved_pointer(parent: Tree, submodule: Tree, commit: str) -> Pointer | None:
    """Both trees are reclaimed, and the parent's index has `commit`. Raises GitFailed."""
    head = await submodule.commit_of("HEAD")
    if head in ("", commit) or not await parent.commit_of("HEAD"):
        return None
    name = str(submodule.path.relative_to(parent.path))
    only = ("--", f":(literal){name}")
    moves = "".join(f"{new} {old}\n" for new, old in pairwise(await _visited(parent)))
    diff = ("diff-tree", "--stdin", "-r", "--ignore-submodules=none", *only)
    earlier = re.findall(r"(?m)^:160000 \d+ (\w+)", await parent.git(*diff, stdin=moves.encode()))
    current = re.findall(r"^160000 commit (\w+)", await parent.git("ls-tree", "HEAD", *only))
    if not is_left_behind(commit, await _visited(submodule), (earlier + current).count(head)):
        return None
    return Pointer(name, commit, is_staged=current != [commit])


async def _visited(tree: Tree) -> list[str]:
    """The commits of HEAD, the current one first, also if the reflog was deleted."""
    logged = await tree.git("rev-list", "--walk-reflogs", f"--max-count={MAX_MOVES}", "HEAD", "--")
    return [commit for commit, _ in groupby([await tree.commit_of("HEAD"), *logged.split()])]
