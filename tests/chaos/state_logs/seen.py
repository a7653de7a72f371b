"""What a run observed. Times are CLOCK_MONOTONIC; a mark is a generation and a sequence."""

from collections import Counter

from msgspec import Struct, field

from crewlet.storage.statelog.position import Mark, Position
from crewlet.testing.statelog.history import Call, Scalar


def mark_of(position: str | dict) -> Mark:
    if isinstance(position, str):
        return Position.parse(position).mark
    return position["generation"], position["seq"]


class Write(Struct, kw_only=True):
    """One operation id. `tag` identifies its effect, and only takes and releases share tags.

    `outcome` is `applied`, `no_effect`, or `open` if an attempt may take effect unseen. `marks` are
    the positions that its `applied` answers named, and `acked` is the time of the first."""

    log: str
    kind: str
    tag: str
    op_id: str
    outcome: str = "open"
    marks: list[Mark] = field(default_factory=list)
    acked: float = 0.0
    attempts: list[str] = field(default_factory=list)


class Read(Struct, kw_only=True):
    """An answered read. `through` is the node that was asked, and `node` the one that answered."""

    log: str
    key: str
    value: Scalar
    asked: str
    level: str
    mark: Mark
    at_least: Mark | None = None
    began: float = 0.0
    through: str = ""
    node: str = ""


class Effect(Struct, frozen=True):
    """A change in the final history, which leaves the object `key` at `value`."""

    log: str
    mark: Mark
    tag: str
    key: str
    value: Scalar


class Woken(Struct, frozen=True):
    """A turn read the item whose assignment at `trigger` woke it."""

    turn: str
    seat: str
    trigger: Mark
    seen: Mark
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
    digests: list[tuple[str, Mark, dict[str, str]]] = field(default_factory=list)
    answers: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    surprises: list[str] = field(default_factory=list)
