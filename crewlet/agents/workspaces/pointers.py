"""Decides whether a submodule or its pointer moved last, when the two differ.

The pointer is the commit that the parent repository records for the submodule. A merge, a rebase or
a revert changes the pointer but leaves the submodule's files alone. Git shows that as a change, and
`git add --all` would undo the move of the pointer.
"""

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
    """The commit that the parent's index records for a submodule.

    - `name` is the submodule's path.
    - `is_staged` means that the parent's HEAD records another commit.
    - `is_unclear` means that it is not known whether the pointer or the submodule moved last.
    """

    name: str
    commit: str
    is_staged: bool
    is_unclear: bool


def moved_last(
    *, was_recorded: bool, was_at_pointer: bool, is_as_pushed: bool
) -> Literal["submodule", "pointer", "unclear"]:
    """Decide from three facts which of the two moved last.

    - `was_recorded`: the parent has at some time pointed at the submodule's current commit.
    - `was_at_pointer`: the submodule has at some time been at the current pointer.
    - `is_as_pushed`: the pointer has not changed since the last commit made by BY_PUSH.
    """
    if not was_recorded:
        return "submodule"
    if not was_at_pointer:
        return "pointer"
    return "submodule" if is_as_pushed else "unclear"


async def moved_pointer(parent: Git, submodule: Git, name: str, commit: str) -> Pointer | None:
    """Return a Pointer for the index's `commit` if it may have moved after its submodule.

    Return None if the submodule is at the pointer or moved last, so that it is safe to stage.
    """
    visited = [one for one, _ in await _reflog(submodule)]
    if visited[:1] in ([], [commit]) or not (moves := await _reflog(parent)):
        return None
    heads = [one for one, _ in moves]
    entry = await parent("ls-tree", "HEAD", "--", f":(literal){name}")
    current = re.findall(r"(?m)^160000 commit (\w+)", entry)
    is_staged = current != [commit]
    since_push = next((heads[: at + 1] for at, (_, by) in enumerate(moves) if by == BY_PUSH), [])
    has_changed = is_staged or await _replaced_pointers(parent, name, since_push)
    moved = moved_last(
        was_recorded=visited[0] in current + await _replaced_pointers(parent, name, heads),
        was_at_pointer=commit in visited,
        is_as_pushed=bool(since_push) and not has_changed,
    )
    return None if moved == "submodule" else Pointer(name, commit, is_staged, moved == "unclear")


async def _replaced_pointers(git: Git, name: str, heads: Sequence[str]) -> list[str]:
    """Return the pointers that were replaced as HEAD moved through `heads` (newest first)."""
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
