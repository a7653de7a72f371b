"""File operations of snapshots and backups. Files have mode 0600, and folders 0700."""

import asyncio
import hashlib
import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import IO, Final

from actors.syscalls import flush_to_disk

READ_BYTES: Final = 1024 * 1024


class SnapshotFolder:
    """The folder for snapshots of one state log's copy while they are sent or received.

    It is created on first use. Without `parent` it is a temporary folder, and `run` uses no thread,
    so that it works in the virtual time of tests.
    """

    def __init__(self, parent: Path | None, domain: str) -> None:
        self._threads = parent is not None
        self._folder = None if parent is None else parent / f"{domain}.snapshots"

    def path(self, name: str) -> Path:
        """A path at which no file exists."""
        if self._folder is None:
            self._folder = Path(tempfile.mkdtemp(prefix="crewlet-snapshots-"))
        self._folder.mkdir(mode=0o700, exist_ok=True)
        path = self._folder / f"{name}.db"
        path.unlink(missing_ok=True)
        return path

    def clear(self) -> None:
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)
        if not self._threads:
            self._folder = None

    async def run[**P, T](self, call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run a call that blocks."""
        if self._threads:
            return await asyncio.to_thread(call, *args, **kwargs)
        return call(*args, **kwargs)


def create_private(path: Path) -> IO[bytes]:
    """Open a new file for writing. Raises FileExistsError."""
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")


def sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_chunk(path: Path, offset: int) -> bytes:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read(READ_BYTES)


def sync(path: Path) -> None:
    """Write a file, or the entries of a folder, to the disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        flush_to_disk(descriptor)
    finally:
        os.close(descriptor)


def copy(source: Path, target: Path, progress: Callable[[int], None]) -> str:
    """Copy to a new file and return the SHA-256. `progress` gets the size of each chunk."""
    digest = hashlib.sha256()
    with source.open("rb") as reading, create_private(target) as writing:
        while chunk := reading.read(READ_BYTES):
            writing.write(chunk)
            digest.update(chunk)
            progress(len(chunk))
    sync(target)
    return digest.hexdigest()
