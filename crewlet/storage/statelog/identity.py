"""Decides whether a copy may follow a log: is it the same log, and is the next record still there?

A copy can `follow` the log, must `adopt` another node's copy because the records that it needs are
gone, or has the `wrong_stream`. Records below the trim floor may be gone. `floor.explains` is the
highest start of the log that the trim's own purges account for.

The facts must be read in this order: the copy's checkpoint, the peers' positions, the log's state,
the record at the checkpoint, the floor. Otherwise a concurrent append or trim looks like a fault.
"""

from collections.abc import Collection, Sequence
from typing import Final, Literal

from msgspec import Struct

from crewlet.storage.statelog.trim import Floor, NodePosition

type Action = Literal["follow", "adopt", "wrong_stream"]

WRONG_STREAM: Final = frozenset({"recreated", "past_end", "other_record"})
"""The findings that need an operator: the log is not the one that the rows came from."""


class Checkpoint(Struct, frozen=True, kw_only=True):
    """The last record in a copy, with the broker's time of it. `seq` is 0 in an empty copy."""

    identity: str
    generation: int
    seq: int
    at_us: int


class ObservedLog(Struct, frozen=True, kw_only=True):
    """The state of the log. `at_us` is the time of its record at the copy's checkpoint, or None."""

    identity: str
    first: int
    last: int
    at_us: int | None


class Verdict(Struct, frozen=True):
    """What a copy must do, and why. `proven` says that the log has the copy's very last record."""

    action: Action
    finding: str = ""
    detail: str = ""
    proven: bool = False


def judge(copy: Checkpoint, log: ObservedLog, floor: Floor) -> Verdict:
    """Compare a copy with its log. `floor` is that of this log (`trim.floor_of`)."""
    if floor.generation > copy.generation:
        detail = (
            f"the log was re-anchored to generation {floor.generation}, "
            f"and this copy is of generation {copy.generation}"
        )
        return Verdict("adopt", "re_anchored", detail)
    if copy.seq and (wrong := _other_log(copy, log, floor)) is not None:
        return wrong
    if is_lost(copy.seq, log.first, floor):
        detail = f"this copy ends at record {copy.seq}, and the log now begins at {log.first}"
        return Verdict("adopt", "trimmed", detail)
    return Verdict("follow", proven=copy.seq > 0 and log.at_us == copy.at_us)


def after_finding(earlier: str, verdict: Verdict, seq: int, floor: Floor) -> Verdict:
    """Revise a verdict on a copy at `seq` that was `wrong_stream` before.

    `earlier` is the detail of that finding, or '' if there was none. The finding may have been
    false, because a leader that was just deposed also reports a short log. But it stands until the
    log shows the copy's last record. Once the floor has passed that record, no such proof can come,
    and the copy is replaced.
    """
    decided = verdict.action == "wrong_stream" or verdict.finding == "re_anchored"
    if not earlier or not seq or decided or verdict.proven:
        return verdict
    if seq < floor.seq:
        return Verdict("adopt", "trimmed", f"{earlier}, and the trim has since passed this copy")
    return Verdict("wrong_stream", "other_record", earlier)


def _other_log(copy: Checkpoint, log: ObservedLog, floor: Floor) -> Verdict | None:
    """Return a `wrong_stream` verdict if the copy did not come from this log, else None."""
    if copy.identity != log.identity:
        detail = "the stream was created anew since this copy followed it"
        return Verdict("wrong_stream", "recreated", detail)
    if copy.seq > log.last:
        detail = f"this copy ends at record {copy.seq}, but the log ends at {log.last}"
        return Verdict("wrong_stream", "past_end", detail)
    # The trim keeps each record from the floor on, except barriers, and no checkpoint is a barrier.
    removed = copy.seq < floor.seq or (copy.seq < log.first and log.first > floor.explains)
    if log.at_us != copy.at_us and not (log.at_us is None and removed):
        detail = f"record {copy.seq} of the log is not the one that this copy applied"
        return Verdict("wrong_stream", "other_record", detail)
    return None


def is_lost(seq: int, first: int, floor: Floor) -> bool:
    """Whether records after `seq` are gone. Purged barriers move `first` too, but are no loss."""
    return seq + 1 < first and (seq + 1 < floor.seq or first > floor.explains)


def is_unused(floor: Floor, peers: Sequence[NodePosition]) -> bool:
    """Whether a log that looks trimmed to an empty copy has in fact never had a record.

    An append that fails on a full disk uses up its sequence, so an empty log then begins at 2. Each
    peer must be empty and have seen the gap too, because an older report may lack its later
    records.
    """
    return not floor.seq and all(not peer.seq and peer.finding == "trimmed" for peer in peers)


def peer_ahead(
    copy: Checkpoint, log: ObservedLog, peers: Sequence[NodePosition], evicted: Collection[str]
) -> str:
    """Name a peer that holds records which the log has lost, or return ''.

    Writes are then refused with `log_truncated`.
    """
    for peer in peers:
        if peer.node in evicted or peer.generation < copy.generation:
            continue
        if peer.finding in WRONG_STREAM or (peer.identity == log.identity and peer.seq > log.last):
            return f"node {peer.node} holds records up to {peer.seq} that the log has lost"
    return ""
