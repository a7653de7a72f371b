"""Finds the files that a command has written, and frees those with which it filled a disk.

A command may both edit source files and run away, for example with an endless log. The aim is to
free the space and keep the edits.
"""

import os
import stat
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import accumulate, islice
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct

MAX_FILES: Final = 500_000
"""The most files listed for one command, because the list is held in memory."""

LARGE_BYTES: Final = 16 * 1024**2
"""No edit makes a file this large."""

HEAD_BYTES: Final = 1024**2
"""A large file that git does not ignore keeps its start, where edits would be."""

EDITS_BYTES: Final = 4 * 1024**2
"""How many bytes of small new files are kept. The oldest stay: edits usually come first."""

_LEAST_BYTES: Final = 4096
"""The least size that a file counts with, because even an empty one takes an inode."""

Kind = Literal["disposable", "untracked", "tracked", "history"]
"""What a file is to git.

A `disposable` file is ignored by git or is outside the checkout. `history` is git's own record of
the work, such as its objects.
"""


class WrittenFile(Struct, frozen=True):
    """A file or a folder below `root`. `size` is what it takes of the disk."""

    root: Path
    name: str
    size: int
    changed_ns: int
    inode: int = 0

    @property
    def is_large(self) -> bool:
        return self.size >= LARGE_BYTES


def written_since(since_ns: int, roots: Iterable[Path]) -> list[WrittenFile]:
    """Return the files and folders below `roots` that have changed since the time `since_ns`."""
    found = (file for root in roots for file in _walk(root) if file.changed_ns >= since_ns)
    return list(islice(found, MAX_FILES))


def size_of(files: Iterable[WrittenFile]) -> int:
    return sum(file.size for file in files)


def unlinked_bytes(roots: Iterable[Path]) -> int:
    """The size of files below `roots` that are deleted but still open. Only Linux tells."""
    starts = tuple(f"{root}/" for root in roots)
    sizes = {}
    for process in Path("/proc").glob("[0-9]*"):
        for descriptor in _entries(process / "fd"):
            with suppress(OSError):
                is_below = str(Path(descriptor).readlink()).startswith(starts)
                if is_below and (status := descriptor.stat()).st_nlink == 0:
                    sizes[status.st_ino] = status.st_blocks * 512
    return sum(sizes.values())


def bulk_of(
    files: Sequence[WrittenFile], kind_of: Callable[[WrittenFile], Kind], taken: int
) -> list[WrittenFile]:
    """Choose which of a command's `files` to free. `taken` is all the bytes that it has used.

    A runaway writes many files that are alike, or a few huge ones. So the files are grouped by
    root, kind and whether they are large. Only a group with a fifth of those bytes loses files.
    """
    groups: defaultdict[tuple[Path, Kind, bool], list[WrittenFile]] = defaultdict(list)
    for file in files:
        groups[file.root, kind_of(file), file.is_large].append(file)
    return [
        file
        for (_, kind, _), group in groups.items()
        if size_of(group) >= taken / 5
        for file in _without_work(group, kind)
    ]


def _without_work(group: list[WrittenFile], kind: Kind) -> list[WrittenFile]:
    """Return the files of a group that are unlikely to be the agent's work.

    These are all large disposable files, the largest of other large files, and small new files
    beyond EDITS_BYTES. Small tracked files and git's history always stay.
    """
    match kind, group[0].is_large:
        case "disposable", True:
            return group
        case "tracked" | "untracked", True:
            largest = max(file.size for file in group)
            return [file for file in group if file.size >= largest / 2]
        case "disposable" | "untracked", False:
            by_age = sorted(group, key=lambda file: file.changed_ns)
            sums = accumulate(file.size for file in by_age)
            return by_age[sum(so_far <= EDITS_BYTES for so_far in sums) :]
    return []


def free(file: WrittenFile, *, keep_head: bool) -> None:
    """Delete a file or an empty folder. With `keep_head`, cut a file to HEAD_BYTES instead.

    Raises OSError, also if the path has another inode by now: another command may have put a link
    on the way to it.
    """
    path = file.root / file.name
    folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        status = os.lstat(path.name, dir_fd=folder)
        if status.st_ino != file.inode:
            raise FileNotFoundError(path)
        if stat.S_ISDIR(status.st_mode):
            os.rmdir(path.name, dir_fd=folder)
        elif keep_head and status.st_nlink == 1:
            flags = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK
            with os.fdopen(os.open(path.name, flags, dir_fd=folder), "wb") as opened:
                opened.truncate(HEAD_BYTES)
        else:
            os.unlink(path.name, dir_fd=folder)
    finally:
        os.close(folder)


def _walk(root: Path) -> Iterator[WrittenFile]:
    left = [""]
    while left:
        folder = left.pop()
        for entry in _entries(root / folder):
            with suppress(OSError):  # the command may be at work
                status = entry.stat(follow_symlinks=False)
                name = folder + entry.name
                size = max(status.st_blocks * 512, _LEAST_BYTES)
                yield WrittenFile(root, name, size, status.st_ctime_ns, status.st_ino)
                if stat.S_ISDIR(status.st_mode):
                    left.append(f"{name}/")


def _entries(folder: Path) -> Iterator[os.DirEntry[str]]:
    with suppress(OSError), os.scandir(folder) as entries:
        yield from entries
