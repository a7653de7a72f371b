"""Unified diffs whose cost stays near linear, also for pages of 1 MiB."""

import re
from bisect import bisect_left
from collections import Counter
from difflib import Match, SequenceMatcher
from typing import Final

EXACT_BELOW: Final = 250_000
"""difflib is used if the product of the two texts' line counts is below this.

Its time is cubic at worst, so larger texts use `_ByUniqueLines`.
"""

_LINE: Final = re.compile(r"[^\n]*\n|[^\n]+")


class _ByUniqueLines(SequenceMatcher[str]):
    """Patience diff: matches the lines that occur once in each text, and their neighbours."""

    def __init__(self, old: list[str], new: list[str]) -> None:
        super().__init__()
        self._old = old
        self._new = new

    def get_matching_blocks(self) -> list[Match]:
        old = self._old
        new = self._new
        blocks: list[Match] = []
        i = j = 0
        # Between two anchors, match the equal lines at the start (`head`) and at the end (`tail`).
        for to_i, to_j in [*_anchors(old, new), (len(old), len(new))]:
            room = min(to_i - i, to_j - j)
            head = next((n for n in range(room) if old[i + n] != new[j + n]), room)
            room -= head
            tail = next((n for n in range(room) if old[to_i - n - 1] != new[to_j - n - 1]), room)
            _extend(blocks, Match(i, j, head))
            _extend(blocks, Match(to_i - tail, to_j - tail, tail))
            i = to_i
            j = to_j
        return [*blocks, Match(len(old), len(new), 0)]


def _extend(blocks: list[Match], block: Match) -> None:
    """Append a block of matching lines, or join it to the last block if they touch."""
    last = blocks[-1] if blocks else None
    if last is not None and (last.a + last.size, last.b + last.size) == (block.a, block.b):
        blocks[-1] = Match(last.a, last.b, last.size + block.size)
    elif block.size:
        blocks.append(block)


def _anchors(old: list[str], new: list[str]) -> list[tuple[int, int]]:
    """Return pairs (index in `old`, index in `new`) of lines that occur once in each text.

    The result is the longest sequence of such pairs in which both indexes rise.
    """
    in_old = Counter(old)
    in_new = Counter(new)
    index_in_new = {line: j for j, line in enumerate(new) if in_new[line] == in_old[line] == 1}
    # Patience sorting: `ends[n]` is the lowest last pair of any rising sequence of n + 1 pairs.
    ends: list[tuple[int, int]] = []
    previous: dict[tuple[int, int], tuple[int, int] | None] = {}
    for pair in ((i, index_in_new[line]) for i, line in enumerate(old) if line in index_in_new):
        length = bisect_left(ends, pair[1], key=lambda end: end[1])
        previous[pair] = ends[length - 1] if length else None
        ends[length : length + 1] = [pair]
    found = []
    last = ends[-1] if ends else None
    while last is not None:
        found.append(last)
        last = previous[last]
    return found[::-1]


def unified(before: str, after: str, old_name: str, new_name: str) -> str:
    """Return the diff in the form that `patch` reads, or "" if the texts are equal."""
    if before == after:
        return ""
    old = _LINE.findall(before)
    new = _LINE.findall(after)
    small = len(old) * len(new) < EXACT_BELOW
    matcher = SequenceMatcher(None, old, new) if small else _ByUniqueLines(old, new)
    lines = [f"--- {old_name}\n", f"+++ {new_name}\n"]
    for hunk in matcher.get_grouped_opcodes():
        first = hunk[0]
        last = hunk[-1]
        lines.append(f"@@ -{_range(first[1], last[2])} +{_range(first[3], last[4])} @@\n")
        for tag, i, to_i, j, to_j in hunk:
            lines += ((" " if tag == "equal" else "-") + line for line in old[i:to_i])
            lines += () if tag == "equal" else ("+" + line for line in new[j:to_j])
    return "".join(
        line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n" for line in lines
    )


def _range(start: int, end: int) -> str:
    """Return a hunk header's `line,count`. An empty range names the line before it."""
    return f"{start + (end > start)},{end - start}"
