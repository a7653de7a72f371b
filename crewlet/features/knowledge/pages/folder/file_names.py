"""How titles become file names, and how a file's base path names its parent."""

import re
from pathlib import PurePosixPath
from typing import Final

from crewlet.features.knowledge.pages.names import INDEX_STEMS, SUFFIXES

__all__ = ["INDEX_STEMS", "MAX_STEM_BYTES", "SUFFIXES", "is_inside", "stem_for"]

MAX_STEM_BYTES: Final = 80

_UNSAFE: Final = re.compile(r'[<>:"/\\|?*\x00-\x1f]+')
_RESERVED: Final = re.compile(r"(con|prn|aux|nul|com\d|lpt\d)(\..*)?", re.I)


def stem_for(title: str) -> str:
    """Return a name that is one visible path segment on Linux, macOS and Windows."""
    stem = _UNSAFE.sub("-", title).lstrip(". -")
    stem = stem.encode()[:MAX_STEM_BYTES].decode(errors="ignore").rstrip(". -")
    return f"_{stem}" if _RESERVED.fullmatch(stem) else stem or "page"


def is_inside(path: str) -> bool:
    """Whether a path is relative and has no hidden segment, `..` among them."""
    parts = PurePosixPath(path).parts
    return bool(parts) and not any(part.startswith((".", "/")) or "\x00" in part for part in parts)
