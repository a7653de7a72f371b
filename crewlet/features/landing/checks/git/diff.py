"""Reads a diff from the bare clone, file by file and within limits.

No attribute of the branch applies there, so an agent cannot mark a file as binary to hide it.
"""

import asyncio
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, Final

from msgspec import Struct

from crewlet.agents.workspaces.branch import files_in
from crewlet.agents.workspaces.repository import Repository
from crewlet.common.redaction import redacted_for_storage
from crewlet.turns.contract.branch import shown
from crewlet.turns.runs.publication import MAX_FILES

MAX_FILE_BYTES: Final = 1024 * 1024
"""The most bytes of one file's patch."""

MAX_TOTAL_BYTES: Final = 4 * 1024 * 1024
"""The most bytes of all patches. In base64 they must fit into one message between nodes."""


class FileDiff(Struct, frozen=True):
    """`patch` is in git's format. It is bytes, because a file may have any encoding."""

    path: str
    patch: bytes
    cut: bool


class Diff(Struct, frozen=True):
    """`more_files` counts the files beyond the limit."""

    start: str
    end: str
    files: list[FileDiff]
    more_files: int


class PartsDiff(Struct, frozen=True):
    """The work of the items `parts` together. A file comes again if its changes do not join.

    `unmerged` are those of `parts` whose work is not merged, and has no yes either. `listing` is a
    digest of the commits, so it changes whenever the diff does.
    """

    parts: list[str]
    files: list[FileDiff]
    more_files: int
    more_parts: bool = False
    unmerged: list[str] = []
    listing: str = ""


async def diff_of(
    repository: Repository, start: str, end: str, *, binary: bool, only: Sequence[str] = ()
) -> Diff:
    """Compare all files, or `only` some. Raises GitFailed and OSError.

    With `binary`, `git apply` can restore binary files too."""
    named = ("--", *(f":(literal){path}" for path in only))
    compare = ("diff-tree", "-r", "--find-renames", "--ignore-submodules=none", start, end)
    listing = await repository.git(*compare, "-z", "--name-status", *named)
    paths = [names[-1] for names in files_in(listing)]
    with TemporaryDirectory(prefix="crewlet-diff-") as folder:
        file = Path(folder, "patch")
        form = "--binary" if binary else "--patch"
        await repository.git(*compare, form, f"--output={file}", *named)
        files = await asyncio.to_thread(_read, file, paths[:MAX_FILES])
    return Diff(start, end, files, len(paths) - len(files))


def _read(file: Path, paths: list[str]) -> list[FileDiff]:
    """Split the patch in `file` into one for each of `paths`, cut to size and without secrets."""
    with file.open("rb") as stream:
        starts = list(_starts(stream))
        spans = list(zip(starts, [*starts[1:], stream.tell()], strict=False))[: len(paths)]
        limit = limit_per_patch([end - start for start, end in spans])
        files = []
        for path, (start, end) in zip(paths, spans, strict=True):
            stream.seek(start)
            whole_lines = stream.read(min(end - start, limit)).rpartition(b"\n")[0] + b"\n"
            text = redacted_for_storage(whole_lines.decode(errors="surrogateescape"))
            patch = text.encode(errors="surrogateescape")
            files.append(FileDiff(shown(path), patch, cut=end - start > limit))
    return files


def _starts(stream: BinaryIO) -> Iterator[int]:
    """Yield the offset at which each file's patch starts.

    Git writes the header twice for a file that became a link, which counts once.
    """
    header = b""
    is_new_line = True
    for part in iter(partial(stream.readline, MAX_FILE_BYTES), b""):
        if is_new_line and part.startswith(b"diff --git ") and part != header:
            header = part
            yield stream.tell() - len(part)
        is_new_line = part.endswith(b"\n")


def limit_per_patch(sizes: list[int]) -> int:
    """Return the limit for each patch, so that patches of these sizes fit into MAX_TOTAL_BYTES.

    Only the largest are cut, so that they cannot push out a small one.
    """
    left = MAX_TOTAL_BYTES
    for index, size in enumerate(sorted(sizes)):
        share = min(MAX_FILE_BYTES, left // (len(sizes) - index))
        if size > share:
            return share
        left -= size
    return MAX_FILE_BYTES
