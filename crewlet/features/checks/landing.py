"""Moves a base branch to the commit that has passed, if it is still where that check found it."""

from __future__ import annotations

from pathlib import Path

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed, git
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.checks.trial import Tips


async def land(repository: Repository, tips: Tips, commit: str) -> None:
    """The commit comes from the bare clone, which the check could not write.

    Raises GitFailed. Only a fetch then tells whether the base has the commit."""
    if not tips.base:
        raise GitFailed("it has no base branch yet")
    ref = HEADS + tips.base_name
    if (folder := await _checkout_of(repository.url, ref)) is None:
        lease = f"--force-with-lease={ref}:{tips.base}"
        only = ("--no-follow-tags", "--", repository.url, f"{commit}:{ref}")
        await repository.git("push", "--quiet", lease, *only)
        return

    async def in_folder(*args: str) -> str:
        return await git(folder / ".git", *args, tree=folder, settings=["protocol.version=2"])

    quietly = ("--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-gc")
    await in_folder("fetch", *quietly, "--", str(repository.clone.path), commit)
    # A fast-forward alone would also bring back commits that the person has just taken off.
    place = await in_folder("rev-parse", "HEAD", "--symbolic-full-name", "HEAD")
    if place.split() != [tips.base, ref]:
        raise GitFailed(f"{tips.base_name} has moved")
    keeping_edits = ("--ff-only", "--no-squash", "--no-autostash", "--no-overwrite-ignore")
    await in_folder("merge", "--quiet", *keeping_edits, commit)


async def _checkout_of(url: str, ref: str) -> Path | None:
    """Return the folder in which a person has the branch checked out. A push cannot move that."""
    path = url.removeprefix("file://")
    if not path.startswith("/"):
        return None
    for entry in (await git(None, "-C", path, "worktree", "list", "--porcelain")).split("\n\n"):
        first, *facts = entry.split("\n")
        if f"branch {ref}" in facts:
            return Path(first.removeprefix("worktree "))
    return None
