"""Puts files on the disk, so that they survive a power cut. All of it blocks and raises OSError."""

import errno
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from actors.syscalls import flush_file_system, flush_to_disk

DRAFT: Final = ".crewlet-"
"""How the name of a file begins that `replacing` writes. A kill can leave one behind."""

MAX_SINGLE: Final = 200
"""Each flush waits for the drive, so more paths than these are flushed with their file system."""

_NOTHING_TO_DO: Final = (errno.ENOENT, errno.EACCES, errno.EINVAL, errno.ENOTSUP, errno.EROFS)
"""The path is gone or another user's, or its file system has no such call."""


def flush(paths: Iterable[Path]) -> None:
    """Flush the content of files and the entries of folders. Other paths are skipped."""
    existing = list(filter(_is_file_or_folder, dict.fromkeys(paths)))
    is_many = len(existing) > MAX_SINGLE
    devices = set()
    for path in existing:
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
            try:
                if not is_many:
                    flush_to_disk(descriptor)
                elif (device := os.fstat(descriptor).st_dev) not in devices:
                    flush_file_system(descriptor)
                    devices.add(device)
            finally:
                os.close(descriptor)
        except OSError as error:
            if error.errno not in _NOTHING_TO_DO:
                raise


def _is_file_or_folder(path: Path) -> bool:
    try:
        return path.is_file() or path.is_dir()
    except OSError:  # a link may lead anywhere
        return False


def flush_named(*paths: Path, below: Path | None = None) -> None:
    """Flush the paths and the folders that lead to them, so that their names last too.

    With `below`, only that folder and those inside it are flushed.
    """
    folders = (folder for path in paths for folder in path.absolute().parents)
    flush([*paths, *(one for one in folders if below is None or one.is_relative_to(below))])


def flush_everything(folder: Path) -> None:
    """Flush the whole file system that has this folder."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        flush_file_system(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def replacing(path: Path, *, mode: int = 0o600, durable: bool = True) -> Iterator[BinaryIO]:
    """Yield a new file, which takes the place of `path` in one step when the block ends.

    After an error or a crash, `path` is as it was. A link at `path` is replaced, not followed.
    The umask applies to `mode`. Without `durable`, a power cut can leave an empty file."""
    draft = path.with_name(f"{DRAFT}{os.urandom(8).hex()}")
    try:
        with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            yield file
        flush([draft] if durable else [])
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
    flush([path.parent] if durable else [])
