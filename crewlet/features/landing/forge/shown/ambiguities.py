"""Finds Markdown that a forge may read otherwise than our parser.

A stranger could use such a difference to hide an order for the agent from the person who reads the
issue.
"""

import re
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from markdown_it.token import Token

from crewlet.features.landing.forge.shown.page import LEFT_OUT
from crewlet.features.landing.forge.shown.parser import MAX_DEPTH

MAX_CHARS: Final = 65_536
"""GitHub's own limit for a text. Gitea has none."""

_MAY_HIDE: Final = re.compile(r"""(?i)<[a-z/!?]|[\[|{]|```|~~~|\A\s*+["'(]""")
"""The start of any markup that could hide text, such as a tag, a link, a table or a fence."""

_INLINE_MARKUP: Final = re.compile(r"(?i)<[a-z/!?]|\][(\[]|!\[")
_DEFINITION: Final = re.compile(r"""\[[^\[\]]++\]:\s*+[^ \t\n]++[ \t]*+(?:["'(\n]|\Z)""")
_LINK: Final = re.compile(
    r"""\]\(\s*+[^ \t\n(\x01-\x1f]*+[(\x01-\x08\x0b-\x1f]"""
    r"""(?:[^ \t\n]{200}|[^ \t\n]*+\s++(?:"[^"]*+"|'[^']*+'|\([^()]*+\))?\s*+\))"""
)
"""`_DEFINITION` and `_LINK` match link syntax that our parser has left as text.

A forge accepts more addresses, such as one with an unclosed parenthesis, and would hide them.
"""

_ESCAPE_IN_ADDRESS: Final = re.compile(r"(?:://|www\.)[^\s<\0]{0,999}+(?<=\\)<")
_GITEA_BLOCK: Final = re.compile(r"(?m)^[ \t]*+(?::[ \t]|\\\[(?!.*\\\]))")
"""A line that starts a block only on Gitea: a definition (`: text`) or a formula."""

_SHIFTS_CODE: Final = re.compile(r"`|(?:://|www\.)[^\s\0]{0,999}+\S")
"""A stray backtick or a bare URL, after which a forge may pair the backticks differently."""

_LONGEST_BACKTICK_RUN: Final = "`" * 80
"""GitHub takes no longer run as a delimiter, and code with this run in it may need one."""


def before_markup(text: str) -> str:
    """Return the text up to its first markup, followed by LEFT_OUT if anything was cut off.

    No parser can hide a part of that start.
    """
    found = _MAY_HIDE.search(text, 0, MAX_CHARS)
    end = found.start() if found else MAX_CHARS
    return text if end >= len(text) else text[:end] + LEFT_OUT


def is_too_deep(paragraph: str) -> bool:
    """Whether square brackets are nested about as deeply as our parser can follow."""
    steps = (1 if one == "[" else -1 for one in re.findall(r"[\[\]]", paragraph))
    depths = accumulate(steps, lambda depth, step: max(0, depth + step), initial=0)
    return max(depths) >= MAX_DEPTH - 1


def starts_gitea_block(paragraph: str) -> bool:
    """Whether Gitea may read the paragraph as the start of a definition or a formula.

    Inside those, Gitea may see a code fence begin or end in another place than we do.
    """
    has_formula = any(line.lstrip().startswith("$$") for line in paragraph.split("\n"))
    return bool(_GITEA_BLOCK.search(paragraph) or (has_formula and paragraph.count("$$") % 2))


def may_hide(paragraph: str, spans: Sequence[Token], *, may_be_gitea: bool) -> bool:
    """Whether a forge may see markup in what we take for text or code."""
    prose = "".join(map(_as_prose, spans))
    if _DEFINITION.match(paragraph) or _LINK.search(prose) or _ESCAPE_IN_ADDRESS.search(prose):
        return True
    # The other risk is inline code that contains markup. It is harmless only if the forge agrees
    # that it is code, and the text before it can change that.
    code = "".join(span.content for span in spans if span.type == "code_inline")
    if not _INLINE_MARKUP.search(paragraph) or not re.search(r"[<\[\]]", code):
        return False
    before_code = prose[: prose.rfind("\0") + 1]  # `_as_prose` has turned inline code into NUL
    # Gitea reads `$...$` as a formula, which may swallow the backtick that opens the code.
    if may_be_gitea and "$" in before_code and paragraph.count("$") > 1:
        return True
    return bool(_SHIFTS_CODE.search(before_code)) or _LONGEST_BACKTICK_RUN in code


def _as_prose(span: Token) -> str:
    """Return a token's text for the patterns above: code becomes NUL, and other markup `_`."""
    spellings = {"text": span.content, "text_special": span.markup, "code_inline": "\0"}
    return spellings.get(span.type, "_")
