"""Decides from two patches of one file whether work takes back a change of the base. No I/O.

Both patches start at the base's text, so their line numbers agree. One leads to the merged work,
and the other back to an earlier text of the base.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence, Set
from typing import Final

from msgspec import Struct

PATCH_OPTIONS: Final = ("--patch", "--unified=0", "--full-index")

SLIDE_LINES: Final = 3
"""Git may place the same block a few lines apart, if its first and last lines repeat."""

_OBJECTS: Final = re.compile(r"index (\w+)\.\.(\w+)")
"""The `index OLD..NEW` line of a file in a patch."""

_RANGE: Final = re.compile(r"@@ -(\d+)(,0)?")
"""A hunk's header. `,0` means that it removes nothing, and inserts after the given line."""

_WORD: Final = re.compile(r"[^\W\d]\w*")


class Hunk(Struct, frozen=True):
    """A part of a patch. It replaces the lines `old`, after the first `start` lines, with `new`."""

    start: int
    old: list[str]
    new: list[str]

    @property
    def end(self) -> int:
        return self.start + len(self.old)


class Written(Struct, frozen=True):
    """Lines that the work itself has written, without their outer white space.

    `added` has those that it adds, and `resolved` those that it wrote to resolve a merge.
    """

    added: Set[str]
    resolved: Set[str]


def read_hunks(patch: str) -> dict[tuple[str, str], list[Hunk]]:
    """Read a patch made with PATCH_OPTIONS. A file's key is its old and its new object."""
    files: dict[tuple[str, str], list[Hunk]] = {}
    hunks: list[Hunk] = []
    for line in patch.split("\n"):
        if objects := _OBJECTS.match(line):
            hunks = files[objects[1], objects[2]] = []
        elif header := _RANGE.match(line):
            hunks.append(Hunk(int(header[1]) - (0 if header[2] else 1), [], []))
        elif hunks and line.startswith("-"):
            hunks[-1].old.append(line[1:])
        elif hunks and line.startswith("+"):
            hunks[-1].new.append(line[1:])
    return files


def takes_back(
    work: Sequence[Hunk], backwards: Sequence[Hunk], earlier_text: str, written: Written
) -> bool:
    """Whether the work restores lines that the base has replaced, or drops lines that it added.

    `work` is the patch from the base to the merged work, and `backwards` the patch from the base to
    its `earlier_text`. So in a hunk of `backwards`, `old` has the lines that the base has gained,
    and `new` has the earlier lines that they replaced.
    """
    earlier_words = _words([earlier_text])
    for back in backwards:
        slide = min(len(back.new[1:]), SLIDE_LINES)
        first = bisect_left(work, back.start - slide, key=lambda one: one.end)
        last = bisect_right(work, back.end + slide, key=lambda one: one.start)
        near = work[first:last]
        if _restores(near, back) or _drops(near, back, earlier_words, written):
            return True
    return False


def _restores(near: Sequence[Hunk], back: Hunk) -> bool:
    """Whether the work's hunks `near` put back the earlier lines of `back`."""
    if back in near and any(map(str.strip, back.new)):
        return True
    earlier = set(_significant(back.new)) - set(back.old)
    restored = earlier & {line for one in near for line in one.new}
    if _removed(near, back):
        return bool(restored)
    return _is_most(restored, earlier)  # new code may share a line with deleted code


def _drops(near: Sequence[Hunk], back: Hunk, usual: Set[str], written: Written) -> bool:
    """Whether the work's hunks `near` delete lines that the base has gained.

    Lines that were moved or rewritten do not count. A line counts as rewritten if at least half of
    its words remain. `usual` words, which the file had before, are ignored for that.
    """
    gone = [line for line in _removed(near, back) if line.strip() not in written.added]
    replaced = set(_significant(back.new)) - set(back.old)
    if len(gone) <= len(replaced):
        return False
    new_lines = _significant(line for one in near for line in one.new)
    if not new_lines:
        return True
    if any(line.strip() in written.resolved for line in new_lines):
        return False
    own_words = _words(gone) - usual
    return _is_most(own_words - _words(new_lines), own_words)


def _removed(near: Sequence[Hunk], back: Hunk) -> list[str]:
    """Return the lines that the base has gained in the hunk `back`, and that the work removes."""
    parts = (one.old[max(back.start - one.start, 0) : max(back.end - one.start, 0)] for one in near)
    return _significant(line for part in parts for line in part)


def _significant(lines: Iterable[str]) -> list[str]:
    """Leave out lines without a letter or digit, such as brackets, which are equal by chance."""
    return [line for line in lines if any(map(str.isalnum, line))]


def _words(lines: Iterable[str]) -> set[str]:
    return {word for line in lines for word in _WORD.findall(line)}


def _is_most(part: Set[str], whole: Set[str]) -> bool:
    return 2 * len(part) > len(whole)
