"""Separates a person's own words from what they quote. No I/O.

A reply that quotes `> crewlet approve` must not count as that command.
"""

import re
from typing import Final

from crewlet.sources.quoting import ATTACHED, ATTACHED_PART

_QUOTE_LINE: Final = re.compile(r"\s*(?:>|bq\. )")
"""The start of a quoted line: `>` in Markdown and e-mail, `bq. ` in Jira."""
_BLOCK_MARK: Final = re.compile(r"\{quote\}|^>>>[ \t]*$", re.MULTILINE)
"""Starts and ends a quote at Jira and at GitLab."""

_WROTE: Final = "wrote|schrieb|a écrit|escribió|ha scritto|escreveu|schreef|skrev|napisał"
_ATTRIBUTION: Final = re.compile(
    r"^(?![^\n]*, lines? \d)"  # the location of a code comment
    rf"(?:On|Am|Le|El|Il|Em|Op|Den|W dniu) [^\n]{{0,40}}\d[^\n]{{0,200}}\s(?:[^\n]{{0,200}}\s)?"
    rf"(?:{_WROTE})\b[^\n]{{0,200}}(?:\n[^\n]{{0,200}})?:\s*^(?=>)",
    re.MULTILINE,
)
"""The line with which a mail program introduces the quoted mail. It may be wrapped once."""

_EARLIER_MAIL: Final = re.compile(r"^(?:-{3,20} ?Original Message ?-{3,20}|_{20,80}\nFrom: )", re.M)
"""The separator below which some mail programs repeat the earlier mail, without `>`."""
_SIGNATURE: Final = re.compile(
    r"^-- \n(?:(?!\[forwarded\])[^>\n].*\n?){0,8}|^Sent from my [\w ]{1,30}$", re.M
)
"""An e-mail signature: up to eight lines below `-- `, or a line like "Sent from my phone"."""

_CODE_BLOCK: Final = re.compile(
    r"(?P<fence>`{3,}+|~{3,}+)(?s:.*?)(?:(?P=fence)|\Z)"
    r"|\{(?P<macro>code|noformat)(?::[^}\n]{0,200})?\}(?s:.*?)(?:\{(?P=macro)\}|\Z)"
    r"|<(?P<tag>pre|blockquote)\b(?s:.*?)(?:</(?P=tag)>|\Z)"
    r"|<!--(?s:.*?)(?:-->|\Z)"
    r"|^(?: {4}|\t).*$",
    re.MULTILINE,
)
"""A code block in Markdown, Jira's markup or HTML.

An HTML comment matches too, because its sender may not see that text.
"""

_ITEM: Final = r"(?:[-*+\u2022]|\d{1,3}[.)]) .*"
_LIST: Final = re.compile(rf"^ {{0,3}}{_ITEM}(?:\n[ \t]*+{_ITEM})+", re.MULTILINE)
"""A Markdown list of at least two items."""

MAX_READ: Final = 200_000
"""The most characters that are searched for quotations. A longer message is never a yes."""


def own_and_quoted(said: str) -> tuple[str, str]:
    """Return the sender's own words, and the quoted ones.

    An e-mail's signature and its "On ... wrote:" line are in neither. The text of an attachment is
    in neither too, so that it cannot decide which request is answered, or turn a no into a yes. The
    mark ATTACHED is added to the own words in its place. "Yes" with an attachment then does not
    count as a plain yes, because the attachment may hold a condition.
    """
    typed, attachments = ATTACHED_PART.subn("", said)
    own, quoted = _split_quotes(typed)
    return (f"{own}\n{ATTACHED}".lstrip() if attachments else own), quoted


def _split_quotes(message: str) -> tuple[str, str]:
    """Return the own and the quoted words.

    A text longer than MAX_READ is returned unsplit.
    """
    if len(message) > MAX_READ:
        return message, ""
    text, *earlier = _EARLIER_MAIL.split(message.replace("\r\n", "\n"), maxsplit=1)
    # The marks come in pairs, so the pieces at odd indexes are inside a quote.
    pieces = _BLOCK_MARK.split(text)
    lines = _SIGNATURE.sub("", _ATTRIBUTION.sub("", "\n".join(pieces[::2]))).split("\n")
    own = [line for line in lines if not _QUOTE_LINE.match(line)]
    quoted = [*filter(_QUOTE_LINE.match, lines), *pieces[1::2], *earlier]
    return "\n".join(own).strip(), "\n".join(quoted)


def own_words(said: str) -> str:
    """Return the sender's words without code blocks, which often hold the text of others.

    A block that is never closed lasts to the end. A message that is too long has no own words."""
    if len(said) > MAX_READ:
        return ""
    text = _LIST.sub(_less_indented, ATTACHED_PART.sub("", said).replace("\r\n", "\n"))
    return _split_quotes(_CODE_BLOCK.sub("", text))[0]


def _less_indented(items: re.Match[str]) -> str:
    """Reduce the indentation of a nested list's items, so that they are not taken for code."""
    return re.sub(r"\n(?: {4}|\t)[ \t]*", "\n  ", items[0])
