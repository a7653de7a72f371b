"""Finds files that a branch's commits have and its diff lacks.

An agent commits `customers.csv`, and deletes it in its next commit. No diff shows the file, but the
merge would put it into the base's history for good.
"""

import re
from collections.abc import Collection
from typing import Final

from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.listing import listing_of

_WRITTEN: Final = re.compile(r":[^\0]* (?!0+ )([0-9a-f]+) [A-Z]+\0([^\0]+)\0")
"""The new object and the path in a line of `git log --raw -z`. A deletion has no new object."""


async def unseen_files(
    repository: Repository, base: str, head: str, merged: str, changed: Collection[str]
) -> list[str]:
    """Return the paths that the branch's commits write, except those in `changed`.

    A path is left out if the commit `merged` has each of its contents, as after a renaming. Raises
    GitFailed.
    """
    # With -c, a merge lists the files that differ from all its parents.
    options = ("--format=", "--raw", "-z", "-c", "--root", "--no-renames", "--no-abbrev")
    since = [f"^{base}"] if base else []
    log = await repository.git("log", *options, head, *since, "--")
    written = [(id, path) for id, path in _WRITTEN.findall(log) if path not in changed]
    kept = {one.id for one in (await listing_of(repository, merged)).values()} if written else ()
    return sorted({path for id, path in written if id not in kept})
