"""The position of a record on a state log."""

import re
from typing import Final

from msgspec import Struct

type Offset = tuple[int, int]
"""A position within one log: generation and sequence. Each re-anchor begins a new generation."""

NEVER: Final[Offset] = (0, 0)
"""The offset of a path that no record has touched."""

_TOKEN: Final = re.compile(r"([A-Z][A-Z0-9_]{0,63})@([0-9]{1,9}):([0-9]{1,18})")


class Position(Struct, frozen=True):
    """An object inside answers; `str` gives the token for parameters and tool results.

    Ordering positions of different logs raises ValueError."""

    stream: str
    generation: int
    seq: int

    @classmethod
    def parse(cls, token: str) -> Position:
        """Read `STREAM@GENERATION:SEQUENCE`. Raises ValueError."""
        found = _TOKEN.fullmatch(token)
        if found is None:
            raise ValueError(
                f"{token[:80]!r} is not a position; one looks like CREWLET_TRACKER_LOG@1:4711"
            )
        return cls(found[1], int(found[2]), int(found[3]))

    @property
    def offset(self) -> Offset:
        return (self.generation, self.seq)

    def __str__(self) -> str:
        return f"{self.stream}@{self.generation}:{self.seq}"

    def __lt__(self, other: Position) -> bool:
        return self.offset < self._offset_of(other)

    def __le__(self, other: Position) -> bool:
        return self.offset <= self._offset_of(other)

    def _offset_of(self, other: Position) -> Offset:
        if other.stream != self.stream:
            raise ValueError(f"{self} and {other} are positions on different logs")
        return other.offset
