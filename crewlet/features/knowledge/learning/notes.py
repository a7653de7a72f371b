"""`MemoryNote` is one row of `crewlet seat memory`: a note that a seat has stored."""

from datetime import datetime

from msgspec import Struct


class MemoryNote(Struct, frozen=True, kw_only=True):
    """A stored note, and a row of `seat memory`. `turn_id` is the turn that wrote it."""

    key: str
    text: str
    at: datetime
    turn_id: str = ""
