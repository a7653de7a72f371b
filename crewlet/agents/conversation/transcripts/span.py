"""Consecutive rows of a log, and how they are cut into turns."""

import re
from collections.abc import Iterable
from datetime import datetime
from itertools import pairwise
from typing import Final

import msgspec
from msgspec import Raw, Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import (
    PARTS_START,
    Numbered,
    Parts,
    decoded,
    encoded,
    started_at,
)
from crewlet.broker.coordination.archive import OPEN_TURNS
from crewlet.broker.coordination.table import BYTES, Codec, StoreTable

_END: Final = re.compile(rb'{"row": ?"end"')


class Span(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Consecutive rows of a log, from the position `first`.

    The rows stay encoded, so that those written by a later version are not lost. `ended_at` is set
    on the stored span that ends a turn.
    """

    conversation: str
    log_id: str
    first: int
    rows: tuple[Raw, ...]
    ended_at: datetime | None = None

    @property
    def last(self) -> int:
        return self.first + len(self.rows) - 1

    @property
    def starts(self) -> list[tuple[int, datetime]]:
        """The position and time of each `start` row."""
        times = enumerate((started_at(bytes(row)) for row in self.rows), self.first)
        return [(position, at) for position, at in times if at is not None]

    @property
    def ended(self) -> bool:
        """Whether the span has an `end` row."""
        return any(_END.match(row) for row in self.rows)

    def between(self, first: int, end: int | None = None) -> Span:
        """Return the rows from the position `first` up to, but not including, `end`."""
        rows = self.rows[first - self.first : None if end is None else end - self.first]
        return replace(self, first=first, rows=rows)

    def decoded(self) -> Numbered:
        return decoded(self.first, map(bytes, self.rows))


span_decoder: Final = msgspec.json.Decoder(Span)


def _span_or_parts(value: bytes) -> Span | Parts:
    return msgspec.json.decode(value, type=Parts if value.startswith(PARTS_START) else Span)


STORED: Final = Codec[Span | Parts](encoded, _span_or_parts)

_OPEN: Final = "{handle}.{short}.{rest}.{position}"
OPEN: Final = StoreTable(OPEN_TURNS, _OPEN, STORED, until="it is packed", erasure="delete")
OPEN_PARTS: Final = StoreTable(
    OPEN_TURNS, _OPEN + "-{part}", BYTES, until="it is packed", erasure="delete"
)
"""OPEN and OPEN_PARTS declare the rows that are not packed yet. `FencedValues` does their I/O."""


def raw(values: Iterable[bytes]) -> tuple[Raw, ...]:
    return tuple(map(Raw, values))


def joined(before: Span | None, after: Span) -> Span:
    """Return one span with the rows of both if `after` continues `before`, and else `after`."""
    if before is None or (before.log_id, before.last + 1) != (after.log_id, after.first):
        return after
    return replace(before, rows=before.rows + after.rows)


def turns_of(span: Span | None) -> list[Span]:
    """One span for each `start` row. Rows before the first one are left with its turn."""
    if span is None or not (starts := span.starts):
        return []
    edges = [span.first, *(position for position, _ in starts[1:]), span.last + 1]
    return [span.between(*pair) for pair in pairwise(edges)]
