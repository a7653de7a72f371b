"""Reads from git which files a branch changes."""

from contextlib import suppress
from itertools import islice
from pathlib import Path

from crewlet.agents.workspaces.git import GitFailed, git
from crewlet.turns.contract.branch import FileChange


async def changes_between(git_dir: Path, base: str, head: str) -> tuple[FileChange, ...]:
    """Return what `head` has changed since it left `base`. Raises GitFailed."""
    if head in ("", base):
        return ()
    compare = ("diff-tree", "-r", "-z", "--numstat")
    with suppress(GitFailed):  # it fails unless they have exactly one merge base
        return changes_in(await git(git_dir, *compare, "--merge-base", base, head, "--"))
    try:
        start = await git(git_dir, "merge-base", base, head)
    except GitFailed:  # there is no base or no common commit: compare with the empty tree
        start = await git(git_dir, "hash-object", "-t", "tree", "--stdin")
    return changes_in(await git(git_dir, *compare, start, head))


def changes_in(listing: str) -> tuple[FileChange, ...]:
    """Read the output of `git diff-tree -z --numstat`."""
    return tuple(_change(entry) for entry in listing.split("\0") if entry)


def files_in(listing: str) -> list[tuple[str, ...]]:
    """Parse `git diff-tree -z --name-status` into `(name,)`, or `(old, new)` for a rename."""
    words = iter(listing.split("\0")[:-1])
    return [tuple(islice(words, 2 if status.startswith("R") else 1)) for status in words]


def _change(entry: str) -> FileChange:
    added, removed, path = entry.split("\t", 2)
    if added == "-":  # a binary file
        return FileChange(path, None, None)
    return FileChange(path, int(added), int(removed))
