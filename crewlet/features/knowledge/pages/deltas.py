"""Encodes one version of a page as a delta: the pieces that it shares with another version.

Stored rows were made by these rules, so `rebuilt` must keep reading them the same way.
"""

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

type Piece = str | tuple[int, int]
"""A text of its own, or the start and the end of a part of the other text."""

SHORTEST_LINE: Final = 16
"""A shorter line is stored as text, unless it continues the piece before it."""


def delta(text: str, other: str) -> list[Piece]:
    """Return the pieces from which `rebuilt` makes `text` out of `other`.

    The common start and end are references into `other`, and so are common lines between them. For
    example, `delta("a cat", "a hat")` is `[(0, 2), "c", (3, 5)]`.
    """
    lengths = range(1, min(len(text), len(other)) + 1)
    # `head` and `tail` are the lengths of the common start and of the common end.
    head = bisect_left(lengths, True, key=lambda n: not other.startswith(text[:n]))
    tail = bisect_left(lengths[: len(lengths) - head], True, key=lambda n: text[-n:] != other[-n:])
    offsets: dict[str, int] = {}  # where each line of the middle of `other` first begins
    at = head
    for line in _lines(other[head : len(other) - tail]):
        offsets.setdefault(line, at)
        at += len(line)
    found: list[list[str] | tuple[int, int]] = [(0, head)]
    for line in _lines(text[head : len(text) - tail]):
        last = found[-1]
        if isinstance(last, tuple) and other.startswith(line, last[1]):
            found[-1] = (last[0], last[1] + len(line))
        elif len(line) >= SHORTEST_LINE and line in offsets:
            found.append((offsets[line], offsets[line] + len(line)))
        elif isinstance(last, list):
            last.append(line)
        else:
            found.append([line])
    found.append((len(other) - tail, len(other)))
    return ["".join(one) if isinstance(one, list) else one for one in found]


def rebuilt(pieces: Sequence[Piece], other: str) -> str:
    return "".join(one if isinstance(one, str) else other[one[0] : one[1]] for one in pieces)


def _lines(text: str) -> list[str]:
    *whole, rest = text.split("\n")  # `splitlines` depends on the Unicode version
    return [f"{line}\n" for line in whole] + ([rest] if rest else [])
