"""Moves the branch that a person has checked out, so that their files end all old or all new.

This is needed when the node merges into a repository on its own machine, in which a person has the
base branch checked out.

Git runs in a session of its own, and finishes if the node dies. If git itself fails or is killed, a
journal in the git folder lets the node put back the files that git wrote, and no others. The
journal is flushed to the disk before git starts, and is deleted only after git's files are flushed.
"""

import asyncio
import fcntl
import os
import shutil
import signal
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import structlog

from actors import syscalls
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.durable import (
    common_dir,
    flush_repository,
    flush_settings,
    git_dir_of,
)
from crewlet.agents.workspaces.git import (
    TIMEOUT_S,
    GitFailed,
    bare_options,
    failure,
    folder_of,
    git,
    git_command,
    git_variables,
    run_git,
)
from crewlet.agents.workspaces.repository import is_checkout
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.common import disk

JOURNAL: Final = "crewlet-landing"
"""The journal's folder inside the git folder.

It has `plan` (the old commit, the new one and the branch), `boot` (the machine's boot id, to detect
a power cut), the new `index`, and a hard link to each old file, named by its position in `_paths`.
"""

POLL_S: Final = 0.2

# The script takes git's `index.lock` itself, and writes `_SIGNATURE` into it. So the person cannot
# commit or switch meanwhile, and the node can tell this lock from theirs. It then checks that HEAD
# is still `old`: otherwise the fast-forward would restore commits that the person has just removed.
_ADVANCE: Final = """
journal=$1 old=$2 ref=$3 lock=$GIT_DIR/index.lock
shift 3
advance() {
  [ "$(git rev-parse HEAD --symbolic-full-name HEAD)" = "$(printf '%s\\n' "$old" "$ref")" ] ||
    { echo "${ref#refs/heads/} has moved"; return 1; }
  [ ! -e "$GIT_DIR/index" ] || cp -p "$GIT_DIR/index" "$journal/index" || return
  GIT_INDEX_FILE=$journal/index "$@" && mv -f "$journal/index" "$GIT_DIR/index"
}
take() { (set -C; : > "$lock") 2>/dev/null; }
trap : TERM HUP INT
take || { sleep 1; take; } || { echo "cannot create $lock; another git may be running"; exit 1; }
said=$(exec 2>&1; echo crewlet > "$lock" && advance "$@")
code=$?
rm -f "$lock"
printf '%s\\n' "$said"
exit $code
"""
_SIGNATURE: Final = b"crewlet\n"
_MERGE: Final = (
    *("merge", "--quiet", "--ff-only", "--strategy=recursive", "--no-squash"),
    *("--no-autostash", "--no-overwrite-ignore", "--no-verify-signatures"),
)

log = structlog.get_logger(__name__)


class OwnCheckout:
    """A person's work tree, in which git runs with their settings.

    `branch` is the branch that is checked out, or '' for a detached HEAD.
    """

    def __init__(self, folder: Path, branch: str) -> None:
        self.branch = branch
        self._folder = folder
        self._git_dir = git_dir_of(folder)
        self._journal = self._git_dir / JOURNAL

    async def advance(self, source: Path, old: str, new: str) -> None:
        """Move from `old` to the commit `new` of `source`, keeping all edits. Raises GitFailed."""
        await self._copy_from(source, old, new)
        try:
            await asyncio.shield(self._advance(old, new))
        except OSError as error:
            raise GitFailed(f"cannot update {self._folder} ({error})") from None

    async def recover(self) -> None:
        """End a merge that was cut short, if there is one. Raises GitFailed and OSError."""
        if self._journal.exists():
            async with self._locked():
                await self._recover()

    async def _copy_from(self, source: Path, old: str, new: str) -> None:
        """Copy the objects of the commit `new` from the repository `source`.

        Only what its parents lack is sent. A fetch is the fallback, because it is slow: it reads
        each of the person's branches several times.
        """
        try:
            beyond_parents = f"{new}^!\n".encode()
            pack = await run_git(source, "pack-objects", "--revs", "--stdout", stdin=beyond_parents)
            await self._git("unpack-objects", "-q", stdin=pack.stdout)
            await self._git("rev-list", "--objects", "--quiet", new, f"^{old}", "--")
        except GitFailed:  # something is missing, as after the person has deleted the branch
            quietly = ("--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-gc")
            await self._git("fetch", *quietly, "--", str(source), new)

    async def _advance(self, old: str, new: str) -> None:
        async with self._locked() as lock:
            await self._recover()
            paths = await self._paths(old, new)
            try:
                await asyncio.to_thread(self._write_journal, old, new, paths)
                await asyncio.to_thread(self._merge, old, new, lock)
            except GitFailed, OSError:
                await self._recover()
                raise
            await self._flush(paths)
            await asyncio.to_thread(self._delete_journal)

    @asynccontextmanager
    async def _locked(self) -> AsyncIterator[int]:
        """Lock the git folder, and yield the lock's file descriptor.

        This waits for a merge that still runs, also for one that a dead node has started: the
        script inherits the lock.
        """
        lock = os.open(self._git_dir, os.O_RDONLY)
        try:
            for _ in range(int(TIMEOUT_S / POLL_S)):
                if _try_lock(lock):
                    break
                await asyncio.sleep(POLL_S)
            else:
                raise GitFailed(f"an earlier merge still runs in {self._folder}")
            yield lock
        finally:
            os.close(lock)

    def _write_journal(self, old: str, new: str, paths: list[str]) -> None:
        """Record the move, and keep each file in `paths` as a hard link.

        Git replaces a file and never writes into it. So a link keeps the old content, and needs no
        space on a full disk.
        """
        self._journal.mkdir()
        for number, name in enumerate(paths):
            if self._state_of(path := self._folder / name):
                _link(path, self._journal / str(number))
        (self._journal / "boot").write_text(syscalls.boot_id())
        (self._journal / "plan").write_bytes(os.fsencode(f"{old} {new} {self.branch}"))
        disk.flush_named(*sorted(self._journal.iterdir()), below=self._git_dir)

    async def _flush(self, paths: list[str]) -> None:
        files = [*(self._folder / name for name in paths), self._git_dir / "index", self._git_dir]
        await asyncio.to_thread(disk.flush_named, *files, below=self._folder)
        await flush_repository(str(self._folder))

    def _delete_journal(self) -> None:
        (self._journal / "plan").unlink(missing_ok=True)
        remove_tree(self._journal)

    def _merge(self, old: str, new: str, lock: int) -> None:
        """Run the fast-forward in the script `_ADVANCE`. It blocks. Raises GitFailed."""
        settings = (f"branch.{self.branch}.mergeOptions=", "maintenance.auto=false")
        command = git_command((*settings, *flush_settings()))
        words = (str(self._journal), old, HEADS + self.branch, *command, *_MERGE, new)
        with subprocess.Popen(
            ["/bin/sh", "-c", _ADVANCE, "sh", *words],
            cwd=self._folder,
            env=git_variables(self._git_dir, self._folder, personal=True),
            stdin=lock,  # unlike other descriptors, it reaches no daemon that a filter starts
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as process:
            try:
                output = process.communicate(timeout=TIMEOUT_S)[0].decode(errors="replace")
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                output = f"it did not end within {TIMEOUT_S:.0f} s"
        if process.returncode:
            raise failure("merge", output.strip().splitlines() or ["git was killed"])

    async def _recover(self) -> None:
        """Undo or complete the merge that the journal describes, and delete the journal.

        If HEAD has not reached the new commit, the old files are put back. If it has, the new index
        is installed. `was_cut` means that the machine has restarted since, as after a power cut.
        """
        if move := os.fsdecode(_content_of(self._journal / "plan")):
            old, new, branch = move.split(" ")
            head = await self._git("rev-parse", "HEAD")
            index = self._journal / "index"
            if index.exists() and head != new:  # without it, git has finished or never begun
                await self._put_back(old, new)
            elif index.exists() and _is_newer(index, self._git_dir / "index"):
                index.replace(self._git_dir / "index")
            was_cut = _content_of(self._journal / "boot").decode() not in ("", syscalls.boot_id())
            await self._unlock(old, new, branch, was_cut=was_cut)
            if was_cut:
                await self._write_again(old, new)
            await self._flush(await self._paths(old, new))
        await asyncio.to_thread(self._delete_journal)

    async def _unlock(self, old: str, new: str, branch: str, *, was_cut: bool) -> None:
        """Remove the lock files that this merge has left, and none of the person's.

        They are recognised by their content. After a power cut (`was_cut`) that content may be
        lost, so empty ones are removed too.
        """
        ref = self._folder / await self._git("rev-parse", "--git-path", f"{HEADS}{branch}.lock")
        if _content_of(ref).strip() == new.encode():
            (self._git_dir / "HEAD.lock").unlink(missing_ok=True)
            ref.unlink()
        for name, ours in (("ORIG_HEAD.lock", f"{old}\n".encode()), ("index.lock", _SIGNATURE)):
            if _content_of(self._git_dir / name) == ours:
                (self._git_dir / name).unlink()
        others = (self._git_dir / f"{name}.lock" for name in ("HEAD", "ORIG_HEAD", "index"))
        for lock in (ref, *others):
            if was_cut and not _content_of(lock):
                lock.unlink(missing_ok=True)

    async def _write_again(self, old: str, new: str) -> None:
        """After a power cut, check out again the files that are missing or only partly written.

        A file that the person has edited or staged stays as it is.
        """
        differing = await self._names("diff-files")
        staged = await self._names("diff-index", "--cached", new)
        for name in set(await self._paths(old, new)).intersection(differing).difference(staged):
            path = self._folder / name
            if self._state_of(path) and await self._is_start_of(new, name):
                path.unlink()
            if _is_free(path, self._folder):
                await self._git("checkout-index", "--index", "--", name)

    async def _put_back(self, old: str, new: str) -> None:
        """Restore the files that an unfinished merge has changed, from the journal.

        A file that the person has edited, staged or committed since stays as it is.
        """
        staged = set(await self._names("diff-index", "--cached", old))
        restored = {}
        for number, name in enumerate(await self._paths(old, new)):
            path = self._folder / name
            kept = self._journal / str(number)
            state = self._state_of(path)
            if name in staged or state == self._state_of(kept):
                continue
            if state and not await self._is_start_of(new, name):
                log.warning("landing_left_an_edit", path=str(path))
                continue
            if state:
                path.unlink()
                with suppress(OSError):
                    os.removedirs(path.parent)
            if self._state_of(kept):
                restored[kept] = path
        for kept, path in restored.items():  # only now, because a folder may have replaced a file
            await asyncio.to_thread(_restore, kept, path)

    async def _is_start_of(self, commit: str, name: str) -> bool:
        """Whether a file has what git writes for this commit, or the start of that."""
        found = await asyncio.to_thread(_content_of, self._folder / name)
        for form in ("blob", "--filters"):
            with suppress(GitFailed):
                show = ("cat-file", form, f"{commit}:{name}")
                ended = await run_git(self._git_dir, *show, tree=self._folder, personal=True)
                if ended.stdout.startswith(found):
                    return True
        return False

    def _state_of(self, path: Path) -> tuple[int, ...]:
        """Return the mode, size and modification time of a file or a symbolic link.

        Return () for anything else, and for a path that leads through a linked folder.
        """
        top = self._journal if path.parent == self._journal else self._folder
        if path.parent.resolve() != top.resolve() / path.parent.relative_to(top):
            return ()
        if not (path.is_symlink() or path.is_file()):
            return ()
        found = path.lstat()
        return found.st_mode, found.st_size, found.st_mtime_ns

    async def _paths(self, old: str, new: str) -> list[str]:
        return await self._names("diff-tree", "-r", old, new)

    async def _names(self, diff: str, *args: str) -> list[str]:
        """Run the git command `diff`, such as `diff-files`, and return the paths that it lists."""
        listing = await self._git(diff, "-z", "--name-status", *args)
        return listing.split("\0")[1::2]

    async def _git(self, *args: str, stdin: bytes = b"") -> str:
        settings = ["protocol.version=2", *flush_settings()]
        return await git(
            self._git_dir, *args, tree=self._folder, stdin=stdin, settings=settings, personal=True
        )


async def checkouts_of(url: str) -> list[OwnCheckout]:
    """Return the work trees of a repository on this machine. Raises GitFailed and OSError."""
    if (folder := folder_of(url)) is None:
        return []
    if not is_checkout(url) and not (folder / "worktrees").exists():
        return []
    options = ("-C", str(folder), *bare_options(folder))
    listing = await git(None, *options, "worktree", "list", "--porcelain")
    found: list[OwnCheckout] = []
    for entry in listing.split("\n\n"):
        facts = dict(line.partition(" ")[::2] for line in entry.split("\n"))
        branch = facts.get("branch", "").removeprefix(HEADS)
        listed = Path(facts["worktree"])
        found.append(OwnCheckout(listed if found else await _main_tree(folder, listed), branch))
    return found


async def _main_tree(repo: Path, listed: Path) -> Path:
    """Return the folder of the repository's main work tree.

    `listed` is the first entry of `git worktree list`. Git derives that from the git folder's path,
    which is wrong if the files are elsewhere.
    """
    git_dir = common_dir(repo)
    if git_dir_of(repo).resolve() == git_dir:
        return repo
    named = await git(git_dir, "config", "--local", "--default=", "core.worktree")
    return (git_dir / named).resolve() if named else listed


def _try_lock(lock: int) -> bool:
    """Try to take the lock. Return False only if another process holds it."""
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:  # NFS cannot lock a folder, and must do with the index's lock
        return not isinstance(error, BlockingIOError)
    return True


def _is_free(path: Path, top: Path) -> bool:
    """Whether a file can be written there without replacing anything."""
    folders = (top / name for name in path.relative_to(top).parents[:-1])
    is_blocked = any(one.is_symlink() or one.is_file() for one in folders)
    return not is_blocked and not os.path.lexists(path)


def _restore(kept: Path, path: Path) -> None:
    """Link the journal's file `kept` back to `path`, unless something else is there.

    The file also stays in the journal, so that a second recovery finds nothing to do.
    """
    with suppress(OSError):
        path.rmdir()
    with suppress(FileExistsError, NotADirectoryError):  # the person has put something there
        path.parent.mkdir(parents=True, exist_ok=True)
        _link(kept, path)


def _link(source: Path, to: Path) -> None:
    try:
        os.link(source, to, follow_symlinks=False)
    except FileExistsError:
        raise
    except OSError, NotImplementedError:  # another disk, or one without hard links
        shutil.copy2(source, to, follow_symlinks=False)


def _is_newer(path: Path, other: Path) -> bool:
    return not other.exists() or path.stat().st_mtime_ns > other.stat().st_mtime_ns


def _content_of(path: Path) -> bytes:
    """Return a file's bytes, a symbolic link's target, or nothing if the path does not exist."""
    with suppress(FileNotFoundError):
        return bytes(path.readlink()) if path.is_symlink() else path.read_bytes()
    return b""
