"""Decides whether a node may write to a state log, and what the broker's answer to an append means.

A node decides on a write from its own copy of the log. The append is conditional: it names the
sequence that the node expects as the last on the record's subject. The broker refuses the append if
another sequence is the last, as when a second node has written there first.
"""

import hashlib
from typing import Final

from msgspec import Struct

from crewlet.storage.statelog.reads import Health, Refuse

MIN_RESERVE_BYTES: Final = 2**20


class Resend(Struct, frozen=True):
    """Send the same record again with another expectation."""

    expect: int


class DecideAfter(Struct, frozen=True):
    """Wait until this sequence is applied, then decide again."""

    seq: int


type Conflict = Resend | DecideAfter | Refuse


def unfit(health: Health) -> Refuse | None:
    """Why this node may append no record at all."""
    if health.evicted:
        return Refuse("evicted")
    if health.floor is None:
        return Refuse("floor_unknown")
    if health.below_floor or health.replays_to_floor:
        return Refuse("below_floor", f"this copy ends at {health.position}")
    if health.wrong_stream:
        return Refuse("wrong_stream", health.wrong_stream)
    if health.truncated:
        return Refuse("log_truncated", health.truncated)
    if health.mode != "normal":
        return Refuse("broker_refused", f"this node is in {health.mode} mode")
    if health.closed:
        return Refuse("eviction_unknown", health.problem or "its file is not open")
    if health.halted or health.scope_unknown:
        return Refuse("deferred", health.halted or "the record's scope cannot be read")
    if health.stalled:
        return Refuse("behind", f"its applier is stalled: {health.stalled}")
    return None


def ceiling(max_bytes: int, max_record_bytes: int) -> int:
    """Return the log's size in bytes at which ordinary appends stop.

    The rest is reserved for the records that evict a node. A node that has gone keeps a full log
    from being trimmed until it is evicted.
    """
    return max_bytes - min(max(4 * max_record_bytes, MIN_RESERVE_BYTES), max_bytes // 2)


def message_id(op_id: str, record: bytes) -> str:
    """Return the id by which the broker drops a duplicate.

    A resend of the same bytes has the same id. A new decision on the same operation has another.
    """
    return f"{op_id}:{hashlib.blake2b(record, digest_size=12).hexdigest()}"


def after_conflict(*, expected: int, last: int, generation_start: int, first: int) -> Conflict:
    """Decide what to do after the broker has refused an append.

    The subject's last sequence was `last`, and not `expected`. The log begins at `first`. Records
    up to `generation_start` are of an earlier generation: an operator has since made one node's
    copy the log's history, as after a restore.

    If the expected record was trimmed, or is from an earlier generation, the new record is sent
    again. That is always safe, because each node checks for races when it applies a record. If the
    subject has a newer record, the writer must apply that first.
    """
    if last == 0 and (expected < first or expected <= generation_start):
        return Resend(0)  # the subject has no record left
    if 0 < last <= generation_start:
        return Resend(last)  # its last record is of an earlier generation, and no longer counts
    if last > expected:
        return DecideAfter(last)
    return Refuse("skew", f"this node applied record {expected}, and the broker names {last}")
