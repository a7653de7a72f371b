"""Answers questions about a repository from its bare clone, which no turn can write."""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.bases import keep_base
from crewlet.agents.workspaces.clone import HEADS, BareClone
from crewlet.agents.workspaces.durable import common_dir, flush_repository, push_options
from crewlet.agents.workspaces.git import (
    GitFailed,
    fetch_failed,
    folder_of,
    git,
    is_damage,
    is_refusal,
    message_of,
    run_git,
)
from crewlet.agents.workspaces.lost import NODE_EMAIL
from crewlet.agents.workspaces.tree import quoted
from crewlet.errors import SeatBlocked

MAX_COMMITS: Final = 100
SUBJECT_CHARS: Final = 200

_NO_OP_REFSPEC: Final = ":refs/heads/crewlet/no-such-branch"
"""A refspec that deletes a branch that does not exist: the trial push of `try_push`."""
_ERROR_AFTER_LOGIN: Final = re.compile(r"hash algorithm|does not support deleting")
"""These errors of a trial push come after the server has accepted the credentials."""


class Commit(Struct, frozen=True):
    id: str
    subject: str


class Repository(Struct, frozen=True):
    """`env` has the credentials for `url`. Methods raise GitFailed, SeatBlocked and OSError."""

    url: str
    clone: BareClone
    env: Mapping[str, str]

    def with_objects_of(self, checkout: Path) -> Repository:
        """Return a view that can also read the checkout's unpushed objects.

        It uses none of the checkout's refs or settings.
        """
        objects = quoted(str(checkout / ".git/objects"))
        return Repository(self.url, self.clone, {"GIT_ALTERNATE_OBJECT_DIRECTORIES": objects})

    async def git(self, *args: str) -> str:
        return await git(self.clone.path, *args, env=self.env)

    async def fetch(self, *only: str, also: str = "") -> dict[str, str]:
        """Update these branches, or all, and the ref `also`. Return the commit of each ref."""
        async with self.clone.lock:
            self.clone.path.parent.parent.mkdir(mode=0o700, exist_ok=True)
            self.clone.path.parent.mkdir(exist_ok=True)
            return await self.clone.fetch(self.url, self.env, also, only)

    async def repair(self) -> bool:
        """See `BareClone.repair`."""
        async with self.clone.lock:
            return await self.clone.repair(self.url, self.env)

    async def push(self, branch: str, old: str, new: str) -> str:
        """Move a branch to `new` if it is still at `old`. An empty `new` deletes it.

        Return the server's own messages, the `remote:` lines.
        """
        ref = HEADS + branch
        only = (f"--force-with-lease={ref}:{old}", "--", self.url, f"{new}:{ref}")
        options = ("--quiet", *push_options(self.url))
        ended = await run_git(self.clone.path, "push", *options, *only, env=self.env)
        await flush_repository(self.url)
        return message_of(line for line in ended.messages if line.startswith("remote:"))

    async def existing(self, branches: Sequence[str]) -> list[str]:
        """Ask the repository which of these it has."""
        try:
            listing = await git(None, "ls-remote", "--heads", "--", self.url, env=self.env)
        except GitFailed as error:
            raise fetch_failed(self.url, error) from None
        listed = set(listing.split())
        return [name for name in branches if HEADS + name in listed]

    async def default_branch(self, *, ask: bool = False, keep: bool = True) -> str:
        """Return the base branch for a `workspace` that names none, or ''.

        For a server that is its default branch, which is asked for again with `ask`. For a person's
        checkout it is the branch that the node first found there; without `keep`, that is treated
        like a server.
        """
        if keep and is_checkout(self.url):
            return await keep_base(self.url, self.clone)
        return await self.clone.default_branch(self.url, self.env, ask=ask)

    async def has(self, commit: str) -> bool:
        try:
            await self.git("cat-file", "-e", commit)
        except GitFailed:
            return False
        return True

    async def contains(self, later: str, commit: str) -> bool:
        """Whether `commit` is `later` or one of its ancestors."""
        return bool(later) and not await self.git("rev-list", "-1", commit, f"^{later}")

    async def fork_point(self, base: str, head: str) -> str:
        """Return the commit at which `head` left `base`, or else the empty tree."""
        try:
            return await self.git("merge-base", base, head)
        except GitFailed:
            return await self.git("hash-object", "-t", "tree", "--stdin")

    async def commits(self, base: str, head: str) -> tuple[tuple[Commit, ...], int]:
        """Return the latest commits that `base` lacks, oldest first, and the number of all."""
        entries = await self._log(base, head)
        latest = reversed(entries[:MAX_COMMITS])
        return tuple(Commit(ids[0], subject.strip()) for ids, subject in latest), len(entries)

    async def is_straight_ahead(self, base: str, head: str) -> bool:
        """Whether `head` is `base` with further commits, of which none is a merge."""
        commit_and_parents = [ids for ids, _ in await self._log(base, head)]
        return all(len(ids) == 2 for ids in commit_and_parents) and any(
            ids[1] == base for ids in commit_and_parents
        )

    async def _log(self, base: str, head: str) -> list[tuple[list[str], str]]:
        """Return the id and the parents of each commit that `base` lacks, and its subject."""
        span = f"{base}..{head}" if base else head
        form = f"--format=%H %P%x09%<({SUBJECT_CHARS},trunc)%s"
        listing = await self.clone.remembered("log", "-z", "--no-show-signature", form, span, "--")
        entries = (entry.partition("\t") for entry in listing.split("\0") if entry)
        return [(ids.split(), subject) for ids, _, subject in entries]

    async def merge_of(self, base: str, head: str) -> str:
        """Return the commit that merged `head` into `base`, or else `head` itself."""
        listing = await self.git("rev-list", "--first-parent", "--parents", base, f"^{head}")
        commit_and_parents = (line.split() for line in listing.splitlines())
        return next((ids[0] for ids in commit_and_parents if head in ids[2:]), head)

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
        facts = {"NAME": "crewlet", "EMAIL": NODE_EMAIL, "DATE": date}
        env = {f"GIT_{who}_{key}": facts[key] for who in ("AUTHOR", "COMMITTER") for key in facts}
        options = ("-p", start, "-p", head, "-m", f"Merge {head[:12]} into {start[:12]}")
        return await git(self.clone.path, "commit-tree", *options, tree, env=env)


def is_checkout(url: str) -> bool:
    """Whether `url` is a repository on this machine with a work tree, rather than a bare one."""
    folder = folder_of(url)
    return folder is not None and (folder.name == ".git" or (folder / ".git").exists())


async def require_whole(url: str) -> None:
    """Raise SeatBlocked if git cannot read the branches of a repository on this machine.

    A fetch may still work then, because the clone has the objects. A push does not."""
    if (folder := folder_of(url)) is None:
        return
    try:
        await git(common_dir(folder), "rev-list", "--quiet", "--no-walk", "--branches")
    except GitFailed as error:
        if is_damage(error):
            raise fetch_failed(url, error) from None


async def try_push(url: str, env: Mapping[str, str]) -> None:
    """Raise SeatBlocked if the repository takes no push with these credentials. No hook runs."""
    if (folder := folder_of(url)) is not None:
        for objects in (folder / "objects", folder / ".git/objects"):
            if objects.with_name("HEAD").exists() and not os.access(objects, os.W_OK):
                raise SeatBlocked(f"cannot push to {url}", fix="let the node's user write there")
        await require_whole(url)
        return
    with TemporaryDirectory(prefix="crewlet-push-") as empty:
        await git(Path(empty), "init", "--quiet", "--bare", "--template=")
        try:
            await git(Path(empty), "push", "--dry-run", "--", url, _NO_OP_REFSPEC, env=env)
        except GitFailed as error:
            if _ERROR_AFTER_LOGIN.search(error.said):
                return
            fix = "give `workspace.token`, or the node's SSH key, the right to write there"
            reason = f"cannot push to {url} ({' '.join(error.said.split())})"
            raise SeatBlocked(reason, fix=fix if is_refusal(error) else "") from None
