"""Tracks which version wrote each paragraph. `apply` uses it, so the rules must never change."""

import re
from collections import defaultdict, deque
from collections.abc import Sequence
from typing import Final

_PARAGRAPH: Final = re.compile(r"^[ \t\r]*+[^\n]++(?:\n[ \t\r]*+[^\n]++)*+", re.MULTILINE)


def paragraphs(body: str) -> list[tuple[int, str]]:
    """Return the offset and text of each run of lines that are not blank."""
    return [(found.start(), found[0].rstrip(" \t\r")) for found in _PARAGRAPH.finditer(body)]


def origins(before: str, known: Sequence[int], after: str, version: int) -> list[int]:
    """Return the version that wrote each paragraph of `after`. A moved paragraph keeps its own."""
    earlier: dict[str, deque[int]] = defaultdict(deque)
    for (_, text), origin in zip(paragraphs(before), known, strict=True):
        earlier[text].append(origin)
    return [
        earlier[text].popleft() if earlier.get(text) else version for _, text in paragraphs(after)
    ]
