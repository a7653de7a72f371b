"""A Markdown parser that knows footnotes, and keeps the spelling of all that is visible."""

import re
from functools import cache
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock, table
from markdown_it.rules_inline import StateInline, backtick

from crewlet.features.outbound.formatting.markdown import html_comment
from crewlet.features.outbound.formatting.meter import add_meter

MAX_DEPTH: Final = 20
"""The deepest nesting of blocks or brackets that the parser follows."""

_FOOTNOTE: Final = re.compile(r"(\[\^[^\]\n]{1,999}\]):[ \t]*")


class _Parser(MarkdownIt):
    """Leaves the addresses of links as they were written."""

    def validateLink(self, url: str) -> bool:
        """Accept every address. A forge hides a link's title even if it refuses the address."""
        return True

    def normalizeLink(self, url: str) -> str:
        return url

    def normalizeLinkText(self, link: str) -> str:
        return link


@cache
def parser() -> MarkdownIt:
    """Return the shared parser.

    Its rules for emphasis and line breaks are off, so that `__init__` and indentation stay as they
    were written.
    """
    options = {"maxNesting": MAX_DEPTH, "inline_definitions": True, "store_labels": True}
    markdown = _Parser("commonmark", options).disable(["emphasis", "newline"])
    ends = ["paragraph", "reference", "blockquote"]
    markdown.block.ruler.before("table", "footnote", _footnote, {"alt": ends})
    add_meter(markdown)
    # On a forge, the start of any other block is no table's header.
    markdown.block.ruler.before("lheading", "late_table", table, {"alt": ends[:2]})
    markdown.inline.ruler.at("backticks", _code)
    markdown.inline.ruler.before("html_inline", "comment", html_comment)
    return markdown


def _code(state: StateInline, silent: bool) -> bool:
    """The rule for inline code. Its token keeps the source, with backticks and line breaks."""
    start, count = state.pos, len(state.tokens)
    if not backtick(state, silent):
        return False
    if len(state.tokens) > count:
        state.tokens[-1].content = state.src[start : state.pos]
    return True


def _footnote(state: StateBlock, line: int, end: int, silent: bool) -> bool:
    """The rule for a footnote, `[^label]: text`. Return whether one starts in `line`.

    Like a list item, it holds further blocks that are indented by four spaces. With `silent`, the
    parser only asks, and no tokens are made.
    """
    found = _FOOTNOTE.match(state.src, state.bMarks[line] + state.tShift[line])
    if found is None or state.is_code_block(line):
        return False
    if silent:
        return True
    token = state.push("footnote_open", "", 1)
    before = (state.blkIndent, state.bMarks[line], state.tShift[line], state.sCount[line])
    state.blkIndent += 4
    state.bMarks[line], state.tShift[line], state.sCount[line] = found.end(), 0, state.blkIndent
    state.md.block.tokenize(state, line, end)
    state.blkIndent, state.bMarks[line], state.tShift[line], state.sCount[line] = before
    token.info, token.map = found[1], [line, state.line]
    state.push("footnote_close", "", -1)
    return True
