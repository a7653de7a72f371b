"""Locks the broker's folder for one process.

nats-server takes no lock, and two servers on one folder both acknowledge the same sequence number
(measured).
"""

import asyncio
import contextlib
import fcntl
import os
import time
from io import FileIO
from pathlib import Path
from typing import Final

from actors.forks import drop_at_fork
from crewlet.errors import NodeRefused

NAME: Final = "lock"
OWNER_EXIT_WAIT_S: Final = 2.0
"""How long to wait for a dead owner's child process to exit."""


class StoreLock:
    """An flock that the broker's child inherits, so it is held until both processes exit."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / NAME
        self._file: FileIO | None = None

    @property
    def fd(self) -> int:
        assert self._file is not None, "the lock is acquired before the server starts"
        return self._file.fileno()

    @property
    def held(self) -> bool:
        return self._file is not None

    async def take(self) -> None:
        """Acquire the lock, or raise NodeRefused naming the process that has it. If that process is
        dead, wait up to OWNER_EXIT_WAIT_S first."""
        fd = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            await self._lock(fd)
            os.ftruncate(fd, 0)
            with contextlib.suppress(OSError):  # a full disk; the pid only improves an error
                os.pwrite(fd, str(os.getpid()).encode(), 0)
        except BaseException:
            os.close(fd)
            raise
        self._file = FileIO(fd, "r+")
        drop_at_fork(self._file)

    async def _lock(self, fd: int) -> None:
        deadline = time.monotonic() + OWNER_EXIT_WAIT_S
        while not _locked(fd):
            holder = _holder(fd)
            if _alive(holder) or time.monotonic() > deadline:
                raise NodeRefused(
                    f"the broker's folder {self._path.parent} is held by process "
                    f"{holder or 'unknown'}: stop it. Only a separate node needs another folder, "
                    "which has none of this one's data"
                )
            await asyncio.sleep(0.02)

    def free(self) -> None:
        """Release the lock. Idempotent. The file stays, or two processes could lock two files."""
        if self._file is not None:
            self._file.close()
            self._file = None


def _locked(fd: int) -> bool:
    """Try to take the lock without waiting, and return whether that worked."""
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def _holder(fd: int) -> int | None:
    """Return the pid that the lock's holder has written into the file, if any."""
    text = os.pread(fd, 32, 0)
    return int(text) if text.isdigit() else None


def _alive(pid: int | None) -> bool:
    if pid is None:
        return False
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True
