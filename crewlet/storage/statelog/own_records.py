"""The records of the state log itself. They exist on every log and never reach a domain.

They are repairs: an eviction of a node, a new generation after a lost history, and a void that
cancels the earlier attempts of one write.
"""

from typing import Final

import msgspec
from msgspec import Struct

from crewlet.storage.statelog.envelope import Envelope
from crewlet.storage.statelog.position import Offset

VERSION: Final = 1
"""The highest `v` of these records that this build reads."""

EVICTION: Final = "eviction"
GENERATION: Final = "generation"
VOID: Final = "void"

GATES: Final = frozenset({EVICTION, GENERATION})
"""The kinds that decide whether later records count."""


class Eviction(Struct, frozen=True):
    """From here on the records of `node` are dropped, or count again if `evicted` is False."""

    node: str
    evicted: bool


class Generation(Struct, frozen=True):
    """Starts a new generation of the log, which goes on from the copy whose checkpoint is `after`.

    `abandons` lists the generations that only an evicted node had.
    """

    generation: int
    after: Offset
    abandons: tuple[int, ...] = ()


class Void(Struct, frozen=True):
    """Cancels earlier attempts of this operation that arrive on the log after this record."""


Body = Eviction | Generation | Void

KINDS: Final[dict[str, type[Body]]] = {EVICTION: Eviction, GENERATION: Generation, VOID: Void}


def body_of(record: Envelope) -> Body | None:
    """The body of a record whose kind is in KINDS; None if this build cannot read it."""
    if record.v > VERSION:
        return None
    try:
        body: Body = msgspec.json.decode(record.body, type=KINDS[record.kind])
    except msgspec.DecodeError, UnicodeError:
        return None
    if isinstance(body, Generation) and not record.gen < body.generation < 10**9:
        return None
    return body
