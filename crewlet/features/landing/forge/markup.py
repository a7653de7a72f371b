"""Makes texts harmless on their way to and from a forge. No I/O.

A title or a commit message must not close an issue or mention a person by accident, and a CI log
must not break out of its code block.
"""

import re
from collections.abc import Collection
from typing import Final

from crewlet.common.redaction import redacted

_CLOSING: Final = re.compile(
    r"\b((?:close[sd]?|fix(?:e[sd])?|resolve[sd]?|reopen(?:s|ed)?):?)\s*+"
    r"((?:[\w.-]{1,100}/[\w.-]{1,100})?[#!]\d+|GH-\d+|https?://\S{1,300}/(?:issues|pulls?)/\d+)",
    re.IGNORECASE,
)
"""A phrase with which a forge closes or reopens an issue, such as `fixes #7`."""

_DRAFT: Final = re.compile(r"^(?:\s*(?:(?:wip|draft):|\[(?:wip|draft)\]))+", re.IGNORECASE)
"""A prefix of a title, such as `WIP:`, that marks a pull request as a draft."""

_MENTION: Final = re.compile(r"(?P<code>`[^`]+`)|(?<!\w)@[\w/-]+")
_COLOURS: Final = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
_LOG_TIMES: Final = re.compile(r"^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z ", re.MULTILINE)


def closed_by(text: str) -> list[str]:
    """Return the issues that a commit with this message would close, as it names them."""
    return [found[2] for found in _CLOSING.finditer(text)]


def as_title(text: str) -> str:
    """Return the text as a title that marks no draft, mentions no person and closes no issue."""
    line = _DRAFT.sub("", closing_nothing(text)).strip()
    return _MENTION.sub(lambda found: found["code"] or f"`{found[0]}`", line)


def closing_nothing(text: str, but: Collection[int] = ()) -> str:
    """Turn each `fixes #7` into `fixes issue #7`, which a forge does not act on.

    The issue numbers in `but` stay as they are. Secrets and control characters are removed. Code
    blocks are changed too, because a squash merge may copy them into a commit message.
    """
    allowed = {f"#{number}" for number in but}
    return _CLOSING.sub(
        lambda found: found[0] if found[2] in allowed else f"{found[1]} issue {found[2]}",
        redacted(printable(text)),
    )


def as_code(text: str) -> str:
    """Return the text as a code block that nothing in the text can end.

    The fence is longer than any run of backticks in the text. Long runs are split by a space, so
    that the fence needs at most 80 backticks.
    """
    text = re.sub("`{79}(?=`)", r"\g<0> ", text)
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"{fence}\n{text}\n{fence}"


def printable(text: str) -> str:
    """Remove lone surrogates, and control characters other than tabs and line feeds."""
    return re.sub("[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]", "", text)


def end_of_log(text: str, chars: int) -> str:
    """Return the last `chars` characters of a CI log, without colours, times and secrets.

    The log is cut after its last error line, because GitHub's runner only cleans up after that.
    """
    before, error, after = text.rpartition("##[error]")
    if error:
        text = before + after.partition("\n")[0]
    return redacted(printable(_LOG_TIMES.sub("", _COLOURS.sub("", text)))).strip()[-chars:]


def within(text: str, most_bytes: int) -> str:
    """Cut the text to `most_bytes` of UTF-8. If it is cut, add a line that says by how much."""
    data = printable(text).encode()
    if len(data) <= most_bytes:
        return data.decode()
    kept = data[:most_bytes].decode(errors="ignore")
    return f"{kept}\n[cut: {len(data) - most_bytes:,} more bytes]"
