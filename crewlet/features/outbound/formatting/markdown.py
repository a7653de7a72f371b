"""Prepares an answer for vendors that render Markdown themselves. No I/O.

The text is parsed only to find its blocks and its code. What is posted is the source as written,
with mentions of everyone and GitLab's commands made harmless.
"""

import hashlib
import re
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import count
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token

from crewlet.features.outbound.formatting.meter import TooCostlyError, add_meter
from crewlet.features.outbound.formatting.splitting import Block

MAX_DEPTH: Final = 40
"""The deepest nesting of lists and quotes that the parser reads. It leaves out the rest."""

CODE_BLOCKS: Final = ("fence", "code_block")

_EVERYONE: Final = re.compile(r"(?<![A-Za-z0-9])@(?=(?:all|channel|here)(?![A-Za-z0-9]))", re.I)
"""The `@` of `@all`, `@channel` or `@here`."""
_QUICK_ACTION: Final = re.compile(r"^[ \t]*/(?=\w+(?:\s|$))", re.MULTILINE)
"""The start of a line such as `/merge`, up to its slash. GitLab runs such a line."""
_GITLAB_BLOCK: Final = re.compile(r"^[ \t]*(?:>>>[ \t]*$|\$\$)|\A(?:---|\+\+\+|;;;)", re.MULTILINE)
"""The start of a block that only GitLab knows: a `>>>` quote, math, or front matter."""
_BARE_ADDRESS: Final = re.compile(r"(?:(?<=http)|(?<=https))://[^\s<>`\[\]\\]*[^\W_]")
"""The rest of a URL after `http` or `https`, up to its last letter or digit."""
_PARAGRAPH: Final = re.compile(r"(\n*)(.+(?:\n.+)*)")
"""The line breaks before a paragraph, and the paragraph."""
ZERO_WIDTH_SPACE: Final = "\u200b"


@cache
def parser(*, html: bool, metered: bool = False) -> MarkdownIt:
    """Return the Markdown parser. With `html`, it reads HTML tags as markup and not as text.

    With `metered`, it raises TooCostlyError when a text takes too much work.
    """
    options = {"html": html, "maxNesting": MAX_DEPTH, "inline_definitions": True}
    markdown = MarkdownIt("commonmark", options).enable(["table", "strikethrough"])
    markdown.inline.ruler.after("text", "address", _address)
    if html:
        markdown.inline.ruler.before("html_inline", "comment", html_comment)
    if metered:
        add_meter(markdown)
    return markdown


def fenced_if_costly(text: str) -> str:
    """Put the whole text into a code block if parsing it would block the node for minutes."""
    source = re.sub(r"\r\n?", "\n", text)
    try:
        for html in (False, True) if "<" in text else (False,):
            markdown = parser(html=html, metered=True)
            markdown.block.parse(source, markdown, {"allowance": len(source)}, [])
    except TooCostlyError:
        fence = _fence_for(text)
        return f"{fence}\n{text}\n{fence}"
    return text


def _fence_for(body: str) -> str:
    """Return a code fence that is longer than any run of backticks in `body`."""
    return "`" * max([3, *(len(run) + 1 for run in re.findall("`+", body))])


def _address(state: StateInline, silent: bool) -> bool:
    """A parser rule: take a bare URL as text, as GitHub does.

    Otherwise the `__init__` in a URL that ends in `/__init__.py` would become bold.
    """
    if (found := _BARE_ADDRESS.match(state.src, state.pos, state.posMax)) is None:
        return False
    if not silent:
        state.pending += found[0]
    state.pos = found.end()
    return True


def html_comment(state: StateInline, silent: bool) -> bool:
    """Parse an HTML comment, in place of the parser's own rule.

    That rule misses the ending `--->`, and then takes quadratic time.
    """
    if not state.src.startswith("<!--", state.pos):
        return False
    end = state.src.find("-->", state.pos + 2)
    kind, end = ("text", state.pos + 1) if end < 0 else ("html_inline", end + 3)
    if not silent:
        state.push(kind, "", 0).content = state.src[state.pos : end]
    state.pos = end
    return True


def structure(text: str, *, html: bool) -> list[Token]:
    """Return the tokens of the blocks, without the costly parsing of what is inside them."""
    tokens: list[Token] = []
    markdown = parser(html=html)
    markdown.block.parse(text, markdown, {}, tokens)
    return tokens


def blocks(text: str, *, html: bool) -> Iterator[Block]:
    """Cut the source into paragraphs, tables and code. A fence that is still open is closed."""
    lines = text.split("\n")
    done = 0
    for token in structure(text, html=html):
        is_table = token.type == "table_open" and not token.level
        if token.map is None or not (is_table or token.type in CODE_BLOCKS):
            continue
        start, end = token.map
        yield from _paragraphs(lines[done:start])
        gap = "\n" if start and lines[start - 1] else "\n\n"
        yield _table(lines[start:end], gap) if is_table else _code(token, lines[start:end], gap)
        done = end
    yield from _paragraphs(lines[done:])


def _paragraphs(lines: Sequence[str]) -> Iterator[Block]:
    for found in _PARAGRAPH.finditer("\n" + "\n".join(lines)):
        yield Block(found[2], found[1])


def _table(lines: Sequence[str], gap: str) -> Block:
    """Return a table. If it is split over several posts, each part repeats the header."""
    return Block("\n".join(lines), gap, f"{lines[0]}\n{lines[1]}\n", "\n".join(lines[2:]))


def _code(token: Token, lines: Sequence[str], gap: str) -> Block:
    """Return a code block, closing its fence if it is still open.

    If it must be split over several posts, each part gets its own fence, outside any list or quote.
    """
    body = token.content.removesuffix("\n")
    source = "\n".join(lines)
    fence = token.markup or _fence_for(body)
    body_lines = body.count("\n") + 1 if token.content else 0
    # A closed fence has two lines more than its body.
    if token.type == "fence" and not token.level and len(lines) < body_lines + 2:
        source += f"\n{fence}"
    return Block(source, gap, f"{fence}{token.info}\n", body, f"\n{fence}")


def without_calls(text: str, *, html: bool) -> str:
    """Make `@all`, `@channel` and `@here` plain text, by an invisible character after the `@`.

    They are left alone in code and in a link's address.
    """
    literal = _literal(text, _EVERYONE, inline=True, html=html)
    return _EVERYONE.sub(
        lambda match: "@" if match.end() in literal else f"@{ZERO_WIDTH_SPACE}", text
    )


def without_quick_actions(text: str) -> str:
    """Escape each line such as `/merge`, which GitLab would run, except in a code block."""
    literal = _literal(text, _QUICK_ACTION, inline=False, html=True)
    if literal:
        # GitLab has blocks of its own, such as `>>>`. Inside them it ignores a fence that our
        # parser sees. So if the text has one, every such line is escaped.
        gitlab_blocks = {found.end() for found in _GITLAB_BLOCK.finditer(text)}
        if gitlab_blocks - _literal(text, _GITLAB_BLOCK, inline=False, html=True):
            literal = set()
    return _QUICK_ACTION.sub(
        lambda match: match[0] if match.end() in literal else f"{match[0][:-1]}\\/", text
    )


def _literal(text: str, pattern: re.Pattern[str], *, inline: bool, html: bool) -> set[int]:
    """Return the end index of each match of `pattern` that is in code or in a link's address.

    The parser gives no positions within a line. So a numbered tag is added to each match, and the
    tags are looked for in the parsed code. Without `inline`, only code blocks count.
    """
    ends = [found.end() for found in pattern.finditer(text)]
    if not ends:
        return set()
    tag = "z" + hashlib.sha256(text.encode()).hexdigest()[:8]
    numbers = count()
    tagged = pattern.sub(lambda found: f"{found[0]}{tag}{next(numbers)}z", text)
    tokens = parser(html=html).parse(tagged) if inline else structure(tagged, html=html)
    spans = [span for token in tokens for span in token.children or ()]
    code = [one.content for one in (*tokens, *spans) if one.type in (*CODE_BLOCKS, "code_inline")]
    code += (str(one.attrs["href"]) for one in spans if one.type == "link_open")
    return {ends[int(number)] for number in re.findall(rf"{tag}(\d+)z", "\n".join(code))}
