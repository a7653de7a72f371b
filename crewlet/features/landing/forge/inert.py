"""Makes an agent's Markdown safe to post on a forge, and keeps it readable. No I/O.

Posted as it is, the text could notify people, close issues, load images or command a bot. A
zero-width space (BREAK) breaks each such construct. Code stays exact, so that it can be copied,
unless a forge might disagree with our parser about where the code is.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from markdown_it.token import Token

from crewlet.features.landing.forge.markup import closed_by, closing_nothing
from crewlet.features.outbound.formatting.markdown import (
    MAX_DEPTH,
    fenced_if_costly,
    parser,
    structure,
)
from crewlet.features.outbound.formatting.markdown import ZERO_WIDTH_SPACE as BREAK

_ACTIVE: Final = re.compile(
    r"@(?!\s)(?!(?<=[a-z]@)[a-z0-9-]+\.[a-z])"  # a mention, but no e-mail address
    r"|<(?=[a-z/!?])(?!https?://[^\s<>`]{1,999}>)"
    r"|[!\[](?=\\?\[)"  # an image, which Gitea also makes of [[a.png]]
    r"|&(?=#?\w+;)(?!(?:lt|gt|amp|quot);)"  # an entity can spell a mention
    r"|\$(?=\$)"  # a block of mathematics may take in the node's lines
    r"|\[(?=\^)"  # a footnote would stand below them
    r"|^/(?=[a-z-]+(?:\s|$))",  # a command for a bot
    re.IGNORECASE | re.MULTILINE,
)
"""A character that starts something on which a forge acts. BREAK goes after it."""

_IN_ADDRESS: Final = re.compile(r"https?://[\w./%-]+\Z")
_DRAWING: Final = re.compile(r"(?i)(?<=```|~~~)[^\S\n]*(?=mermaid|geojson|topojson|stl|math)")
"""The place before a fence's language that a forge would draw and not show as code."""

_NUMBER: Final = re.compile(r"(?i)[#!](?=\S)|GH(?=\\?-)|/(?=issues|pull)")
"""The start of a reference to an issue: `#7`, `!7`, `GH-7` or a URL's `/issues`."""

_FOREIGN_BLOCK: Final = re.compile(r"^\s*(?:\\\[|:\s)", re.MULTILINE)
"""Mathematics or a definition, in which a forge may read a fence differently."""

_DISPUTED: Final = re.compile(
    r"[`$]|\\[(\[]"  # a stray backtick, mathematics
    r"|(?://|www\.|@|\]\()\S{0,999}\x00|\S{999}",  # an address may swallow the start of code
    re.IGNORECASE | re.MULTILINE,
)
"""Signs in a paragraph that a forge may find its inline code elsewhere. NUL stands for code."""


def as_markdown(text: str) -> str:
    """Return Markdown that mentions no person, closes no issue and loads nothing.

    It must not start a post, where a forge may read front matter."""
    text = closing_nothing(text.replace(BREAK, "")).replace("<!-- crewlet:", "<!-- crewlet ")
    text = fenced_if_costly(_DRAWING.sub("text ", text.strip()))
    # The parser gives no positions for inline code. So write each active character's offset behind
    # it, parse that copy, and see which offsets end up inside code.
    numbered = _ACTIVE.sub(lambda found: f"{found[0]}{BREAK}{found.start()}{BREAK}", text)
    tokens = parser(html=False).parse(numbered)
    is_too_deep = any(token.level >= MAX_DEPTH - 1 for token in tokens)
    code = "" if is_too_deep or any(map(_is_foreign, tokens)) else "\n".join(_code(tokens))
    offsets_in_code = set(map(int, re.findall(rf"{BREAK}(\d+){BREAK}", code)))
    text = _ACTIVE.sub(
        lambda found: found[0] if found.start() in offsets_in_code else _broken(found), text
    )
    if is_too_deep or _closes(parser(html=False).parse(text)):
        text = _NUMBER.sub(rf"\g<0>{BREAK}", text)
    return _with_closed_fence(text)


def _broken(found: re.Match[str]) -> str:
    """Return the harmless form of an active character. In a URL, `@` is percent-encoded."""
    start = found.start()
    if found[0] == "@" and _IN_ADDRESS.search(found.string, max(0, start - 300), start):
        return "%40"
    return found[0] + BREAK


def _spans(tokens: Sequence[Token]) -> list[Token]:
    return [span for token in tokens for span in token.children or ()]


def _code(tokens: Sequence[Token]) -> Iterator[str]:
    """Yield the contents of all code blocks, and of inline code unless any of it is disputed."""
    yield from (token.content for token in tokens if token.type == "fence")
    if not any(_is_disputed(token) for token in tokens if token.type == "inline"):
        yield from (span.content for span in _spans(tokens) if span.type == "code_inline")


def _is_foreign(token: Token) -> bool:
    """Whether a forge may parse this block differently, so that no code can be trusted as code."""
    if token.type == "inline":
        return bool(_FOREIGN_BLOCK.search(token.content))
    return token.type == "definition"


def _is_disputed(token: Token) -> bool:
    """Whether a forge may disagree with our parser about the inline code of this paragraph.

    Code that is certain is replaced by NUL in `prose`. Code that spans lines, or may span the cells
    of a table, keeps its backticks, which `_DISPUTED` then finds.
    """
    prose = token.content
    for span in _spans([token]):
        if span.type == "code_inline" and not ("|" in span.content and "\n" in prose):
            prose = prose.replace(f"{span.markup}{span.content}{span.markup}", "\x00", 1)
    return bool(_DISPUTED.search(prose))


def _closes(tokens: Sequence[Token]) -> bool:
    """Whether a closing word reaches an issue through markup, as in `**Fixes** #2`."""
    spans = _spans(tokens)
    words = [" " if span.type.endswith("break") else span.content for span in spans]
    targets = [str(span.attrs.get("href", span.content)) for span in spans]
    readings = ("".join(words), " ".join(words), " ".join(targets))
    return any(closed_by(" ".join(one.split())) for one in readings)


def _with_closed_fence(text: str) -> str:
    """Close a code fence that the text leaves open, or it would swallow the node's next lines."""
    last = structure(f"{text}\n\nend", html=False)[-1]
    return f"{text}\n{last.markup}" if last.type == "fence" else text
