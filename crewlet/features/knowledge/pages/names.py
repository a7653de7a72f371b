"""Ids, titles and the scope paths of pages.

A scope path, such as `docs/title/setup`, names something in the log that a record changes or that a
read depends on.
"""

import hashlib
import re
from typing import Final

from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.search.text import fold

DOMAIN: Final = "pages"
MAX_TITLE_CHARS: Final = 200
MAX_BODY_BYTES: Final = 1024 * 1024
MAX_DEPTH: Final = 10

SUFFIXES: Final = (".md", ".markdown")
INDEX_STEMS: Final = ("index", "_index", "readme")
"""A file with such a name is the page of its folder, if no file beside the folder is."""

ALL_SPACES: Final = "_spaces"
"""The scope path above each space's own record.

A read depends on it to learn of spaces whose keys it does not know yet.
"""

_ID: Final = re.compile(r"[0-9a-f]{12}")
_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")


def page_id(op_id: str) -> str:
    """Derive a new page's id from its operation, so that a retry creates no second page."""
    return hashlib.sha256(op_id.encode()).hexdigest()[:12]


def is_id(text: str) -> bool:
    return _ID.fullmatch(text) is not None


def space_key(text: str) -> str:
    return text.strip().lower()


def canonical(title: str) -> str:
    """Return the form in which titles are compared.

    It depends on Python's Unicode tables, so records carry it and `apply` never computes it."""
    return " ".join(fold(title).split())


def checked_title(text: str) -> str:
    """Return the title without outer spaces. Raises Rejected."""
    title = text.strip()
    if not canonical(title):
        raise Rejected("bad_title", "the title is empty")
    if len(title) > MAX_TITLE_CHARS:
        raise Rejected(
            "bad_title", f"the title has {len(title)} characters; the limit is {MAX_TITLE_CHARS}"
        )
    if _CONTROL.search(title):
        raise Rejected("bad_title", "a title is one line without tabs or control characters")
    return title


def checked_body(body: str) -> str:
    """Return the body as it is. Raises Rejected."""
    if "\x00" in body:
        raise Rejected("bad_body", "the text contains a NUL character; a page holds only text")
    try:
        size = len(body.encode())
    except UnicodeEncodeError:
        raise Rejected("bad_body", "the text contains an unpaired surrogate") from None
    if size > MAX_BODY_BYTES:
        raise Rejected(
            "too_large",
            f"the text has {size:,} bytes and the limit is {MAX_BODY_BYTES:,}; "
            "split it into several pages",
        )
    return body


def page_path(space: str, id: str) -> str:
    return f"{space}/{id}"


def title_path(space: str, canonical_title: str) -> str:
    """Return the path of a title. A slash in the title must not start a segment."""
    return f"{space}/title/{canonical_title.replace('%', '%25').replace('/', '%2f')}"


def tree_path(space: str) -> str:
    """Return the path of each record that reads or changes which page is below which."""
    return f"{space}/tree"
