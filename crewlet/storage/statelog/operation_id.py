"""Builds and parses operation ids, which name a write so that a repeat has no second effect.

An id is a UUID of version 7, a dot, and a name for one write of that operation. Ids sort by their
time.
"""

import hashlib
import json
import re
from datetime import UTC, datetime, timedelta
from typing import Final, Protocol

from msgspec import Struct

DAY_US: Final = 86_400 * 10**6

MAX_AGE_US: Final = 29 * DAY_US
"""A writer refuses ids older than this. The ledger keeps a day more, to allow for wrong clocks."""

RENEWED_AFTER: Final = timedelta(days=28)

LEDGER_US: Final = 30 * DAY_US

_ID: Final = re.compile(
    r"([0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12})"
    r"(?:\.([A-Za-z0-9_.:-]{1,64}))?"
)
_1970: Final = datetime(1970, 1, 1, tzinfo=UTC)


class RandomBits(Protocol):
    def getrandbits(self, k: int, /) -> int: ...


class OperationId(Struct, frozen=True):
    uuid: str
    step: str
    at_us: int


def new_op_id(now: datetime, random: RandomBits, step: str = "") -> str:
    return _formatted(now, random.getrandbits(74), step)


def derived_op_id(at: datetime, *parts: object, step: str = "") -> str:
    """Return an id that is the same on every node for the same time and `str` of each part."""
    digest = hashlib.sha256(json.dumps([str(part) for part in parts]).encode()).digest()
    return _formatted(at, int.from_bytes(digest[:10]) >> 6, step)


def renewed(at: datetime, now: datetime, every: timedelta = RENEWED_AFTER) -> datetime:
    """Move the time of a derived id on by whole periods, so that no writer refuses it as old."""
    return at + max((now - at) // every, 0) * every


def parse(op_id: str) -> OperationId:
    """Raises ValueError for a text that is no operation id."""
    found = _ID.fullmatch(op_id)
    if found is None:
        raise ValueError(
            f"{op_id[:120]!r} is not an operation id: use the `op_id` of an earlier answer, or a "
            "new UUID of version 7 in lower case"
        )
    return OperationId(found[1], found[2] or "", _time(op_id))


def time_of(op_id: str) -> int | None:
    """The id's time in microseconds since 1970; None if the text is no operation id."""
    return _time(op_id) if _ID.fullmatch(op_id) else None


def age(op_id: str, now: datetime) -> timedelta:
    return now - _1970 - timedelta(microseconds=parse(op_id).at_us)


def lowest_since(at_us: int) -> str:
    """Return a text that sorts after all ids from before this time, and before all later ones."""
    digits = f"{max(0, at_us) // 1000:012x}"
    return f"{digits[:8]}-{digits[8:]}"


def _time(op_id: str) -> int:
    return int(op_id[:8] + op_id[9:13], 16) * 1000


def _formatted(at: datetime, bits: int, step: str) -> str:
    """Format a UUID of version 7 from a time and 74 further bits, and append `.step` if any."""
    prefix = lowest_since((at - _1970) // timedelta(microseconds=1))
    tail = f"{0b10 << 62 | bits & (2**62 - 1):016x}"
    op_id = f"{prefix}-7{bits >> 62:03x}-{tail[:4]}-{tail[4:]}" + (f".{step}" if step else "")
    if step:
        parse(op_id)
    return op_id
