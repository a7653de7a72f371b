"""Answers questions about a repository from its bare clone, which no turn can write."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.clone import HEADS, BareClone
from crewlet.agents.workspaces.git import GitFailed, fetch_failed, git
from crewlet.agents.workspaces.tree import quoted

MAX_COMMITS: Final = 100
SUBJECT_CHARS: Final = 200


class Commit(Struct, frozen=True):
    id: str
    subject: str


class Repository(Struct, frozen=True):
    """`env` has the credentials for `url`. Methods raise GitFailed, SeatBlocked and OSError."""

    url: str
    clone: BareClone
    env: Mapping[str, str]

    def with_objects_of(self, checkout: Path) -> Repository:
        """Also read what is not pushed yet, but none of that checkout's refs or settings."""
        objects = quoted(str(checkout / ".git/objects"))
        return Repository(self.url, self.clone, {"GIT_ALTERNATE_OBJECT_DIRECTORIES": objects})

    async def git(self, *args: str) -> str:
        return await git(self.clone.path, *args, env=self.env)

    async def fetch(self) -> dict[str, str]:
        """Return the commit of each ref."""
        async with self.clone.lock:
            self.clone.path.parent.parent.mkdir(mode=0o700, exist_ok=True)
            self.clone.path.parent.mkdir(exist_ok=True)
            return await self.clone.fetch(self.url, self.env)

    async def existing(self, branches: Sequence[str]) -> list[str]:
        """Ask the repository which of these it has."""
        refs = [HEADS + name for name in branches]
        try:
            said = await git(None, "ls-remote", "--heads", "--", self.url, *refs, env=self.env)
        except GitFailed as error:
            raise fetch_failed(self.url, error) from None
        return [name for name in branches if HEADS + name in said.split()]

    async def default_branch(self) -> str:
        return await self.clone.default_branch(self.url, self.env, ask=False)

    async def has(self, commit: str) -> bool:
        try:
            await self.git("cat-file", "-e", commit)
        except GitFailed:
            return False
        return True

    async def contains(self, later: str, commit: str) -> bool:
        return bool(later) and not await self.git("rev-list", "-1", commit, f"^{later}")

    async def fork_point(self, base: str, head: str) -> str:
        """Return the commit at which `head` left `base`, or else the empty tree."""
        try:
            return await self.git("merge-base", base, head)
        except GitFailed:
            return await self.git("hash-object", "-t", "tree", "--stdin")

    async def commits(self, base: str, head: str) -> tuple[tuple[Commit, ...], int]:
        """Return the latest commits that `base` lacks, oldest first, and the number of all."""
        span = f"{base}..{head}" if base else head
        form = f"--format=%H %<({SUBJECT_CHARS},trunc)%s"
        listing = await self.git("log", "-z", "--no-show-signature", form, span, "--")
        entries = [entry.partition(" ") for entry in listing.split("\0") if entry]
        latest = reversed(entries[:MAX_COMMITS])
        return tuple(Commit(id, subject.strip()) for id, _, subject in latest), len(entries)

    async def merge_of(self, base: str, head: str) -> str:
        """Return the commit that merged `head` into `base`, or else `head` itself."""
        listing = await self.git("rev-list", "--first-parent", "--parents", base, f"^{head}")
        family = (line.split() for line in listing.splitlines())
        return next((ids[0] for ids in family if head in ids[2:]), head)

    async def joined(self, start: str, head: str) -> str:
        """Return a commit with the changes of both, which is equal on all nodes.

        Raises GitFailed if they conflict, or if they need a merge and git is older than 2.38."""
        if await self.contains(start, head):
            return start
        if await self.contains(head, start):
            return head
        tree = await self.git("merge-tree", "--write-tree", start, head)
        if tree == await self.git("rev-parse", f"{start}^{{tree}}"):  # as after a squash merge
            return start
        date = await self.git("log", "-1", "--no-show-signature", "--format=%cI", head)
        facts = {"NAME": "crewlet", "EMAIL": "node@crewlet.invalid", "DATE": date}
        env = {f"GIT_{who}_{key}": facts[key] for who in ("AUTHOR", "COMMITTER") for key in facts}
        options = ("-p", start, "-p", head, "-m", f"Merge {head[:12]}")
        return await git(self.clone.path, "commit-tree", *options, tree, env=env)
