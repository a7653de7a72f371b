"""Reads the files of a folder for publishing.

It never follows a symbolic link, not even one that appears while it reads. So each entry is opened
relative to its folder's descriptor, and never by a path.
"""

import os
import stat
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path, PurePosixPath
from typing import Final

from crewlet.features.artifacts.files import names
from crewlet.storage.statelog.domain import Rejected

MAX_ENTRIES: Final = 1000
"""The most files and folders that are looked at."""


def read_folder(root: Path, folder: str) -> dict[str, bytes]:
    """Return the files below `root/folder` by relative path; it may also be one file.

    Raises Rejected for a link, a `.git`, a path that leaves `root`, and beyond the limits."""
    given = PurePosixPath(folder)
    parts = (given.relative_to(root) if given.is_relative_to(root) else given).parts
    if ".." in parts or parts[:1] in (("/",), ("//",)):
        raise Rejected("bad_path", f"{folder[:80]!r} is outside the workspace")
    if parts:
        names.check_path("/".join(parts))
    reader = _Reader()
    try:
        with ExitStack() as closing:
            at = os.open(root, os.O_RDONLY | os.O_DIRECTORY)
            closing.callback(os.close, at)
            for part in parts:
                at = _open(at, part, part)
                closing.callback(os.close, at)
            reader.add(at, () if _is_folder(at) else parts[-1:])
    except OSError as error:
        why = f"{error.filename or folder} cannot be read: {error.strerror}"
        raise Rejected("bad_path", why) from None
    return reader.files


class _Reader:
    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self._entries = 0

    def add(self, opened: int, parts: Sequence[str]) -> None:
        """Read the open file, or all below the open folder. `parts` is its path in the result."""
        if not _is_folder(opened):
            names.check_count(len(self.files) + 1)
            with open(opened, "rb", closefd=False) as file:
                self.files["/".join(parts)] = file.read(names.MAX_FILE_BYTES + 1)
            names.check_sizes({path: len(data) for path, data in self.files.items()})
            return
        entries = sorted(os.listdir(opened))
        self._entries += len(entries)
        if self._entries > MAX_ENTRIES:
            names.check_count(self._entries)
        for name in entries:
            names.check_path(path := "/".join((*parts, name)))
            inner = _open(opened, name, path)
            try:
                self.add(inner, (*parts, name))
            finally:
                os.close(inner)


def _open(folder: int, name: str, shown: str) -> int:
    """Open a file or folder inside the open `folder`. Errors call it `shown`."""
    mode = os.lstat(name, dir_fd=folder).st_mode
    if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
        kind = "a symbolic link" if stat.S_ISLNK(mode) else "not a regular file"
        raise Rejected("bad_path", f"{shown} is {kind}; replace it by a copy, or remove it")
    opened = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)
    if stat.S_IFMT(os.fstat(opened).st_mode) != stat.S_IFMT(mode):
        os.close(opened)
        raise Rejected("bad_path", f"{shown} changed while it was read")
    return opened


def _is_folder(opened: int) -> bool:
    return stat.S_ISDIR(os.fstat(opened).st_mode)
