"""Removes what a killed git leaves behind, but never the lock of a git that still runs."""

import asyncio
import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil
import structlog

from crewlet.errors import SeatBlocked

_LEFTOVER: Final = re.compile(r".*\.lock|packed-refs\.new|tmp_(pack|idx|rev)_\w+")
_LOOSE_OBJECTS: Final = re.compile(r"[0-9a-f]{2}")
"""The folders `objects/00` to `objects/ff`. They hold many files, and are not searched."""

log = structlog.get_logger(__name__)


async def remove_stale_locks(git_dir: Path, repository: Path) -> None:
    """Remove the lock files and temporary packs in `git_dir`. Raises SeatBlocked and OSError.

    `repository` is the work tree, or the bare folder. If a git still runs there, nothing is
    removed.
    """
    await asyncio.to_thread(_remove, git_dir, repository)


def _remove(git_dir: Path, repository: Path) -> None:
    found = []
    for parent, folders, files in os.walk(git_dir):
        if Path(parent).name == "objects" and "refs" not in Path(parent).relative_to(git_dir).parts:
            folders[:] = [name for name in folders if not _LOOSE_OBJECTS.fullmatch(name)]
        found += [Path(parent, name) for name in files if _LEFTOVER.fullmatch(name)]
    if not found:
        return
    if pid := _git_in(repository):
        raise SeatBlocked(f"git (process {pid}) still works in {repository}, and holds a lock")
    for path in found:
        path.unlink(missing_ok=True)
    log.warning("workspace_locks_removed", path=str(repository), count=len(found))


def _git_in(repository: Path) -> int:
    """Return the pid of a git that works in the repository, or 0.

    It looks at each git's working folder, GIT_DIR and arguments. Open files would not tell, because
    git closes most lock files while it holds the lock.
    """
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):
            if not process.name().startswith("git"):
                continue
            words = (word.removeprefix("--git-dir=") for word in process.cmdline()[1:])
            folder = Path(process.cwd())
            paths = (".", process.environ().get("GIT_DIR", "."), *words)
            if any((folder / path).is_relative_to(repository) for path in paths):
                return process.pid
    return 0
