"""Keeps a git repository on this machine intact through a power cut.

By default git flushes neither loose objects nor refs. With `flush_settings` it flushes each file
before renaming it into place, so a cut leaves no half-written file. It never flushes the folders,
so the rename itself may be lost: `flush_repository` does that.
"""

import asyncio
import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.git import folder_of, git_variables
from crewlet.common import disk

WRITTEN_BACK_S: Final = 600.0
"""Files older than this need no flush: the kernel has written them. Linux does so after 30 s."""

_TICK_S: Final = 0.02
"""The times of files come from a clock that lags by up to 10 ms."""

_flushed_at: dict[Path, float] = {}
"""When this process last flushed each git folder."""


@cache
def flush_settings() -> tuple[str, ...]:
    """Return the settings that make this version of git flush its files.

    Git before 2.36 can flush only objects, with a setting of which later versions warn.
    """
    output = b""
    with suppress(OSError, subprocess.SubprocessError):
        env = git_variables(None, None, personal=False)
        output = subprocess.check_output(["git", "version"], env=env, timeout=5)
    version = re.search(rb"(\d+)\.(\d+)", output)
    if version and (int(version[1]), int(version[2])) < (2, 36):
        return ("core.fsyncObjectFiles=true",)
    return ("core.fsync=all", "core.fsyncMethod=fsync")


def receive_pack() -> list[str]:
    """Return the command for the receiving side of a local push, with `flush_settings`.

    That side inherits no setting from the git that pushes.
    """
    return ["git", *(word for one in flush_settings() for word in ("-c", one)), "receive-pack"]


def push_options(url: str) -> list[str]:
    """Return the options that make a push to a repository on this machine flush its files."""
    return [f"--receive-pack={' '.join(receive_pack())}"] if folder_of(url) else []


async def flush_repository(url: str) -> None:
    """Flush all new objects and refs of a repository on this machine. Raises OSError.

    Those of a person count too, because a merge is damaged without its parents."""
    if (folder := folder_of(url)) is not None:
        await asyncio.to_thread(_flush, folder)


def remove_ref_locks(url: str, before: float) -> None:
    """Remove the ref locks that a power cut has left in a repository on this machine.

    Only locks older than `before`, a time after the boot, are removed.
    """
    if (folder := folder_of(url)) is None:
        return
    git_dir = common_dir(folder)
    shared = (git_dir / name for name in ("HEAD.lock", "packed-refs.lock"))
    for lock in (*shared, *git_dir.glob("refs/heads/**/*.lock")):
        with suppress(OSError):
            if lock.lstat().st_mtime < before:
                lock.unlink()


def git_dir_of(tree: Path) -> Path:
    git_dir = tree / ".git"
    if git_dir.is_file():  # as in a linked work tree
        return tree / os.fsdecode(git_dir.read_bytes()).removeprefix("gitdir: ").rstrip("\r\n")
    return git_dir


def common_dir(folder: Path) -> Path:
    """The folder with the objects and branches. As in git, a URL may leave out `.git`."""
    candidates = (git_dir_of(folder), folder, Path(f"{folder}.git"))
    git_dir = next((one for one in candidates if (one / "HEAD").exists()), folder)
    with suppress(FileNotFoundError, NotADirectoryError):
        git_dir /= os.fsdecode((git_dir / "commondir").read_bytes()).rstrip("\r\n")
    return git_dir.resolve()


def _flush(folder: Path) -> None:
    """Flush what has changed in the repository since the last call, or within WRITTEN_BACK_S."""
    git_dir = common_dir(folder)
    now = time.time()
    since = _flushed_at.get(git_dir, 0.0)
    if not now - WRITTEN_BACK_S < since <= now:  # it is long ago, or the clock was set back
        since = now - WRITTEN_BACK_S
    # The folders in which git writes, each with how many levels of subfolders are searched.
    depths = {"objects": 1, "lfs/objects": 2, "refs": 32, "reftable": 0, "": 0}
    disk.flush(
        Path(path)
        for name, depth in depths.items()
        for path in _changed(str(git_dir / name), since - _TICK_S, depth)
    )
    _flushed_at[git_dir] = now


def _changed(folder: str, since: float, depth: int) -> Iterator[str]:
    """Yield the files and folders that have changed since then, down to `depth` levels.

    Git renames each new file into place, so only a changed folder can have new files.
    """
    is_changed = _is_changed(folder, since)
    if not is_changed and not depth:
        return
    with (
        suppress(FileNotFoundError, NotADirectoryError, PermissionError),
        os.scandir(folder) as entries,
    ):
        for entry in entries:
            if entry.is_file(follow_symlinks=False):
                if is_changed and _is_changed(entry.path, since):
                    yield entry.path
            elif depth and entry.is_dir(follow_symlinks=False):
                yield from _changed(entry.path, since, depth - 1)
    if is_changed:
        yield folder


def _is_changed(path: str, since: float) -> bool:
    try:
        changed = os.stat(path).st_ctime  # noqa: PTH116
    except OSError:
        return False
    rounding_s = 2 if changed.is_integer() else 0  # as on HFS+ and FAT
    return changed + rounding_s >= since
