"""Decides whether a copy may answer a read, and what the read must wait for.

A copy is one node's SQLite database of a state log. It may lag behind the log, and a read says how
fresh it must be.
"""

from typing import Final, Literal

from msgspec import Struct

from crewlet.storage.statelog.answers import Freshness, Lag
from crewlet.storage.statelog.position import Offset, Position

WAIT_S: Final = 2.0
"""How long a read waits for its copy to reach a position."""

type Mode = Literal["normal", "maintenance", "seal"]


class Health(Struct, frozen=True, kw_only=True):
    """The state of one copy. A text is empty if the condition does not hold, else its detail.

    - `position`: the checkpoint. `reached` also counts the barriers after it.
    - `floor`: the published trim floor, None if unknown. `below_floor`: the next record is gone.
    - `wrong_stream`: the copy came from another log. `truncated`: a peer has records that the log
      has lost.
    - `halted`: the applier met a gate that it cannot read. `stalled`: it has failed for a minute.
    - `closed`: the file is not open, so there are no rows.
    - `problem`: the last error of the applier, until an attempt succeeds.
    - `retained` counts the records that the copy keeps because it cannot apply them yet.
      `scope_unknown`: the envelope of one of them cannot be read.
    """

    position: Position
    reached: int
    lag: Lag | None = None
    following: bool = True
    evicted: bool = False
    floor: int | None = 0
    below_floor: bool = False
    wrong_stream: str = ""
    truncated: str = ""
    halted: str = ""
    stalled: str = ""
    closed: bool = False
    problem: str = ""
    retained: int = 0
    scope_unknown: bool = False
    mode: Mode = "normal"

    @property
    def drain_s(self) -> float | None:
        """The estimated time to catch up."""
        return None if self.lag is None or not self.lag.records else self.lag.seconds

    @property
    def replays_to_floor(self) -> bool:
        """Whether the copy is below the floor, although the log still holds its next record."""
        return self.floor is not None and self.reached + 1 < self.floor


class Refuse(Struct, frozen=True):
    """`code` is a key of READ_REFUSALS or WRITE_REFUSALS."""

    code: str
    detail: str = ""


class Barrier(Struct, frozen=True):
    """Append a barrier, wait for it, and wait for the read's `min_position`."""


class Wait(Struct, frozen=True):
    until: Offset


class Serve(Struct, frozen=True):
    pass


type Plan = Refuse | Barrier | Wait | Serve


def fault_of(freshness: Freshness, stream: str) -> str:
    """Return why a request is invalid on every node, or "" if it is valid."""
    least = freshness.min_position
    if least is not None and least.stream != stream:
        return f"min_position {least} is on another log; this read is about {stream}"
    if freshness.level == "session" and least is None:
        return (
            "read_level=session needs min_position, the position of the write to read back; "
            "otherwise ask for linearizable, or for stale with max_lag_seq"
        )
    if not (freshness.max_lag_seconds >= 0 and freshness.max_lag_seq >= 0):
        return "max_lag_seconds and max_lag_seq must be 0 (no bound) or more"
    if (freshness.max_lag_seconds or freshness.max_lag_seq) and freshness.level != "stale":
        return (
            f"max_lag_seconds and max_lag_seq bound a read at stale, not one at {freshness.level}"
        )
    return ""


def plan(freshness: Freshness, health: Health) -> Plan:
    """Return what a valid read must do first: be refused, wait, or nothing (`Serve`).

    The caller checks whether a retained record affects the rows that it reads.
    """
    if (refusal := unfit(freshness, health)) is not None:
        return refusal
    if freshness.level == "linearizable":
        return Barrier() if health.mode == "normal" else Refuse("maintenance", health.mode)
    least = freshness.min_position
    if least is not None and least.offset > (health.position.generation, health.reached):
        return Wait(least.offset)
    return Serve()


def unfit(freshness: Freshness, health: Health) -> Refuse | None:
    """Why this copy answers no read at this level. Checked before and after a wait."""
    if health.evicted:
        return Refuse("evicted")
    if health.floor is None:
        return Refuse("floor_unknown")
    if health.below_floor:
        return Refuse("below_floor", f"this copy ends at {health.position}")
    if health.wrong_stream:
        return Refuse("wrong_stream", health.wrong_stream)
    if health.truncated and _needs_later_records(freshness, health.position):
        return Refuse("wrong_stream", health.truncated)
    frozen = health.halted or health.stalled
    if health.closed:
        return Refuse("stalled", frozen or health.problem or "its file is not open")
    if frozen and (freshness.level != "consistent_prefix" or health.replays_to_floor):
        return Refuse("stalled", frozen)
    if health.replays_to_floor:
        return Refuse("behind", f"it is at {health.position}, below the floor {health.floor}")
    if health.scope_unknown:
        return Refuse("deferred_scope_unknown")
    return None


def _needs_later_records(freshness: Freshness, position: Position) -> bool:
    """Whether a read must include writes that a restored log may have lost.

    Barriers do not count: in a restored log they take the sequences of the lost records."""
    least = freshness.min_position
    return freshness.level == "linearizable" or (
        least is not None and least.offset > position.offset
    )


def too_stale(freshness: Freshness, lag: Lag | None) -> Refuse | None:
    """Check the lag after the wait. A lag that is unknown exceeds every bound."""
    seconds = freshness.max_lag_seconds
    records = freshness.max_lag_seq
    if not seconds and not records:
        return None
    if lag is None:
        return Refuse("too_stale", "the lag is unknown")
    if records and lag.records > records:
        return Refuse("too_stale", f"{lag.records} records behind; max_lag_seq is {records}")
    if seconds and lag.seconds is None:
        return Refuse("too_stale", f"{lag.records} records behind, at an unknown rate")
    if seconds and lag.seconds is not None and lag.seconds > seconds:
        return Refuse("too_stale", f"{lag.seconds:.3g} s behind; max_lag_seconds is {seconds:g}")
    return None
