"""Finds out which has moved last, if a submodule is not at its pointer.

A merge, a rebase or a revert changes a pointer, and leaves the submodule's files as they were.
Git shows that as a change, and `git add --all` would take the pointer back.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, Literal, Protocol

from msgspec import Struct

MAX_MOVES: Final = 900
"""The most entries of a reflog that are read. Their pairs fit into one argument of a command."""

BY_PUSH: Final = "workspace_push"
"""The action, in the reflog, of the commits that this tool makes."""


class Git(Protocol):
    """Runs git in one tree, and returns its output."""

    async def __call__(self, *args: str, stdin: bytes = b"") -> str: ...


class Pointer(Struct, frozen=True):
    """A submodule's entry in the index. It `is_staged` if HEAD has another.

    If it `is_unclear`, the submodule may also have been moved away from it."""

    name: str
    commit: str
    is_staged: bool
    is_unclear: bool


def moved_last(
    *, was_recorded: bool, was_at_pointer: bool, is_as_pushed: bool
) -> Literal["submodule", "pointer", "unclear"]:
    """`was_recorded` says that the checkout has once pointed at the submodule's current commit,
    and `is_as_pushed` that the pointer has not changed since a commit of BY_PUSH."""
    if not was_recorded:
        return "submodule"
    if not was_at_pointer:
        return "pointer"
    return "submodule" if is_as_pushed else "unclear"


async def moved_pointer(parent: Git, submodule: Git, name: str, commit: str) -> Pointer | None:
    """Return the pointer `commit` of the parent's index, unless all changes can be staged."""
    visited = [one for one, _ in await _reflog(submodule)]
    if visited[:1] in ([], [commit]) or not (moves := await _reflog(parent)):
        return None
    heads = [one for one, _ in moves]
    entry = await parent("ls-tree", "HEAD", "--", f":(literal){name}")
    current = re.findall(r"(?m)^160000 commit (\w+)", entry)
    is_staged = current != [commit]
    since_push = next((heads[: at + 1] for at, (_, by) in enumerate(moves) if by == BY_PUSH), [])
    has_changed = is_staged or await _replaced(parent, name, since_push)
    moved = moved_last(
        was_recorded=visited[0] in current + await _replaced(parent, name, heads),
        was_at_pointer=commit in visited,
        is_as_pushed=bool(since_push) and not has_changed,
    )
    return None if moved == "submodule" else Pointer(name, commit, is_staged, moved == "unclear")


async def _replaced(git: Git, name: str, heads: Sequence[str]) -> list[str]:
    """The pointers that HEAD has left on its way through `heads`, which has the newest first."""
    moves = "".join(f"{new} {old}\n" for new, old in pairwise(heads))
    diff = ("diff-tree", "--stdin", "-r", "--no-commit-id", "--ignore-submodules=none")
    changes = await git(*diff, "--", f":(literal){name}", stdin=moves.encode())
    return re.findall(r"(?m)^:160000 \d+ (\w+)", changes)


async def _reflog(git: Git) -> list[tuple[str, str]]:
    """HEAD's commits with their actions, the current one first, also if the reflog was deleted."""
    log = ("log", "--ignore-missing", "--no-show-signature", "--format=%H %<(20,trunc)%gs.")
    if not (head := await git(*log, "-1", "HEAD", "--")):
        return []
    logged = await git(*log, "--walk-reflogs", f"--max-count={MAX_MOVES}", "HEAD", "--")
    return re.findall(r"(?m)^([0-9a-f]{40,64}) (\w*)", f"{head}\n{logged}")
