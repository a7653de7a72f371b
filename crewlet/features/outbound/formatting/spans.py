"""Splits a line of Markdown into spans: text, code, links and delimiters of emphasis. No I/O.

It corrects the parser where the author meant no emphasis, as in `24*60*60` or `__init__.py`.
"""

import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

from markdown_it.token import Token

ADDRESS: Final = re.compile(r"https?://|mailto:", re.IGNORECASE)
"""The start of a safe link target. Any other could be a mention, such as Slack's `!channel`."""

_MENTION: Final = re.compile(
    r"<@(?P<slack>\w{1,40})(?:\|[^<>\n]{0,100})?>|\[~(?:accountid:)?(?P<jira>[^\[\]\s]{1,160})\]"
)
"""A mention of an account: `<@U123>` at Slack, `[~name]` or `[~accountid:ID]` at Jira."""
_UNSPACED_SCRIPTS: Final = ("CJK", "HIRAGANA", "KATAKANA", "HANGUL", "THAI", "LAO", "KHMER")
"""Scripts in which real emphasis may touch a letter, by the start of their Unicode names."""


def spans_of(line: Token, names: Mapping[str, str]) -> Iterator[Token]:
    """Yield the line's spans. Delimiters inside a word, as in `24*60*60`, are text."""
    spans = [one for one in line.children or () if one.content or one.type != "text"]
    opened: list[int] = []
    for end, span in enumerate(spans):
        if span.type in ("em_open", "strong_open"):
            opened.append(end)
        elif span.type in ("em_close", "strong_close"):
            start = opened.pop()
            if _is_in_word(spans, start, -1) or _is_in_word(spans, end, 1):
                spans[start] = spans[end] = _text(span.markup)
    for is_text, group in groupby(spans, lambda one: one.type == "text"):
        if is_text:
            yield _text(with_names("".join(one.content for one in group), names))
        else:
            yield from group


def with_names(text: str, names: Mapping[str, str]) -> str:
    """Replace the mentions of known accounts. The keys of `names` are in lower case."""
    return _MENTION.sub(lambda one: names.get((one["slack"] or one["jira"]).lower(), one[0]), text)


def _is_in_word(spans: Sequence[Token], delimiter: int, outwards: int) -> bool:
    """Whether a word, a path or a formula goes on beyond the delimiter at the index `delimiter`.

    `outwards` points away from the emphasised text: -1 for an opening delimiter, 1 for a closing
    one.
    """
    outside = _beside(spans, delimiter, outwards)
    inside = _beside(spans, delimiter, -outwards)
    if _is_letter(outside[:1]):
        return not _is_unspaced(inside[:1])
    if outwards < 0 and outside.startswith((")", "]")):  # `(a+b)*(c+d)*(e)`
        return True
    # `__init__.py` and `src/*/a/*.py`, but not `**$5**/month`.
    may_be_name = spans[delimiter].markup.startswith("_") or inside.startswith("/")
    goes_on = outside[:1] in "./(" and (_is_letter(outside[1:]) or outside == "()")
    return may_be_name and goes_on


def _beside(spans: Sequence[Token], index: int, step: int) -> str:
    """Return up to two characters of text before (`step` -1) or after (1) a span, nearest first."""
    index += step
    is_text = 0 <= index < len(spans) and spans[index].type == "text"
    return spans[index].content[::step][:2] if is_text else ""


def _is_letter(character: str) -> bool:
    return character.isalnum() and not _is_unspaced(character)


def _is_unspaced(character: str) -> bool:
    return unicodedata.name(character or " ", "").startswith(_UNSPACED_SCRIPTS)


def _text(content: str) -> Token:
    return Token("text", "", 0, content=content)
