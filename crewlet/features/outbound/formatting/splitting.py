"""Packs the blocks of a text into posts of a limited size. No I/O."""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from msgspec import Struct

type Size = Callable[[str], int]
"""Measures a text in the units of the limit, such as UTF-16 units."""

_OPEN_MARKUP: Final = re.compile(r"(?:&#?\w{0,6}|\\+|<[^<>\n]*|\\*\[[^\[\]\n]*)\Z")
"""An unfinished entity, escape or link at the end of a text. A cut must go before it."""
_LOOK_BACK: Final = 500
"""How many characters before the limit are searched for a better place to cut."""


class Block(Struct, frozen=True):
    """A paragraph, a table or a piece of code.

    - `text` is the whole block.
    - `gap` separates it from the block before it in the same post.
    - `opening`, `body` and `closing` are used if `text` needs several posts. Each post then has a
      part of `body` between the other two, which for code are its fences.
    """

    text: str
    gap: str = "\n\n"
    opening: str = ""
    body: str = ""
    closing: str = ""


def framed(opening: str, body: str, closing: str, gap: str = "\n\n") -> Block:
    """Return a block that repeats `opening` and `closing` in each post, as code does its fence."""
    return Block(opening + body + closing, gap, opening, body, closing)


def joined(blocks: Iterable[Block]) -> str:
    return "".join(block.gap + block.text for block in blocks).lstrip("\n")


def packed(blocks: Iterable[Block], post_limit: int, size: Size) -> list[str]:
    """Return posts of at most `post_limit`. A block is cut only if an empty post is too small."""
    posts: list[list[str]] = []
    free = 0
    for block in blocks:
        for gap, piece in _pieces(block, post_limit, free, size):
            if gap and (needed := size(gap + piece)) <= free:
                posts[-1] += (gap, piece)
                free -= needed
            else:
                posts.append([piece])
                free = post_limit - size(piece)
    return ["".join(post) for post in posts]


def _pieces(block: Block, post_limit: int, free: int, size: Size) -> Iterator[tuple[str, str]]:
    """Cut a block into pieces that fit a post, and yield each with the gap that goes before it.

    The gap is empty if the piece must start a new post. `free` is the size that the current post
    can still take.
    """
    if size(block.text) <= post_limit:
        yield block.gap, block.text
        return
    opening = block.opening
    body = block.body
    closing = block.closing
    gap = block.gap
    # Cut the whole text if the block has no fences, or if they would fill over half of each post.
    if not body or size(opening + closing) > post_limit // 2:
        opening = ""
        body = block.text
        closing = ""
    elif opening:
        gap = "\n\n"
    fence_size = size(opening + closing)
    start = 0
    # The first piece shares the current post only if most of that post is still free.
    part_limit = (free - size(gap) if free > post_limit * 3 // 4 else post_limit) - fence_size
    while start < len(body):
        part = _first_part(body[start : start + part_limit + 1], part_limit, size)
        # A line break at the cut belongs to neither piece.
        start += len(part) + body.startswith("\n", start + len(part))
        if part.strip() or opening:
            yield gap, opening + part + closing
        gap = ""
        part_limit = post_limit - fence_size


def _first_part(text: str, part_limit: int, size: Size) -> str:
    """Return the longest good start of the text that fits into `part_limit`.

    It ends at the end of a line if possible, or else after a word, and not inside an escape or a
    link.
    """
    if size(text) <= part_limit:
        return text
    while (over := size(text) - part_limit) > 0:
        text = text[: -max(1, over // 4)]
    if (end := text.rfind("\n")) > 0:
        return text[:end]
    earliest = max(1, len(text) - _LOOK_BACK)
    if (end := text.rfind(" ", earliest)) > 0:
        text = text[: end + 1]
    markup = _OPEN_MARKUP.search(text, earliest)
    return text[: markup.start()] if markup else text
