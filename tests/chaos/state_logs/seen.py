"""What a run observed. Times are CLOCK_MONOTONIC; a mark is a generation and a sequence."""

from collections import Counter

from msgspec import Struct, field

from crewlet.storage.statelog.position import Offset, Position
from crewlet.testing.statelog.history import Call, Scalar


def offset_of(position: str | dict) -> Offset:
    if isinstance(position, str):
        return Position.parse(position).offset
    return position["generation"], position["seq"]


class Write(Struct, kw_only=True):
    """One operation id. `tag` identifies its effect, and only takes and releases share tags.

    `outcome` is `applied`, `no_effect`, or `open` if an attempt may take effect unseen. `offsets`
    are the positions that its `applied` answers named, and `acked` is the time of the first."""

    log: str
    kind: str
    tag: str
    op_id: str
    outcome: str = "open"
    offsets: list[Offset] = field(default_factory=list)
    acked: float = 0.0
    attempts: list[str] = field(default_factory=list)


class Read(Struct, kw_only=True):
    """An answered read. `through` is the node that was asked, and `node` the one that answered."""

    log: str
    key: str
    value: Scalar
    asked: str
    level: str
    offset: Offset
    at_least: Offset | None = None
    began: float = 0.0
    through: str = ""
    node: str = ""


class Effect(Struct, frozen=True):
    """A change in the final history, which leaves the object `key` at `value`."""

    log: str
    offset: Offset
    tag: str
    key: str
    value: Scalar


class Woken(Struct, frozen=True):
    """A turn read the item whose assignment at `trigger` woke it."""

    turn: str
    seat: str
    trigger: Offset
    seen: Offset
    assignee: str | None


class Seen(Struct):
    """`digests` lists a log, a mark and the digests of the nodes there."""

    calls: list[Call] = field(default_factory=list)
    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    effects: list[Effect] = field(default_factory=list)
    item_keys: list[str] = field(default_factory=list)
    woken: list[Woken] = field(default_factory=list)
    completed: set[str] = field(default_factory=set)
    digests: list[tuple[str, Offset, dict[str, str]]] = field(default_factory=list)
    answers: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    surprises: list[str] = field(default_factory=list)
