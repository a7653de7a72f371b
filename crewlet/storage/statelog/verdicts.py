"""Decides whether a node applies a record of a state log to its copy, drops it, or keeps it.

Every fact is as of the record's own position, so all nodes decide alike. A record is retained for
later if this build cannot read it.

A retained record is judged again when a later build can read it. It then gets the verdict that it
got on the nodes that could read it at once, because each later record that could change one of its
facts was retained behind it (`footprint`).
"""

from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct, field

from crewlet.storage.statelog.envelope import Envelope
from crewlet.storage.statelog.operation_id import DAY_US, LEDGER_US, time_of
from crewlet.storage.statelog.own_records import VOID
from crewlet.storage.statelog.position import NEVER, Offset
from crewlet.storage.statelog.scope import operation_path, subject_path

type Verdict = Literal[
    "abandoned",
    "overtaken",
    "evicted",
    "deleted",
    "foreign",
    "halt",
    "retain",
    "copy",
    "expired",
    "raced",
    "apply",
]
"""What to do with a record. Only `apply` changes the domain's rows.

`abandoned` and `overtaken`: it is from an earlier generation, which was given up or has ended.
`foreign`: it is from a generation that this copy does not know. `evicted`: its writer is evicted.
`deleted`: its subject was deleted for good.

`retain`: keep it for later. `halt`: it can be neither applied nor retained, so the applier stops.

`copy`: its operation is already in the ledger of results. `expired`: the operation is too old for
the ledger to tell. `raced`: what its writer had read has changed since.
"""

DROPS: Final = frozenset({"abandoned", "overtaken", "evicted", "deleted"})

HOUR_US: Final = 3600 * 10**6


class LedgerEntry(Struct, frozen=True):
    """What became of an operation. `result` is JSON: the domain's result, or its rejection."""

    offset: Offset
    subject: str
    request: str
    verdict: Literal["applied", "rejected", "void"]
    result: bytes


class Facts(Struct, kw_only=True):
    """What the applier looked up for one record.

    - `generation` and `at_us` are the log's generation and the time at the record's position.
    - `admitted` is the offset at which the record's writer was last readmitted after an eviction.
    - `readable` is true if this build knows the record's version.
    - `gate` is true if the record decides whether later ones count. If this build cannot read it,
      the applier stops instead of retaining it.
    - `own_gate` is true for a gate of the log itself, such as an eviction. That is not retained
      behind another record either.
    - `meets_retained` is true if its `footprint` meets that of a retained record.
    - `scope_unknown` is true if an earlier record is unreadable. That may be a gate, so no fact is
      certain.
    - `ledger` is the stored result of the record's operation, if there is one.
    - `touched` has the current offset of each path among the record's `bases`.
    """

    generation: int
    at_us: int
    abandoned: bool = False
    evicted: bool = False
    admitted: Offset = NEVER
    deleted: bool = False
    readable: bool = True
    gate: bool = False
    own_gate: bool = False
    meets_retained: bool = False
    scope_unknown: bool = False
    ledger: LedgerEntry | None = None
    touched: Mapping[str, Offset] = field(default_factory=dict)


def judge(record: Envelope, facts: Facts) -> Verdict:
    """Return the verdict of the first check that the record fails, or `apply`."""
    if record.gen > facts.generation:
        return "foreign"
    if facts.scope_unknown:
        return "halt" if facts.own_gate else "retain"
    if record.gen < facts.generation:
        return "abandoned" if facts.abandoned else "overtaken"
    if facts.evicted:
        return "evicted"
    if facts.deleted:
        return "deleted"
    op_us = time_of(record.op)
    if not facts.readable or op_us is None:
        return "halt" if facts.gate else "retain"
    if facts.meets_retained:
        return "halt" if facts.own_gate else "retain"
    # The age comes first, so that no verdict depends on when old entries were deleted.
    if op_us < facts.at_us - LEDGER_US:
        return "expired"
    if facts.ledger is not None and facts.ledger.verdict != "void":
        return "copy"
    # The record was decided before its writer's readmission, or before its operation was voided.
    # Its caller may have been told that it had no effect, so it must have none.
    if record.seen < facts.admitted or (facts.ledger and record.seen < facts.ledger.offset):
        return "raced"
    # The broker compares only the record's own subject. Whatever else the writer has read is
    # compared here, where every node comes to the same result.
    for path, base in record.bases.items():
        if facts.touched.get(path, NEVER) != base:
            return "raced"
    return "apply"


def is_retained(record: Envelope, verdict: Verdict, facts: Facts) -> bool:
    """Whether a record is kept for later. A dropped one is, if it would touch a retained path."""
    return verdict == "retain" or (verdict in DROPS and facts.meets_retained and bool(record.bases))


def footprint(record: Envelope) -> tuple[str, ...]:
    """The paths on which a record's verdict depends, or whose state it changes."""
    if record.kind == VOID:  # all voids share one subject
        return (operation_path(record.op),)
    return (*record.scope, *record.bases, subject_path(record.subject), operation_path(record.op))


def forget_before(at_us: int) -> int:
    """The time before which operations leave the ledger once the log has reached `at_us`.

    It moves once an hour, and trails `expired` by a day in case the broker's clock steps back."""
    return at_us // HOUR_US * HOUR_US - LEDGER_US - DAY_US
