"""Cuts a text into the chunks that a model embeds. No I/O.

Where a chunk ends depends only on the paragraphs near it, so an edit changes few chunks.
"""

import hashlib
import re
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

CHUNK_CHARS: Final = 1000
"""The size of a chunk in characters, give or take a sentence.

The local model reads 256 tokens, and longer chunks ranked worse.
"""

MAX_CHUNKS: Final = 200

_PARAGRAPH: Final = re.compile(r"(?<=\n\n)(?=[^\n])|(?<=\n\r\n)")
_SENTENCE: Final = re.compile(r"(?<=[.!?] )|(?<=[\n\u3002])")
_PIECE: Final = re.compile(rf"(?s).{{1,{CHUNK_CHARS // 4}}}(?:\s|\Z)|.{{1,{CHUNK_CHARS // 4}}}")
"""A part of an overlong sentence, which ends at white space if it can."""


class Chunk(NamedTuple):
    """`text` starts with the title. The rest begins at `offset` in the body."""

    offset: int
    text: str

    @property
    def digest(self) -> bytes:
        return hashlib.sha256(self.text.encode()).digest()[:12]


def chunks(title: str, body: str) -> list[Chunk]:
    """Return the first MAX_CHUNKS chunks, and at least one."""
    found = []
    offset = 0
    for part in _parts(body[: 2 * MAX_CHUNKS * CHUNK_CHARS]):
        if part.strip():
            found.append(Chunk(offset, f"{title}\n{part.strip()}"))
        offset += len(part)
    return found[:MAX_CHUNKS] or [Chunk(0, title)]


def _parts(body: str) -> Iterator[str]:
    """Join short paragraphs and cut long ones. The parts add up to the body."""
    part = ""
    for paragraph in _PARAGRAPH.split(body):
        # An anchor is a preferred place to cut: a heading, or about each fourth paragraph, chosen
        # by its own text. So after an edit, the cuts soon fall in their old places again.
        is_anchor = paragraph.startswith("#") or zlib.crc32(paragraph.encode()) % 4 == 0
        too_long = len(part) + len(paragraph) > CHUNK_CHARS
        # Cut before this paragraph if the part is long enough. Less is enough before an anchor, and
        # still less if the paragraph would not fit.
        if len(part) >= (
            CHUNK_CHARS // 5 if too_long else CHUNK_CHARS // 2 if is_anchor else CHUNK_CHARS
        ):
            yield part
            part = ""
        part += paragraph
        if len(part) > CHUNK_CHARS:
            yield from _equal_parts(part)
            part = ""
    yield part


def _equal_parts(text: str) -> list[str]:
    """Cut a long text into parts of similar size, about CHUNK_CHARS at most, between sentences."""
    part_count = -(-len(text) // CHUNK_CHARS)  # rounded up
    part_chars = len(text) / part_count
    parts = [""]
    for sentence in _SENTENCE.split(text):
        for piece in _PIECE.findall(sentence) if len(sentence) > CHUNK_CHARS else (sentence,):
            if parts[-1] and len(parts[-1]) + len(piece) / 2 > part_chars:
                parts.append("")
            parts[-1] += piece
    if len(parts) > 1 and len(parts[-1]) < CHUNK_CHARS / 5:
        parts[-2:] = ["".join(parts[-2:])]
    return parts
