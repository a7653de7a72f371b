"""Exempts the files that were committed against `.gitattributes` from its conversions.

Git shows such a file as changed in a new checkout: one with CRLF and the attribute `text`, or a
large one that Git LFS should hold. It would then pass for an agent's work, and stop each merge.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from crewlet.agents.workspaces.git import GitFailed, run_git
from crewlet.agents.workspaces.tree import Tree, pattern_of, quoted
from crewlet.turns.contract.branch import listed, shown

_UNCONVERTED: Final = b" -text -crlf -filter -ident"

_LINE_ENDS: Final = ("text", "!text eol=lf", "!text eol=crlf", "!text crlf", "!text crlf=input")
"""With `text=auto`, git itself leaves a committed CRLF alone."""


async def exempt_files(tree: Tree, edited: Collection[str] = ()) -> list[str]:
    """Call it after git has written a commit's files. Return the names of the exempt ones.

    A file is written again if its conversion has changed, unless it is `edited`."""
    file = tree.git_dir / "info/attributes"
    lines = []
    with suppress(FileNotFoundError):
        lines = file.read_bytes().splitlines()
    others = [line for line in lines if not line.endswith(_UNCONVERTED)]
    if others != lines:  # they would hide the attributes from the search
        file.write_bytes(b"".join(line + b"\n" for line in others))
    names = await _contradicting(tree)
    own = [*map(_line_for, names)]
    if own:
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(b"".join(line + b"\n" for line in (*others, *own)))
    if changed := set(lines) ^ {*others, *own}:
        tracked = await _names(tree, "ls-files", "-z")
        await _write_again(
            tree, [n for n in tracked if n not in edited and _line_for(n) in changed]
        )
    return names


def note_on(names: list[str]) -> str:
    return (
        f"These files were committed against .gitattributes: {listed([*map(shown, names)])}. "
        "So .git/info/attributes turns git's conversions off for them."
    )


async def _contradicting(tree: Tree) -> list[str]:
    """The search reads the committed bytes, so it finds no edit and needs no time of a file."""
    rules = await _grep(tree, "-h", "-o", "-E", "text|eol|crlf|ident|lfs", "--", "*.gitattributes")
    used = "".join(rules)
    found: set[str] = set()
    if re.search("text|eol|crlf", used):
        found.update(await _grep(tree, "-l", "\r$", "--", *(f":(attr:{a})" for a in _LINE_ENDS)))
    if "ident" in used:
        found.update(await _grep(tree, "-l", r"\$Id:[^$]*\$", "--", ":(attr:ident)"))
    if "lfs" in used:
        in_lfs = ("--", ":(attr:filter=lfs)")
        filled = set(await _grep(tree, "-l", "-e", "", *in_lfs))  # an empty file is a pointer
        found |= filled - set(await _grep(tree, "-l", "^oid sha256:", *in_lfs))
    return sorted(found)


async def _grep(tree: Tree, *args: str) -> list[str]:
    try:
        return await _names(tree, "grep", "--cached", "-z", "--text", *args)
    except GitFailed as error:
        if error.code != 1:  # which means that nothing matches
            raise
        return []


async def _names(tree: Tree, *args: str) -> list[str]:
    """`Tree.git` would strip a space from the start of the first name."""
    ended = await run_git(tree.git_dir, *args, tree=tree.path)
    return [name for name in os.fsdecode(ended.stdout).split("\0") if name]


async def _write_again(tree: Tree, names: list[str]) -> None:
    for name in names:
        (tree.path / name).unlink(missing_ok=True)  # git skips a file that looks unchanged
    stdin = os.fsencode("\0".join(names))
    await tree.git("checkout-index", "--index", "-z", "--stdin", stdin=stdin)


def _line_for(name: str) -> bytes:
    return os.fsencode(quoted(pattern_of(name))) + _UNCONVERTED
