"""Serves the dashboard's files. They contain no data, so they need no login."""

import hashlib
import re
from pathlib import Path
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from actors.admin import Refused
from crewlet.common.display_names import WORDS

ROOT: Final = Path(__file__).parent.parent / "dashboard" / "static"

_PART: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+-]*")
"""One part of a file's path. It cannot start with a dot, so `..` is refused."""

_TYPES: Final = {
    ".html": "text/html",
    ".css": "text/css",
    ".js": "text/javascript",
    ".mjs": "text/javascript",
    ".json": "application/json",
    ".svg": "image/svg+xml",
    ".png": "image/png",
    ".woff2": "font/woff2",
}


async def serve_file(request: Request) -> Response:
    """Return a file with an ETag, or 304. `words.json` is generated and not read from disk."""
    name = request.path_params.get("name", "index.html")
    missing = Refused("not_found", f"the dashboard has no file {name[:100]!r}")
    if not all(_PART.fullmatch(part) for part in name.split("/")):
        raise missing
    try:
        content = msgspec.json.encode(WORDS) if name == "words.json" else (ROOT / name).read_bytes()
    except OSError:
        raise missing from None
    tag = f'"{hashlib.sha256(content).hexdigest()[:32]}"'
    headers = {"etag": tag, "cache-control": "no-cache"}
    if request.headers.get("if-none-match") == tag:
        return Response(status_code=304, headers=headers)
    kind = _TYPES.get(Path(name).suffix, "text/plain")
    return Response(content, headers=headers, media_type=kind)
