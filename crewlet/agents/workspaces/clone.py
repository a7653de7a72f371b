"""The bare clone of a repository. Only the node writes it; checkouts borrow its objects."""

import asyncio
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog

from crewlet.agents.workspaces.branch import changes_between
from crewlet.agents.workspaces.durable import flush_repository, remove_ref_locks
from crewlet.agents.workspaces.git import GitFailed, fetch_failed, git, run_git
from crewlet.agents.workspaces.locks import remove_stale_locks
from crewlet.agents.workspaces.salvage import has_empty_object, salvage
from crewlet.agents.workspaces.tree import quoted, remove_tree
from crewlet.turns.contract.branch import FileChange

HEADS: Final = "refs/heads/"
TAGS: Final = "refs/tags/"

MAX_LOOSE: Final = 16
"""With more packs or loose refs, the clone is packed. Most git commands would open each of them."""

MAX_ANSWERS: Final = 16
MAX_ANSWER_CHARS: Final = 16_000_000
"""Limits of what `remembered` keeps, for all answers together."""

DISTRUSTED: Final = "distrusted"
"""A marker file that makes the next fetch build the clone anew. It is written after a power cut."""

log = structlog.get_logger(__name__)


class BareClone:
    """Hold `lock` to change or delete it. Methods raise SeatBlocked, GitFailed and OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.lock = asyncio.Lock()
        self._was_used = False  # whether `fetch` has checked the clone since the node started
        self._fetched: Mapping[str, str] = {}  # the last fetch's commits by ref; empty if unknown
        self._answers: dict[tuple[str, ...], str] = {}  # the cache of `remembered`
        self._compared: dict[tuple[str, str], tuple[FileChange, ...]] = {}

    @property
    def hash(self) -> str:
        """The repository's object format: `sha1` or `sha256`."""
        with suppress(FileNotFoundError):
            if re.search(rb"(?i)objectformat = sha256", (self.path / "config").read_bytes()):
                return "sha256"
        return "sha1"

    async def fetch(
        self, url: str, env: Mapping[str, str], also: str = "", only: Sequence[str] = ()
    ) -> dict[str, str]:
        """Update the branches, the tags and the ref `also`, and return the commit of each by ref.

        A missing or damaged clone is made anew. With `only`, just those branches are fetched, and
        the others keep their commits from an earlier fetch.
        """
        known = self._fetched
        self._fetched = {}
        if (marker := self.path / DISTRUSTED).exists():
            await asyncio.to_thread(remove_ref_locks, url, marker.stat().st_mtime)
            await self._rebuild(url, env, "the machine went down")
        elif not (self.path / "HEAD").exists():
            known = {}
            await self._create(url, env)
        elif not self._was_used and await asyncio.to_thread(has_empty_object, self.path):
            await self._rebuild(url, env, "a file of objects is empty")
        self._was_used = True
        await remove_stale_locks(self.path, self.path)
        try:
            return await self._fetch(url, env, also, only, known)
        except GitFailed as error:
            # An empty repository does not show its hash format to every version of git.
            if "mismatched algorithms" in error.said and not await self.heads():
                await self._create(url, env)
            elif not await self.repair(url, env):
                raise fetch_failed(url, error) from None
        return await self._fetch(url, env, also, only, {})

    async def _fetch(
        self,
        url: str,
        env: Mapping[str, str],
        also: str,
        only: Sequence[str],
        known: Mapping[str, str],
    ) -> dict[str, str]:
        """Run `git fetch` once, and return the refs.

        `known` is the result of the last fetch, or empty. It spares listing the refs that are
        unchanged.
        """
        branches = [HEADS + name for name in only] or [HEADS]
        others = [TAGS, *([also] if also else [])]
        # As a pattern, a ref that does not exist is no error.
        refspecs = [f"+{prefix}*:{prefix}*" for prefix in (*branches, *others)]
        fetch = ("fetch", "--prune", "--update-shallow", "--no-write-fetch-head")
        tidying = "--no-auto-gc" if only else "--auto-gc"  # each turn starts with a whole fetch
        ended = await run_git(self.path, *fetch, tidying, "--", url, *refspecs, env=env)
        await flush_repository(url)  # the node is about to record what it has found there
        if not only:
            await self._pack()
        if known and not also and not ended.messages:  # git names each ref that it has changed
            self._fetched = {ref: known[ref] for ref in known if ref.startswith((HEADS, TAGS))}
            return dict(self._fetched)
        listed = tuple(branches) if known else (HEADS,)
        kept = {
            ref: commit
            for ref, commit in known.items()
            if ref.startswith(HEADS) and not ref.startswith(listed)
        }
        patterns = [f"{prefix}{rest}" for prefix in listed for rest in ("*", "*/**")]
        self._fetched = kept | await self._refs([*patterns, *others])
        return dict(self._fetched)

    async def _pack(self) -> None:
        """Pack loose refs and small packs, if there are many. Unlike `git gc`, drop no object."""
        if await asyncio.to_thread(self._count_loose) <= MAX_LOOSE:
            return
        try:
            await git(self.path, "pack-refs", "--all")
            await git(self.path, "repack", "-dnq", "--geometric=2", "--no-write-bitmap-index")
        except GitFailed as error:  # as with git 2.31, where only `git gc` packs objects
            log.debug("workspace_clone_not_packed", path=str(self.path), error=str(error))

    def _count_loose(self) -> int:
        refs = sum(len(files) for _, _, files in os.walk(self.path / "refs"))
        return max(refs, len(list(self.path.glob("objects/pack/*.pack"))))

    async def copy_from(self, git_dir: Path, commit: str, known: Iterable[str]) -> None:
        """Copy the objects that a checkout's commit adds to the `known` commits.

        A fetch is not used, because it would read each ref.
        """
        env = {"GIT_ALTERNATE_OBJECT_DIRECTORIES": quoted(str(git_dir / "objects"))}
        wanted = "\n".join([commit, "--not", *known, ""]).encode()
        packing = ("pack-objects", "--quiet", "--revs", "--non-empty")
        await git(self.path, *packing, str(self.path / "objects/pack/pack"), env=env, stdin=wanted)

    async def repair(self, url: str, env: Mapping[str, str]) -> bool:
        """After a failure of git, make the clone anew if it is damaged. Return whether it was."""
        # Raise first if the server is down: `fsck` is too slow to run at each try in an outage.
        await self._ask(url, env, "ls-remote", "--", url, "HEAD")
        try:
            await git(self.path, "fsck", "--no-dangling")
        except GitFailed as error:
            await self._rebuild(url, env, str(error))
            return True
        return False

    async def _rebuild(self, url: str, env: Mapping[str, str], damage: str) -> None:
        await self._create(url, env)
        log.warning("workspace_clone_rebuilt", path=str(self.path), damage=damage)

    async def heads(self, *names: str) -> dict[str, str]:
        """Return the commit of these branches, or of all, as of the last fetch."""
        refs = [HEADS + name for name in names]
        if refs and self._fetched:
            return {ref: self._fetched[ref] for ref in refs if ref in self._fetched}
        return await self._refs(refs or [HEADS])

    async def remembered(self, *args: str) -> str:
        """Run git, or return the cached output of the same command.

        So the arguments must name objects by their ids, and not by refs, which move.
        """
        output = self._answers.pop(args, None)
        if output is None:
            output = await git(self.path, *args)
        self._answers[args] = output
        while (
            len(self._answers) > MAX_ANSWERS
            or sum(map(len, self._answers.values())) > MAX_ANSWER_CHARS
        ):
            del self._answers[next(iter(self._answers))]
        return output

    async def files(self, commit: str) -> list[str]:
        """Return a line for each file: its mode, kind and object, and after a tab its name."""
        listing = await self.remembered("ls-tree", "-r", "-z", commit) if commit else ""
        return listing.split("\0")[:-1]

    async def attributes(self, commit: str) -> str:
        """Return the text of all of a commit's files `.gitattributes`."""
        rows = (row.split() for row in await self.files(commit) if row.endswith(".gitattributes"))
        blobs = [row[2] for row in rows if row[1] == "blob"]
        return await self.remembered("show", *dict.fromkeys(blobs)) if blobs else ""

    async def changes(self, base: str, head: str) -> tuple[FileChange, ...]:
        """See `changes_between`."""
        if (base, head) not in self._compared:
            self._compared = {(base, head): await changes_between(self.path, base, head)}
        return self._compared[base, head]

    async def default_branch(self, url: str, env: Mapping[str, str], *, ask: bool) -> str:
        """Return the repository's default branch, or '' if it has none.

        The server's last answer is stored, and is used again unless `ask` is set.
        """
        file = self.path / "default-branch"
        if not ask and file.exists():
            return os.fsdecode(file.read_bytes())
        listing = await self._ask(url, env, "ls-remote", "--symref", "--", url, "HEAD")
        matched = re.match(r"ref: refs/heads/(\S+)", listing)
        name = matched[1] if matched else ""
        with suppress(FileNotFoundError):  # only the first fetch makes the clone
            file.write_bytes(os.fsencode(name))
        return name

    async def branch_at(self, ref: str, prefix: str, url: str, env: Mapping[str, str]) -> str:
        """Return the only remote branch below `prefix` that has the commit of `ref`, or ''."""
        listing = await self._ask(url, env, "ls-remote", "--", url, ref, f"{HEADS}{prefix}*")
        commits = {name: commit for commit, name in map(str.split, listing.splitlines())}
        wanted = commits.pop(ref, None)
        found = [name for name, commit in commits.items() if commit == wanted]
        return found[0].removeprefix(HEADS) if len(found) == 1 else ""

    async def text(self, branch: str, name: str) -> str:
        """Return a file of a branch, or ''. Links within the repository are followed."""
        wanted = os.fsencode(f"{HEADS}{branch}:{name}\n")
        show = ("cat-file", "--batch=%(objecttype)", "--follow-symlinks")
        kind, _, data = (await run_git(self.path, *show, stdin=wanted)).stdout.partition(b"\n")
        if kind != b"blob":
            return ""
        if b"\0" in data:
            return f"[{name} is not shown: it is binary or UTF-16, and must be saved as UTF-8]"
        try:
            return data.decode("utf-8-sig").rstrip()
        except UnicodeDecodeError:  # a few lost characters do less harm than no rules at all
            notice = f"[{name} has characters that cannot be shown, and must be saved as UTF-8]"
            return f"{notice}\n{data.decode('utf-8-sig', 'replace').rstrip()}"

    async def _create(self, url: str, env: Mapping[str, str]) -> None:
        """Clone the repository anew. HEAD appears last, so a clone that has it is complete."""
        new = self.path.with_suffix(".new")
        await asyncio.to_thread(remove_tree, new)
        options = ("--quiet", "--bare", "--no-local", "--template=")
        await self._ask(url, env, "clone", *options, "--", url, str(new))
        await salvage(self.path, new)
        self._fetched = {}
        self._answers = {}
        await asyncio.to_thread(self._replace_by, new)

    def _replace_by(self, new: Path) -> None:
        """Replace the clone's content by that of `new`.

        The folder itself stays, because the sandboxes that still run have mounted it.
        """
        old = new.with_suffix(".old")
        remove_tree(old)
        old.mkdir()
        self.path.mkdir(exist_ok=True)
        (self.path / "HEAD").unlink(missing_ok=True)
        for entry in list(self.path.iterdir()):
            entry.rename(old / entry.name)
        for entry in sorted(new.iterdir(), key=lambda one: one.name == "HEAD"):
            entry.rename(self.path / entry.name)
        new.rmdir()
        remove_tree(old)

    async def _refs(self, prefixes: list[str]) -> dict[str, str]:
        listed = await git(
            self.path, "for-each-ref", "--format=%(refname) %(objectname)", *prefixes
        )
        return dict(line.split(" ") for line in listed.split("\n") if line)

    async def _ask(self, url: str, env: Mapping[str, str], *args: str) -> str:
        """Run a git command that reaches the server. Raises SeatBlocked if it fails."""
        try:
            return await git(None, *args, env=env)
        except GitFailed as error:
            raise fetch_failed(url, error) from None
