"""A set of positions, kept as ranges."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Final

type Range = tuple[int, int]
"""The first position and the last."""

_FIRST: Final = itemgetter(0)
_LAST: Final = itemgetter(1)


class Ranges:
    """Iterates in ascending order. Ranges that touch or overlap become one."""

    __slots__ = ("_ranges",)

    def __init__(self, ranges: Iterable[Range] = ()) -> None:
        self._ranges: list[Range] = []
        for first, last in ranges:
            self.add(first, last)

    def add(self, first: int, last: int) -> None:
        if first > last:
            return
        # The ranges in [start:end] overlap or touch the new one, and are merged into it.
        start = bisect_left(self._ranges, first - 1, key=_LAST)
        end = bisect_right(self._ranges, last + 1, key=_FIRST)
        if start < end:
            first = min(first, self._ranges[start][0])
            last = max(last, self._ranges[end - 1][1])
        self._ranges[start:end] = [(first, last)]

    def first_from(self, position: int) -> int | None:
        """The lowest member that is not below `position`, or None if all are below."""
        index = bisect_left(self._ranges, position, key=_LAST)
        return max(position, self._ranges[index][0]) if index < len(self._ranges) else None

    def __contains__(self, position: int) -> bool:
        return self.first_from(position) == position

    def __iter__(self) -> Iterator[Range]:
        return iter(self._ranges)
