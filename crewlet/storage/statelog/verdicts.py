"""Decides whether a node applies a record of a state log to its database, drops it, or retains it.

Every fact is as of the record's own position, so all nodes decide alike.

A node whose build is too old to read a record retains it: it sets the record aside, and judges it
again after an upgrade. Until then it also retains each later record whose `footprint` overlaps that
of a retained one. So the facts stay as they were, and the record gets the same verdict as on the
nodes that could read it at once.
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

The record is dropped, and its writer refuses the write (DROPS):
- `abandoned`: it is from an earlier generation of the log, which a later one has declared given up.
- `overtaken`: it is from any other earlier generation, and arrived after the next had begun. The
  two differ only in the error that the caller gets.
- `evicted`: the node that wrote it is evicted.
- `deleted`: its subject was deleted for good.

The record is skipped:
- `copy`: it is a duplicate, whose operation is in the ledger of results. The writer returns that
  result.
- `expired`: its operation is too old for the ledger to tell if it is a duplicate. The write fails.
- `raced`: what its writer had read has changed since. The writer decides again.

The record cannot be judged here:
- `retain`: it is set aside, and the applier goes on.
- `halt`: it can be neither applied nor retained, so the applier stops.
- `foreign`: it is from a generation that this node does not know, so the applier stops.
"""

DROPS: Final = frozenset({"abandoned", "overtaken", "evicted", "deleted"})

HOUR_US: Final = 3600 * 10**6


class LedgerEntry(Struct, frozen=True):
    """What became of an operation. `result` is JSON: the domain's result, or its rejection.

    `void` means that a writer has cancelled its attempts so far, not knowing if one would arrive.
    """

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
    - `own_gate` is true for a gate that the log itself defines, such as an eviction, and false for
      a domain's. Wherever another record would be retained, the applier stops at this one.
    - `meets_retained` is true if the record's `footprint` overlaps that of a retained record.
    - `scope_unknown` is true if an earlier record is unreadable. That may be a gate, so no fact is
      certain.
    - `ledger` is the stored result of the record's operation, if there is one.
    - `touched` has the current offset of each path in the record's `bases`. Those are the paths
      that its writer has read, each with the offset that it had then.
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
    # `seen` is how far the writer had applied the log when it made the record. If that was before
    # its readmission, or before the operation was voided, the caller may have been told that the
    # write had no effect. So it must have none.
    if record.seen < facts.admitted or (facts.ledger and record.seen < facts.ledger.offset):
        return "raced"
    # The broker compares only the record's own subject. Whatever else the writer has read is
    # compared here, where every node comes to the same result.
    for path, base in record.bases.items():
        if facts.touched.get(path, NEVER) != base:
            return "raced"
    return "apply"


def is_retained(record: Envelope, verdict: Verdict, facts: Facts) -> bool:
    """Whether a record is set aside, to be judged again later."""
    # Even a dropped record advances the offsets of the paths in its `bases`. That could turn a
    # retained record's verdict into `raced`, so it waits too. Without `bases` it advances nothing.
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
