"""Removes a prompt that got no answer from the files of a program's session.

Programs append a prompt to their session before they send it, and keep it if it is refused. Cutting
the files back to their earlier ends needs no knowledge of their formats.
"""

import hashlib
import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import structlog

TAIL_BYTES: Final = 4096
MAX_FILES: Final = 100

type Ends = Mapping[str, tuple[int, str]]
"""By its path below the home folder, each file's size and the digest of its last bytes."""

log = structlog.get_logger(__name__)


def ends_of(home: Path, pattern: str) -> Ends | None:
    """Return where the session's files end, or None if that cannot be read or stored.

    It raises no error, because files that a program has left must not prevent the next start.
    """
    try:
        sizes = _files(home, pattern)
        if len(sizes) > MAX_FILES or not all(map(str.isprintable, sizes)):
            raise OSError(f"the session has over {MAX_FILES} files, or one with an unusual name")
        return {name: _end(home, name, size) for name, size in sizes.items()}
    except OSError as error:
        log.warning("program_session_not_rewound", home=str(home), error=str(error))
        return None


def rewind(home: Path, pattern: str, ends: Ends) -> None:
    """Cut the files back to `ends`, and delete new ones. The program must have ended.

    If it has rewritten or moved a file, as for a new format, all stay: they have the earlier turns.
    """
    try:
        files = _files(home, pattern)
        for name, end in ends.items():
            if name not in files or _end(home, name, end[0]) != end:
                log.warning("program_session_not_rewound", home=str(home), changed=name)
                return
        for name in files:
            path = Path(name)
            if name in ends:
                with _open_without_links(home, path, os.O_WRONLY) as file:
                    os.ftruncate(file, ends[name][0])
            else:
                with _open_without_links(home, path.parent) as folder:
                    os.unlink(path.name, dir_fd=folder)
    except OSError as error:
        log.warning("program_session_not_rewound", home=str(home), error=str(error))


def _files(home: Path, pattern: str) -> dict[str, int]:
    """Return the size of each matching file. Links are skipped: they could lead out of the home."""
    home = home.resolve()
    plain = (path for path in home.glob(pattern) if path.is_file() and path.resolve() == path)
    return {str(path.relative_to(home)): path.stat().st_size for path in plain}


def _end(home: Path, name: str, size: int) -> tuple[int, str]:
    start = max(0, size - TAIL_BYTES)
    with _open_without_links(home, Path(name)) as file:
        return size, hashlib.sha256(os.pread(file, size - start, start)).hexdigest()


@contextmanager
def _open_without_links(home: Path, below: Path, access: int = os.O_RDONLY) -> Iterator[int]:
    """Open a path below the home without following any link.

    A process that has outlived the program could add one at any time.
    """
    with ExitStack() as stack:
        opened = os.open(home, os.O_RDONLY)
        stack.callback(os.close, opened)
        for depth, part in enumerate(below.parts, 1):
            flags = access if depth == len(below.parts) else os.O_RDONLY
            opened = os.open(part, flags | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=opened)
            stack.callback(os.close, opened)
        yield opened
