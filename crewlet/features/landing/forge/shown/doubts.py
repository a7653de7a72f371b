"""Finds Markdown that a forge may read otherwise than our parser.

A stranger could use such a difference to hide an order for the agent from the person who reads the
issue.
"""

from __future__ import annotations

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
_INLINE_MARKUP: Final = re.compile(r"(?i)<[a-z/!?]|\][(\[]|!\[")
_DEFINITION: Final = re.compile(r"""\[[^\[\]]++\]:\s*+[^ \t\n]++[ \t]*+(?:["'(\n]|\Z)""")
_LINK: Final = re.compile(
    r"""\]\(\s*+[^ \t\n(\x01-\x1f]*+[(\x01-\x08\x0b-\x1f]"""
    r"""(?:[^ \t\n]{200}|[^ \t\n]*+\s++(?:"[^"]*+"|'[^']*+'|\([^()]*+\))?\s*+\))"""
)
"""In both, a forge takes addresses that our parser refuses, as with an open parenthesis."""

_ESCAPE_IN_ADDRESS: Final = re.compile(r"(?:://|www\.)[^\s<\0]{0,999}+(?<=\\)<")
_GITEA_BLOCK: Final = re.compile(r"(?m)^[ \t]*+(?::[ \t]|\\\[(?!.*\\\]))")
_SHIFTS_CODE: Final = re.compile(r"`|(?:://|www\.)[^\s\0]{0,999}+\S")


def before_markup(text: str) -> str:
    """Return the start of a text in which no parser can hide anything."""
    found = _MAY_HIDE.search(text, 0, MAX_CHARS)
    end = found.start() if found else MAX_CHARS
    return text if end >= len(text) else text[:end] + LEFT_OUT


def is_too_deep(paragraph: str) -> bool:
    steps = (1 if one == "[" else -1 for one in re.findall(r"[\[\]]", paragraph))
    depths = accumulate(steps, lambda depth, step: max(0, depth + step), initial=0)
    return max(depths) >= MAX_DEPTH - 1


def starts_gitea_block(paragraph: str) -> bool:
    """In a definition or a formula, a fence may begin or end elsewhere."""
    has_formula = any(line.lstrip().startswith("$$") for line in paragraph.split("\n"))
    return bool(_GITEA_BLOCK.search(paragraph) or (has_formula and paragraph.count("$$") % 2))


def may_hide(paragraph: str, spans: Sequence[Token], *, may_be_gitea: bool) -> bool:
    """Whether a forge may see markup in what we take for text or code."""
    prose = "".join(map(_as_prose, spans))
    if _DEFINITION.match(paragraph) or _LINK.search(prose) or _ESCAPE_IN_ADDRESS.search(prose):
        return True
    code = "".join(span.content for span in spans if span.type == "code_inline")
    if not _INLINE_MARKUP.search(paragraph) or not re.search(r"[<\[\]]", code):
        return False
    before_code = prose[: prose.rfind("\0") + 1]
    if may_be_gitea and "$" in before_code and paragraph.count("$") > 1:
        return True
    return bool(_SHIFTS_CODE.search(before_code)) or "`" * 80 in code


def _as_prose(span: Token) -> str:
    spellings = {"text": span.content, "text_special": span.markup, "code_inline": "\0"}
    return spellings.get(span.type, "_")
