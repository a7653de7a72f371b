"""Reads an outsider's Markdown as a person sees it on the forge. No I/O.

It takes the two steps of a forge and a browser. source.py makes HTML of the Markdown, in which the
visible parts keep their spelling. page.py takes the visible text from that HTML.
"""

import re
import unicodedata
from typing import Final

from crewlet.features.landing.forge.markup import printable

_BLANKS: Final = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2065\u3164\ufe00-\ufe0f\uffa0\ufff0-\ufff8"
    "\U000e0000-\U000e0fff]"
)
"""Unicode's ignorable characters that have another category than "format"."""

_NOT_ASCII: Final = re.compile("([^\x00-\x7f])\ufe0f?[\u200c\u200d]?")
"""With the marks that shape an emoji or a Persian word."""


def as_shown(text: str, vendor: str = "") -> str:
    """Return Markdown without what its page hides. Without a vendor, either forge may hide it."""
    from crewlet.features.landing.forge.shown import page, source  # markdown-it is slow to import

    may_be_gitea = vendor != "github"
    html = source.as_html(text, may_be_gitea=may_be_gitea)
    return visible(page.text_of(html, may_be_gitea=may_be_gitea)).strip("\n")


def visible(text: str) -> str:
    """Return plain text, such as a title, without its invisible characters."""
    return _NOT_ASCII.sub(lambda found: "" if _is_blank(found[1]) else found[0], printable(text))


def _is_blank(character: str) -> bool:
    return unicodedata.category(character) in ("Cf", "Co") or bool(_BLANKS.match(character))
