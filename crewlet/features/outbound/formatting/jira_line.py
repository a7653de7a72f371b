"""Writes a line of Markdown in Jira's wiki markup, so that Jira shows it as written. No I/O.

Jira parses the text inside a style (bold, italics, strike-through or code) twice, and a backslash
escapes a character only the first time. So the style is closed before an escaped character, and
opened again after it.
"""

import re
from collections.abc import Iterator
from itertools import groupby, takewhile
from typing import Final, NamedTuple

from markdown_it.token import Token

from crewlet.features.outbound.formatting.markdown import ZERO_WIDTH_SPACE
from crewlet.features.outbound.formatting.spans import ADDRESS

_STYLES: Final = {"strong": "*", "em": "_", "s": "-"}
_CODE: Final = "{{"

_URL: Final = r"https?://[\w./:%#?&=+~@-]+"
_ESCAPABLE: Final = r"[-#*_+?^~|%{}\[\]()!@]"
_ACTIVE: Final = re.compile(
    rf"(?P<url>{_URL})"
    r"|[\[{!|]"  # mentions, macros, embedded files and cells
    r"|(?<![^\W_])(?:[*_+^~-]|\?(?=\?))(?!\s)"  # the start of a style
    r"|^[#*-]"  # a list
    r"|\((?=(?:[ynix/!+?-]|\*[yrgb]?|on|off|flag|flagoff)\))|(?<=[:;])[()]"  # emojis
)
"""A character that Jira would read as markup. URLs are matched only so that they are skipped."""

_BACKSLASH: Final = re.compile(rf"\\(?={_ESCAPABLE}|\\|\Z)")
_WITHOUT_ESCAPE: Final = re.compile(
    rf"(?P<url>{_URL})|{_BACKSLASH.pattern}|:(?=[PpD](?![A-Za-z0-9]))|^(?:h[1-6]|bq)(?=\.)"
)
"""Markup for which Jira has no escape. An invisible character after it makes it plain text."""

_PART: Final = re.compile(rf"{_URL}|\\.|[^\W_]+?(?=https?://)|[^\W_]+|.", re.DOTALL)
"""A unit of escaped text that is styled as a whole: a URL, an escape, a word or a character."""
_LIKE_A_BLOCK: Final = re.compile(r"(?:[\s#*-]|h[1-6]\.|bq\.)+")
"""Text that would start a list or a heading inside a style, which Jira parses like a line."""

_ACTS_IF_CUT: Final = re.compile(r"[~!]|\{[A-Za-z]")
"""Text that could mention a person, embed a file or start a macro outside `{noformat}`.

A very long line may be cut anywhere, also inside that macro, so such code is escaped instead.
"""

_BOUNDARY: Final = re.compile(r"""[ \t\n.,:;?()"'/\\]?""")
"""A character beside which Jira reads a plain delimiter. The empty text is the line's edge."""


class _Piece(NamedTuple):
    """Markup, and the delimiters of the styles around it, outermost first."""

    text: str
    delimiters: tuple[str, ...] = ()


def escaped(text: str) -> str:
    """Return plain text in a form in which Jira reads no markup."""
    text = _WITHOUT_ESCAPE.sub(lambda one: one["url"] or one[0] + ZERO_WIDTH_SPACE, text)
    return _with_backslashes(text)


def _with_backslashes(text: str) -> str:
    return _ACTIVE.sub(lambda one: one["url"] or f"\\{one[0]}", text)


def line_of(spans: Iterator[Token], *, bold: bool) -> str:
    """Return the Jira markup for the inline tokens of one line.

    `bold` says that the whole line is bold already, so that bold spans need no delimiters.
    """
    groups = groupby(_pieces(spans, bold), lambda piece: piece.delimiters)
    runs = [_Piece("".join(one.text for one in group), delimiters) for delimiters, group in groups]
    texts = ["", *(run.text for run in runs), ""]
    return "".join(
        _styled(run, texts[index][-1:], texts[index + 2][:1]) for index, run in enumerate(runs)
    )


def _pieces(spans: Iterator[Token], bold: bool) -> Iterator[_Piece]:
    """Yield the markup of each token, with the delimiters of the styles that are open around it."""
    styles: list[str] = []
    for span in spans:
        delimiters = tuple(filter(None, dict.fromkeys(styles)))
        if span.type == "link_open":
            # Code in a label would end the link, so a label is plain text.
            inner = takewhile(lambda one: one.type != "link_close", spans)
            label = "".join(" " if one.type.endswith("break") else one.content for one in inner)
            yield _within(delimiters, link(str(span.attrs["href"]), label))
        elif span.type == "image":
            yield _within(delimiters, link(str(span.attrs["src"]), span.content.replace("\n", " ")))
        elif span.nesting > 0:
            styles.append("" if bold and span.tag == "strong" else _STYLES[span.tag])
        elif span.nesting < 0:
            styles.pop()
        elif span.type == "code_inline":
            yield _code(span.content.strip() or " ", delimiters)
        elif span.type.endswith("break"):
            yield _Piece("\n")
        elif delimiters:
            for part in _PART.findall(escaped(span.content)):
                yield _within(delimiters, f"\\{part}" if part in delimiters else part)
        else:
            yield _Piece(escaped(span.content))


def _within(delimiters: tuple[str, ...], text: str) -> _Piece:
    """Put the text between these delimiters, unless it has a backslash or one of them."""
    return _Piece(text, () if any(one in text for one in ("\\", *delimiters)) else delimiters)


def link(address: str, label: str) -> str:
    """Return the markup of a link, or plain text if `address` does not match `ADDRESS`."""
    if not ADDRESS.match(address):
        return escaped(f"{label} ({address})")
    target = address.replace("!", "%21")
    if label in ("", address):
        return f"[{target}]"
    if re.search(r"[\[\]|]", label):  # they end a label, also if they are escaped
        return f"{escaped(label)} ([{target}])"
    return f"[{escaped(label)}|{target}]"


def _code(text: str, delimiters: tuple[str, ...]) -> _Piece:
    """Return the markup of inline code.

    Jira shows a backslash before a symbol unchanged only in `{noformat}`. Code with such a
    backslash goes there if that is safe, so that people can copy the command.
    """
    if _BACKSLASH.search(text) and not _ACTS_IF_CUT.search(text):
        gap = " " if text.endswith("\\") else ""  # it must not look like an escape of the macro
        return _Piece(f"{{noformat}}{text}{gap}{{noformat}}")
    text = _BACKSLASH.sub(rf"\g<0>{ZERO_WIDTH_SPACE}", text)
    piece = _within(delimiters, _with_backslashes(text).replace("}", "\\}"))
    return _Piece(piece.text, (*piece.delimiters, _CODE))


def _styled(run: _Piece, before: str, after: str) -> str:
    """Put the delimiters around a run of text. `before` and `after` are the characters beside it.

    Beside a letter of any script, Jira reads a delimiter only in braces: `un{*}bold{*}`.
    """
    # White space at either end, and a start that looks like a list, stay outside the delimiters.
    block_like = None if _CODE in run.delimiters else _LIKE_A_BLOCK.match(run.text)
    rest = run.text[block_like.end() if block_like else 0 :].lstrip()
    if not run.delimiters or not rest:
        return run.text
    left = run.text.removesuffix(rest)
    text = rest.rstrip()
    right = rest.removeprefix(text)
    neighbours = (left[-1:] or before, right[:1] or after)
    has_boundaries = all(map(_BOUNDARY.fullmatch, neighbours))
    for delimiter in reversed(run.delimiters):
        end = "}}" if delimiter == _CODE else delimiter
        text = f"{delimiter}{text}{end}" if has_boundaries else f"{{{delimiter}}}{text}{{{end}}}"
    return f"{left}{text}{right}"
