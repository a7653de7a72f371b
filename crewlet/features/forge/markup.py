"""Makes texts harmless on their way to and from a forge. No I/O."""

from __future__ import annotations

import re
import textwrap
import unicodedata
from typing import Final

from crewlet.features.checks.people.items import code_block
from crewlet.redaction import redacted

WIDTH: Final = 100

_CLOSING: Final = re.compile(
    r"\b((?:close[sd]?|fix(?:e[sd])?|resolve[sd]?|reopen(?:s|ed)?):?)\s{0,20}"
    r"((?:[\w.-]{1,100}/[\w.-]{1,100})?[#!]\d+|GH-\d+|https?://\S{1,300}/(?:issues|pulls?)/\d+)",
    re.IGNORECASE,
)
_HIDDEN: Final = re.compile(
    r"<!--.*?(?:-->|\Z)"
    r"|<details\b.*?(?:</details>|\Z)"
    r"|<(?:[?!]|/?[a-z][a-z0-9-]*\s)[^<>]*>"  # a tag with attributes
    r"|^[ >]{0,9}\[[^\]\n]{1,999}\]:[^\n]*"  # the definition of a link
    r"|(?<=!\[)[^\[\]]*(?=\])"  # the description of an image
    r"""|\s(?:"[^"\n]*"|'[^'\n]*')(?=\))""",  # the title of a link
    re.IGNORECASE | re.DOTALL | re.MULTILINE,
)
_COLOURS: Final = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
_LOG_TIMES: Final = re.compile(r"^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z ", re.MULTILINE)


def closed_by(text: str) -> list[str]:
    """Return the issues that a commit with this message would close, as it names them."""
    return [found[2] for found in _CLOSING.finditer(text)]


def as_title(text: str) -> str:
    """Return a line that mentions no person and closes no issue."""
    return re.sub(r"(?<!\w)@(?=\w)", "@ ", _closing_nothing(text))


def as_quotation(text: str) -> str:
    """Return an agent's text as a block that mentions no person and closes no issue.

    A block alone is not enough: a squash may copy it into a commit's message."""
    lines = _closing_nothing(text).replace("<!-- crewlet:", "<!-- crewlet ").splitlines()
    wrapped = (
        textwrap.fill(one, WIDTH, break_long_words=False, break_on_hyphens=False) for one in lines
    )
    return code_block("\n".join(wrapped))


def _closing_nothing(text: str) -> str:
    return _CLOSING.sub(r"\1 issue \2", redacted(printable(text)))


def as_shown(text: str) -> str:
    """Return a stranger's Markdown without what the writer who read its page did not see."""
    shown = (one for one in printable(text) if unicodedata.category(one) not in ("Cf", "Co"))
    return _HIDDEN.sub("", "".join(shown))


def printable(text: str) -> str:
    return re.sub("[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]", "", text)


def end_of_log(text: str, chars: int) -> str:
    """GitHub's runner goes on to clean up after the last error, which tells nothing."""
    before, error, after = text.rpartition("##[error]")
    if error:
        text = before + after.partition("\n")[0]
    return redacted(printable(_LOG_TIMES.sub("", _COLOURS.sub("", text)))).strip()[-chars:]


def within(text: str, most_bytes: int) -> str:
    data = printable(text).encode()
    if len(data) <= most_bytes:
        return data.decode()
    kept = data[:most_bytes].decode(errors="ignore")
    return f"{kept}\n[cut: {len(data) - most_bytes:,} more bytes]"
