"""Takes a try that got no answer out of a session's files.

Programs append a prompt to their session before they send it, and keep it if it is refused. Cutting
the files back to their earlier ends needs no knowledge of their formats.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final, TypeAlias

import structlog

TAIL_BYTES: Final = 4096

Ends: TypeAlias = Mapping[str, tuple[int, str]]
"""By its path below the home folder, each file's size and the digest of its last bytes."""

log = structlog.get_logger(__name__)


def ends_of(home: Path, pattern: str) -> Ends:
    """Raises OSError."""
    files = _files(home, pattern)
    return {name: _end(path, path.stat().st_size) for name, path in files.items()}


def rewind(home: Path, pattern: str, ends: Ends) -> None:
    """Cut the files back to `ends`, and delete new ones. The program must have ended.

    If it has rewritten or moved a file, as for a new format, all stay: they have the earlier turns.
    """
    try:
        files = _files(home, pattern)
        for name, end in ends.items():
            if name not in files or _end(files[name], end[0]) != end:
                log.warning("program_session_not_rewound", home=str(home), changed=name)
                return
        for name, path in files.items():
            if name in ends:
                os.truncate(path, ends[name][0])
            else:
                path.unlink()
    except OSError as error:
        log.warning("program_session_not_rewound", home=str(home), error=str(error))


def _files(home: Path, pattern: str) -> dict[str, Path]:
    """The program may have left links, which could lead out of its home: follow none."""
    home = home.resolve()
    plain = (path for path in home.glob(pattern) if path.is_file() and path.resolve() == path)
    return {str(path.relative_to(home)): path for path in plain}


def _end(path: Path, size: int) -> tuple[int, str]:
    with path.open("rb") as file:
        start = file.seek(max(0, size - TAIL_BYTES))
        return size, hashlib.sha256(file.read(size - start)).hexdigest()
