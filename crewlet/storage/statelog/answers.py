"""What a caller asks of a read, and what reads and writes answer."""

from typing import Any, Literal

from msgspec import Struct, field

from crewlet.storage.statelog.position import Position

type Level = Literal["linearizable", "session", "stale", "consistent_prefix"]

type Surface = Literal["seat", "operator", "command_line", "rest", "replication"]


class Freshness(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """How fresh a read must be. Without a `level` the surface decides; a bound of 0 is none."""

    level: Level | None = None
    min_position: Position | None = None
    max_lag_seconds: float = 0.0
    max_lag_seq: int = 0


class Lag(Struct, frozen=True):
    """How far a copy is behind its log. `seconds` is derived from the measured drain rate."""

    records: int
    seconds: float | None


class Incomplete(Struct, frozen=True, kw_only=True):
    """The retained records that could change a set. It names no objects."""

    records: int
    start: Position = field(name="from")
    scope: tuple[str, ...]
    version: int
    direction: Literal["unknown"] = "unknown"


class Answer[R](Struct, frozen=True, kw_only=True):
    """The result `value` of a read, from the copy on `node` at `position`.

    - `level` is the freshness with which it was read.
    - `lag` is how far that copy is behind the log, or None if that is unknown.
    - `complete` is false if records that this node could not apply may change the value.
      `incomplete` then describes them.
    - `overruled` is the level that the caller asked for, if its `Surface` does not let it choose.
    """

    value: R
    level: Level
    position: Position
    lag: Lag | None
    node: str
    complete: bool = True
    incomplete: Incomplete | None = None
    overruled: Level | None = None


class Written(Struct, frozen=True, kw_only=True):
    """The outcome of a write that was not refused.

    - `applied`: it took effect at `position`; `result` is the domain's.
    - `unchanged`: the state at `position` was already as asked.
    - `pending`: it is stored at `position`, but this node has not applied it yet.
    - `unknown`: it may or may not be stored. Repeat it with the same `op_id` to find out.
    """

    outcome: Literal["applied", "unchanged", "pending", "unknown"]
    position: Position | None
    op_id: str
    result: dict[str, Any] = field(default_factory=dict)
