"""The records of the usage log. Later versions may add fields and dimensions. No I/O."""

from collections.abc import Mapping
from datetime import date, datetime
from operator import ge
from typing import Final

from msgspec import Struct, field
from msgspec.structs import astuple

from crewlet.storage.event_store.added import Cursor
from crewlet.storage.history.spend import OTHER

KEEP_DAYS: Final = 181
MAX_ENTRIES: Final = 200
"""The most keys of one dimension, such as `model`, in a record. The rest is `(other)`."""

PROGRESS: Final = "progress"
"""The last segment of the subject of a node's `Progress`."""


class Amounts(Struct, omit_defaults=True, gc=False):
    """What is counted. Amounts are ranked by their fields in this order.

    All are integers, so that a sum does not depend on the order of addition.
    """

    nano_usd: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    turns: int = 0
    reads: int = 0
    loads: int = 0
    fires: int = 0
    requests: int = 0
    cached_tokens: int = 0
    unpriced_requests: int = 0
    turn_ms: int = 0
    guessed_requests: int = 0

    def __add__(self, other: Amounts) -> Amounts:
        return Amounts(*map(int.__add__, astuple(self), astuple(other), strict=False))

    def covers(self, other: Amounts) -> bool:
        """Whether each amount is at least that of `other`."""
        return all(map(ge, astuple(self), astuple(other), strict=False))


NOTHING: Final = Amounts()

type Entries = dict[str, Amounts]


class SeatDay[T](Struct, frozen=True, kw_only=True):
    """What one node's event store has of one seat and day. `by` has the entries by dimension.

    `through` is the time of the latest event that it counts, in microseconds since 1970."""

    day: date
    seat: str
    through: int
    total: Amounts
    by: dict[str, T]


class Progress(Struct, frozen=True, kw_only=True):
    """How far a node has published the usage in its event store, as of `at`.

    - `cursors` has the last counted row of each file of the event store.
    - `starts` has the first microsecond of each day that the node has counted. It keeps an event
      from counting in two days after a change of the time zone.
    """

    node: str
    at: datetime
    cursors: dict[int, Cursor] = field(default_factory=dict)
    starts: dict[date, int] = field(default_factory=dict)


def add_to(entries: Entries, more: Mapping[str, Amounts]) -> None:
    for key, amounts in more.items():
        entries[key] = entries[key] + amounts if key in entries else amounts


def largest(entries: Entries, most: int) -> Entries:
    """Return the `most` largest entries in order, and then the sum of the rest as `(other)`."""
    keys = sorted(entries.keys() - {OTHER})
    keys.sort(key=lambda key: astuple(entries[key]), reverse=True)
    kept = {key: entries[key] for key in keys[:most]}
    if len(kept) < len(entries):
        kept[OTHER] = sum((one for key, one in entries.items() if key not in kept), NOTHING)
    return kept
