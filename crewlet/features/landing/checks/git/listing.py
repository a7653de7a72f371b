"""The files of one commit, read from the bare clone. Functions raise GitFailed and OSError."""

import io
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.git import git
from crewlet.agents.workspaces.repository import Repository

MAX_TEXT_BYTES: Final = 1024 * 1024


class Entry(Struct, frozen=True):
    """One file of a git tree, as `git ls-tree` lists it. `id` names its object."""

    mode: str
    kind: str
    id: str


type Listing = Mapping[str, Entry]


async def listing_of(repository: Repository, commit: str) -> Listing:
    rows = (row.partition("\t") for row in await repository.clone.files(commit))
    return {path: Entry(*facts.split()) for facts, _, path in rows}


async def texts_of(repository: Repository, files: Listing) -> dict[str, str]:
    """Return the first MAX_TEXT_BYTES of each file."""
    ids = {path: entry.id for path, entry in files.items() if entry.kind == "blob"}
    if not ids:
        return {}
    object_ids = "\n".join(ids.values()).encode()
    output = await git(repository.clone.path, "cat-file", "--batch=%(objectsize)", stdin=object_ids)
    stream = io.BytesIO(os.fsencode(output))
    # For each file, git prints a line with its size, then its bytes, and then a line feed.
    contents = {path: stream.read(int(stream.readline()) + 1) for path in ids}
    return {
        path: one[:MAX_TEXT_BYTES].decode("utf-8-sig", "replace") for path, one in contents.items()
    }


async def commit_restoring(
    repository: Repository, commit: str, old: Listing, paths: Iterable[str]
) -> str:
    """Make a child of `commit` in which these paths are as in `old`, and return its id.

    A path that `old` lacks is deleted.
    """
    absent = Entry("0", "blob", "0" * len(commit))
    entries = ((path, old.get(path, absent)) for path in paths)
    tree = await tree_with(repository, entries, commit)
    node = ("user.name=crewlet", "user.email=node@crewlet.invalid")
    clone = repository.clone.path
    return await git(clone, "commit-tree", "-p", commit, "-m", "Restore", tree, settings=node)


async def tree_with(
    repository: Repository, entries: Iterable[tuple[str, Entry]], start: str = "--empty"
) -> str:
    """Return the tree of `start` with these entries. The mode 0 removes a path."""
    rows = os.fsencode("".join(f"{one.mode} {one.id}\t{path}\0" for path, one in entries))
    clone = repository.clone.path
    with TemporaryDirectory(prefix="crewlet-index-") as folder:
        env = {"GIT_INDEX_FILE": str(Path(folder, "index"))}
        await git(clone, "read-tree", start, env=env)
        await git(clone, "update-index", "-z", "--index-info", env=env, stdin=rows)
        return await git(clone, "write-tree", env=env)
