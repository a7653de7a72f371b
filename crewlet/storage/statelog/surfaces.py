"""Decides how fresh a read of a state log, such as the tracker's, must be. No I/O.

That depends on the level that the caller asked for, and on the surface: the interface through which
the read came, such as a seat's tool or REST. The levels, from strict to loose:

- `linearizable`: it includes every write that was stored before the read began.
- `session`: it includes the write at `min_position`.
- `stale`: this node's copy as it is, optionally with a bound on its lag.
- `consistent_prefix`: this node's copy as it is, even if its lag is unknown.
"""

from collections.abc import Mapping
from typing import Annotated, Final

from msgspec import Meta, Struct
from msgspec.structs import replace

from crewlet.storage.statelog.answers import Freshness, Level, Surface
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.reads import fault_of
from crewlet.storage.statelog.refusals import BadParams


class SurfaceRule(Struct, frozen=True):
    """How the reads of one surface are served.

    - `default` is their level. With `may_choose`, the caller can ask for another one.
    - With `floored`, a read must include this node's floor: the latest position among its own
      writes and the changes that woke its seats (see floors.py).
    """

    default: Level
    may_choose: bool
    floored: bool


SURFACES: Final[Mapping[Surface, SurfaceRule]] = {
    "seat": SurfaceRule("linearizable", may_choose=False, floored=True),
    "operator": SurfaceRule("linearizable", may_choose=False, floored=True),
    "command_line": SurfaceRule("linearizable", may_choose=True, floored=False),
    "rest": SurfaceRule("stale", may_choose=True, floored=False),
    "replication": SurfaceRule("stale", may_choose=False, floored=False),
}

LAG_UNKNOWN: Final = "This node could not measure its lag, so the age of this answer is unknown."


class ReadParams(Struct, frozen=True, kw_only=True):
    """The parameters that every read takes on REST, the WebSocket and the command line."""

    read_level: Annotated[Level | None, Meta(description="How fresh the answer must be.")] = None
    min_position: Annotated[
        str, Meta(description="Answer from no earlier than this position of a write.")
    ] = ""
    max_lag_seconds: Annotated[
        float, Meta(ge=0, description="At `stale`: refuse above this lag. 0 is no bound.")
    ] = 0.0
    max_lag_seq: Annotated[
        int, Meta(ge=0, description="At `stale`: refuse above this many records. 0 is no bound.")
    ] = 0

    def freshness(self) -> Freshness:
        """Raises BadParams."""
        try:
            position = Position.parse(self.min_position) if self.min_position else None
        except ValueError as error:
            raise BadParams(f"min_position: {error}") from None
        return Freshness(
            level=self.read_level,
            min_position=position,
            max_lag_seconds=self.max_lag_seconds,
            max_lag_seq=self.max_lag_seq,
        )


class Resolved(Struct, frozen=True):
    """The freshness with which a read is served. Its `level` is always set.

    `overruled` is the level that the caller asked for, if the read is served at another one.
    """

    freshness: Freshness
    overruled: Level | None


def resolve(
    surface: Surface,
    requested: Freshness,
    *,
    stream: str,
    floor: Position | None = None,
    ranked: bool = False,
    lag_known: bool = True,
) -> Resolved:
    """Choose the level of a read of `stream`. Raises BadParams, whatever state the node is in.

    `floor` is the position that a `floored` surface must include. A `ranked` search reads an index,
    whose state matches no position of the log, so it is at best `stale` and ignores `floor`.
    """
    rule = SURFACES[surface]
    level = rule.default
    if rule.may_choose:
        level = requested.level or (
            "stale" if requested.max_lag_seconds or requested.max_lag_seq else level
        )
    if fault := fault_of(replace(requested, level=level), stream):
        raise BadParams(fault)
    if ranked and level != "consistent_prefix":
        level = "stale"
    if surface == "replication" and not lag_known:
        requested = Freshness(level=requested.level)
        level = "consistent_prefix"
    position = requested.min_position
    if floor is not None and rule.floored and not ranked:
        position = floor if position is None else max(position, floor)
    overruled = None if requested.level == level else requested.level
    return Resolved(replace(requested, level=level, min_position=position), overruled)
