"""Turns git's conversions off for files whose committed content contradicts `.gitattributes`.

An example is a file that was committed with CRLF although it has the attribute `text`. Git shows
such a file as changed in a new checkout. The change would pass for an agent's work, and would stop
each merge. So the file gets a line in `.git/info/attributes`, which overrides its attributes.

All four conversions are checked: line ends, `ident`, Git LFS and `working-tree-encoding`.
"""

import os
import re
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from msgspec import structs

from crewlet.agents.workspaces.git import GitFailed, run_git
from crewlet.agents.workspaces.tree import Tree, pattern_of, quoted
from crewlet.turns.contract.branch import listed, shown

_UNCONVERTED: Final = b" -text -crlf -filter -ident"
"""The end of each line that the node writes into `.git/info/attributes`."""
_UNENCODED: Final = b" !working-tree-encoding"

_KEEP_CRLF: Final = ("text=auto", "-text", "!text crlf=auto", "!text -crlf", "!text !crlf !eol")
"""With these attributes, git itself leaves a committed CRLF alone."""


async def exempt_files(
    tree: Tree, edited: Collection[str] = (), rules: str | None = None
) -> list[str]:
    """Turn git's conversions off for the files that contradict them, and return their names.

    Call it after git has checked out a commit. A file that gains or loses its exemption is checked
    out again, unless it is in `edited`. `rules` is the text of all `.gitattributes` files of the
    commit, if the caller has it.
    """
    file = tree.git_dir / "info/attributes"
    lines = []
    with suppress(FileNotFoundError):
        lines = file.read_bytes().splitlines()
    others = [line for line in lines if not line.endswith(_UNCONVERTED)]
    if others != lines:  # remove the earlier exemptions, or the search would not see the files
        file.write_bytes(b"".join(line + b"\n" for line in others))
    if rules is None:
        rules = "".join(await _grep(tree, "-h", "-e", "", "--", "*.gitattributes"))
    names = await _contradicting_files(tree, rules)
    own = [*map(_line_for, names)]
    if own:
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(b"".join(line + b"\n" for line in (*others, *own)))
    # The patterns of the files that have gained or lost their exemption.
    if changed := {line.rpartition(b'"')[0] for line in set(lines) ^ {*others, *own}}:
        tracked = await _names(tree, "ls-files", "-z")
        again = (name for name in tracked if _line_for(name).rpartition(b'"')[0] in changed)
        await _write_again(tree, [name for name in again if name not in edited])
    return names


def note_on(names: list[str]) -> str:
    return (
        f"These files were committed against .gitattributes: {listed([*map(shown, names)])}. "
        "So .git/info/attributes turns git's conversions off for them."
    )


async def _contradicting_files(tree: Tree, rules: str) -> list[str]:
    """Return the files whose committed content contradicts their attributes.

    The search reads the committed bytes, so neither an edit nor a file's time affects it.
    """
    found: set[str] = set()
    if re.search("text|eol|crlf", rules):
        converted = (f":(exclude,attr:{attributes})" for attributes in _KEEP_CRLF)
        found.update(await _grep(tree, "-l", "\r$", "--", *converted))
    if "ident" in rules:
        found.update(await _grep(tree, "-l", r"\$Id:[^$]*\$", "--", ":(attr:ident)"))
    if "lfs" in rules:
        in_lfs = ("--", ":(attr:filter=lfs)")
        filled = set(await _grep(tree, "-l", "-e", "", *in_lfs))  # an empty file is always valid
        found |= filled - set(await _grep(tree, "-l", "^oid sha256:", *in_lfs))
    if "encoding" in rules:
        found.update(await _misencoded_files(tree))
    return sorted(found)


async def _misencoded_files(tree: Tree) -> list[str]:
    """Return the files with a `working-tree-encoding` that a checkout would show as changed.

    They are checked out into an empty folder, hashed again, and compared with the index.
    """
    others = (":(exclude,attr:!working-tree-encoding)", ":(exclude,attr:filter=lfs)")
    rows = (row.partition("\t") for row in await _names(tree, "ls-files", "-sz", "--", *others))
    ids = {name: facts.split()[1] for facts, _, name in rows if re.match(r"100.* 0$", facts)}
    rules = await _names(tree, "ls-files", "-z", "--", "*.gitattributes")
    with TemporaryDirectory(prefix="crewlet-encodings-") as folder:
        fresh = structs.replace(tree, path=Path(folder))
        names = os.fsencode("\0".join({*ids, *rules}))
        await fresh.git("checkout-index", "-z", "--stdin", stdin=names)
        hashes = await _hashes(fresh, list(ids))
    return [name for name, found in zip(ids, hashes, strict=True) if found != ids[name]]


async def _hashes(tree: Tree, names: list[str]) -> list[str]:
    """Return the id that `git add` would store for each file, or '' if it would refuse it.

    Git fails for the whole list if it refuses one file, so a failed list is split in halves.
    """
    stdin = os.fsencode("".join(f"{quoted(name)}\n" for name in names))
    try:
        return (await tree.git("hash-object", "-w", "--stdin-paths", stdin=stdin)).split()
    except GitFailed:
        if len(names) < 2:
            return [""] * len(names)
    half = len(names) // 2
    return await _hashes(tree, names[:half]) + await _hashes(tree, names[half:])


async def _grep(tree: Tree, *args: str) -> list[str]:
    try:
        return await _names(tree, "grep", "--cached", "-z", "--text", *args)
    except GitFailed as error:
        if error.code != 1:  # which means that nothing matches
            raise
        return []


async def _names(tree: Tree, *args: str) -> list[str]:
    """Run git and split its output at NULs. `Tree.git` would strip spaces from the first name."""
    ended = await run_git(tree.git_dir, *args, tree=tree.path)
    return [name for name in os.fsdecode(ended.stdout).split("\0") if name]


async def _write_again(tree: Tree, names: list[str]) -> None:
    for name in names:
        (tree.path / name).unlink(missing_ok=True)  # git skips a file that looks unchanged
    stdin = os.fsencode("\0".join(names))
    await tree.git("checkout-index", "--index", "-z", "--stdin", stdin=stdin)


def _line_for(name: str) -> bytes:
    return os.fsencode(quoted(pattern_of(name))) + _UNENCODED + _UNCONVERTED
