"""Stops the Markdown parser on a text whose cost grows faster than its length. No I/O.

A model or a stranger can write such a text, and parsing it would block the node for minutes.
"""

from typing import Final

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock

MAX_TOKENS: Final = 50_000
"""The most tokens of one parse. A table can have many, because short rows are padded."""

MAX_STEPS: Final = 100_000
"""The most lines that the parser may move over.

For each of many short quotations, it may scan all the lines that follow.
"""


class TooCostlyError(Exception):
    """The text needs more than MAX_TOKENS or MAX_STEPS."""


def add_meter(markdown: MarkdownIt) -> None:
    """Make the parser raise TooCostlyError at the limits.

    A number under `allowance` in the environment of a parse is added to both limits.
    """
    ruler = markdown.block.ruler
    ends = ["paragraph", "reference", "blockquote"]
    ruler.before(ruler.get_all_rules()[0], "meter", _meter, {"alt": ends})


def _meter(state: StateBlock, line: int, end: int, silent: bool) -> bool:
    """A rule that matches nothing. The parser tries it wherever a block may begin or end."""
    env = state.env
    env["steps"] = env.get("steps", 0) + abs(line - env.get("line", 0))
    env["line"] = line
    allowance = env.get("allowance", 0)
    if env["steps"] > MAX_STEPS + allowance or len(state.tokens) > MAX_TOKENS + allowance:
        raise TooCostlyError
    return False
