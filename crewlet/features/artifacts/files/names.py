"""The limits of artifacts, and the rules for their ids, keys and paths. No I/O."""

import hashlib
import mimetypes
import re
from collections.abc import Collection, Mapping
from functools import cache
from pathlib import PurePosixPath
from typing import Final

from crewlet.storage.statelog.domain import Rejected

DOMAIN: Final = "artifacts"
STREAM: Final = "CREWLET_ARTIFACTS_LOG"

MIB: Final = 2**20
MAX_FILE_BYTES: Final = 16 * MIB
MAX_VERSION_BYTES: Final = 64 * MIB
MAX_FILES: Final = 64
MAX_PATH_BYTES: Final = 255
MAX_SHARES: Final = 20
KEPT_VERSIONS: Final = 100

PART_BYTES: Final = 4 * MIB
"""The most bytes of a file in one request or reply. As base64 they still fit into a message."""

HOUR_US: Final = 3600 * 10**6
GRACE_US: Final = 24 * HOUR_US
"""How long a blob is kept after no version uses it any more. A running backup relies on this."""

ATTACHMENT: Final = "attachment"
"""The note of an artifact that a person has attached to a text."""

CONTENT: Final = "content"
"""The scope of every record that changes which blobs are in use."""

_ID: Final = re.compile(r"[0-9a-f]{16}")
_KEY: Final = re.compile(r"[a-z0-9][a-z0-9_.-]{0,63}")
_UNSAFE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\\\ud800-\udfff]")
_TYPES: Final = {
    ".js": "text/javascript",
    ".mjs": "text/javascript",
    ".md": "text/markdown",
    ".webp": "image/webp",
    ".woff": "font/woff",
    ".woff2": "font/woff2",
}
"""Media types that Python's `mimetypes` lacks or spells differently in some versions."""


def artifact_id(op_id: str) -> str:
    """Derive a new artifact's id from its operation, so that a retry creates no second one."""
    return hashlib.sha256(op_id.encode()).hexdigest()[:16]


def is_id(text: str) -> bool:
    return _ID.fullmatch(text) is not None


def checked_key(text: str) -> str:
    """Return the key in lower case. It may be empty. Raises Rejected if it is not valid."""
    if text and _KEY.fullmatch(text.lower()) is None:
        rule = "use at most 64 letters, digits, '-', '_' and '.', such as weekly-report"
        raise Rejected("bad_key", f"{text[:80]!r} is not a key: {rule}")
    return text.lower()


def blob_id(at_us: int, random_hex: str) -> str:
    """Return a blob's id. It starts with its time, so that the collector can tell its age."""
    return f"{at_us // 10**6:x}-{random_hex}"


def blob_time_us(id: str) -> int:
    return int(id.partition("-")[0], 16) * 10**6


def check_path(path: str) -> None:
    """Raise Rejected unless the path is safe to write below a folder on any system."""
    parts = path.split("/")
    if ".git" in (part.lower() for part in parts):
        raise Rejected("bad_path", f"{path[:80]!r} belongs to git; name a folder without .git")
    if _UNSAFE.search(path) or {"", ".", ".."} & set(parts) or len(path.encode()) > MAX_PATH_BYTES:
        rule = f"a relative path such as img/a.png, without '..', of at most {MAX_PATH_BYTES} bytes"
        raise Rejected("bad_path", f"{path[:80]!r} is not {rule}")


def check_paths(paths: Collection[str]) -> None:
    """Raise Rejected unless one version may have these paths, also on a disk that ignores case."""
    if not paths:
        raise Rejected("invalid", "there is no file to publish")
    check_count(len(paths))
    seen: set[str] = set()
    folders = {str(above) for path in paths for above in PurePosixPath(path.lower()).parents}
    for path in paths:
        check_path(path)
        if path.lower() in seen or path.lower() in folders:
            raise Rejected("bad_path", f"{path!r} is there twice, ignoring case, or is a folder")
        seen.add(path.lower())


def check_count(files: int) -> None:
    if files > MAX_FILES:
        raise Rejected("too_large", f"a version has at most {MAX_FILES} files; publish an archive")


def check_sizes(sizes: Mapping[str, int]) -> None:
    for path, size in sizes.items():
        if size > MAX_FILE_BYTES:
            raise Rejected("too_large", f"{path} is larger than {MAX_FILE_BYTES // MIB} MiB")
    if sum(sizes.values()) > MAX_VERSION_BYTES:
        raise Rejected("too_large", f"a version has at most {MAX_VERSION_BYTES // MIB} MiB")


def type_of(path: str) -> str:
    suffix = PurePosixPath(path).suffix.lower()
    return _TYPES.get(suffix) or _built_in_types().get(suffix, "application/octet-stream")


@cache
def _built_in_types() -> Mapping[str, str]:
    """Return Python's own table of media types, which no file on this machine changes."""
    return mimetypes.MimeTypes().types_map[True]


def entry_of(paths: Collection[str]) -> str:
    """Return the file to show first: `index.html`, another page, `README.md`, other Markdown.

    Among files of one kind, the one nearest to the top wins.
    """

    def rank(path: str) -> tuple[object, ...]:
        name = path.lower()
        kinds = (name != "index.html", not name.endswith(".html"), name != "readme.md")
        return (*kinds, not name.endswith(".md"), path.count("/"), path)

    return min(paths, key=rank)
