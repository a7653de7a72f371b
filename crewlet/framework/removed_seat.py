"""What a seat that was removed from the company still holds, and the advice for it. No I/O."""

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

    - `since` is when a sweep first found the seat absent, or None if none has yet.
    - `holds` counts what retiring the seat would delete, such as `{"message": 2, "run": 1}`. It has
      no zeros. These are not the holds that pause a seat.
    - `waiting` and `in_flight` count the messages of its inbox.
    - `needs_person` is false if it holds only questions about tracker items, and its retirement is
      not due yet.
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
