"""What a seat that was removed from the company still holds, and the advice for it. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.common.wording import counted

MESSAGE: Final = "message"
DELAYED_TASK: Final = "delayed task"
RUN: Final = "run"


class RemovedSeat(Struct, frozen=True, kw_only=True):
    """A seat that the company file no longer has, and what is still stored for it.

    `holds` counts what a retirement would delete, by its noun, and has no zeros. `since` is None
    until a sweep has found the seat absent. `waiting` and `in_flight` count the messages of its
    inbox. `needs_person` is false while the rows of its items say all that there is to do.
    """

    handle: str
    since: datetime | None
    holds: Mapping[str, int]
    waiting: int = 0
    in_flight: int = 0
    needs_person: bool = True

    @property
    def held(self) -> str:
        """`holds` in words, such as "2 messages and 1 run"."""
        *first, last = (counted(count, noun) for noun, count in self.holds.items())
        return f"{', '.join(first)} and {last}" if first else last

    @property
    def text(self) -> str:
        return f"{self.handle} was removed with {self.held}"


def way_out(handle: str) -> str:
    return (
        f"give an agent's role `handle: {handle}` to get that back, "
        f"or delete it with `crewlet seat retire {handle}`"
    )
