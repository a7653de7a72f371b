"""Keeps a commit of all changes from setting a submodule back by accident.

A merge may point the repository at another commit of a submodule, and leave the submodule's files
as they were. `git add --all` would then undo the move.

Git runs in the sandbox here, because the node's own git would first remove the filters and hooks
that the turn has set up.
"""

import os
import re
import shlex
from functools import partial
from pathlib import Path

from crewlet.agents.workspaces.pointers import Pointer, moved_pointer
from crewlet.features.coding.tools.commit import COMMIT_TIMEOUT_S
from crewlet.features.coding.tools.files import Refusal
from crewlet.features.coding.tools.shell import Shell, output_of


async def kept_pointers(shell: Shell, root: Path) -> list[Pointer]:
    """Return the pointers that the next commit must leave as they are.

    Raises Refusal if git fails, or if it is unclear whether a submodule or its pointer has moved
    last.
    """
    if not (root / ".gitmodules").exists():
        return []
    git = partial(_git, shell)
    found = [
        await moved_pointer(git, partial(git, "-C", name), name, commit)
        for commit, name in await _moved_submodules(shell)
    ]
    kept = [one for one in found if one]
    if unclear := [_how_to_choose(one) for one in kept if one.is_unclear]:
        raise Refusal(" ".join(["Not pushed.", *unclear, "Then push again."]))
    return kept


def _how_to_choose(pointer: Pointer) -> str:
    """Tell the agent how to keep either commit: the submodule's, or the branch's."""
    name = shlex.quote(pointer.name)
    return (
        f"The submodule {name} is not at the commit that your branch points at, and it is unclear "
        f"which you want. To push the commit that the submodule is at, run `git add {name}`. "
        "To keep the branch's, as after a merge or a revert, run "
        f"`git -C {name} checkout {pointer.commit[:12]}`."
    )


async def _moved_submodules(shell: Shell) -> list[tuple[str, str]]:
    """The pointer and the name of each submodule that is at another commit."""
    declared = await shell.git(
        "config", "-z", "--file=.gitmodules", "--list", timeout_s=COMMIT_TIMEOUT_S
    )
    paths = re.findall(r"\.path\n([^\0]+)", os.fsdecode(declared.stdout + declared.tail))
    inside = [f":(top,literal){path}" for path in paths]
    if not inside:
        return []
    diff = await _git(shell, "diff-files", "-z", "-0", "--ignore-submodules=dirty", "--", *inside)
    return re.findall(r":160000 160000 (\w+) \w+ M\0([^\0]+)", diff)


async def _git(shell: Shell, *args: str, stdin: bytes = b"") -> str:
    script = 'input=$1; shift; printf %s "$input" | git "$@"'
    result = await shell.run(script, stdin.decode(), *args, timeout_s=COMMIT_TIMEOUT_S, by="node")
    if result.code != 0 or result.dropped:
        raise Refusal(f"Not pushed: git cannot compare the submodules. {output_of(result)}")
    return os.fsdecode(result.stdout + result.tail)
