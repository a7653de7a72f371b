"""Recovers a state log that has lost its history, by making one node's copy the new truth.

An operator orders this with `crewlet retention re-anchor`. The log's next generation then begins at
its end. A position is a generation and a sequence, so all new records come after the old ones, also
if the log's sequences have gone back.

There are three steps:

1. Append the record that begins the generation.
2. Move this node's copy to that record. The other nodes then replace theirs by its snapshot.
3. Publish that record as the floor, below which the log may be trimmed.

If the node dies between them, the operator runs the command again.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from random import SystemRandom
from typing import Final

import apsw
import msgspec
import structlog
from msgspec import Raw, Struct

from crewlet import topics
from crewlet.broker.coordination.store import Conflict
from crewlet.broker.logs import LogEntry, LogMissing, LogState, LogUnreachable, WrongSequence
from crewlet.errors import NodeRefused
from crewlet.storage.statelog import envelope, operation_id, own_records, schema, trim
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.envelope import Author, Envelope
from crewlet.storage.statelog.own_records import Generation
from crewlet.storage.statelog.position import NEVER, Position
from crewlet.storage.statelog.retention.keeper import LogKeeper

MAX_LISTED: Final = 20
"""The most records that a plan describes one by one."""

READ_S: Final = 20.0

log = structlog.get_logger(__name__)


class GivenUpRecord(Struct, frozen=True, kw_only=True):
    seq: int
    at: datetime
    kind: str
    by: str
    scope: tuple[str, ...]


class OtherCopy(Struct, frozen=True):
    node: str
    position: Position


class Plan(Struct, frozen=True, kw_only=True):
    """What a re-anchor keeps and gives up.

    `records` counts the records in the log that the kept rows lack, and `listed` shows the first.
    `trimmed` says that more of them are gone already. `copies` are replaced by the kept rows."""

    log: str
    node: str
    reason: str
    keeps: Position
    keeps_until: datetime | None
    generation: int
    records: int
    listed: tuple[GivenUpRecord, ...]
    trimmed: bool
    copies: tuple[OtherCopy, ...]


async def plan(keeper: LogKeeper) -> Plan:
    """Return what a re-anchor on this node would keep and give up, without doing it.

    Raises NodeRefused if the copy needs no re-anchor.
    """
    replica = keeper.replica
    name = keeper.replica.domain.name
    await keeper.beat()
    at = replica.checkpoint
    health = replica.health()
    reason = keeper.verdict.detail or health.wrong_stream or health.truncated
    if health.evicted and not reason:
        reason = "this node is evicted; use `crewlet retention readmit` if another node is left"
    if at.scope_unknown and not reason:
        reason = "the envelope of a record cannot be read; upgrade if a newer version wrote it"
    if health.closed:
        raise NodeRefused(f"this node's copy of {name} is not open: {health.problem}")
    if not reason:
        raise NodeRefused(f"this node's copy of {name} fits the log; it needs no re-anchor")
    if keeper.verdict.action == "adopt" and (offers := await keeper.adoption.offers()):
        raise NodeRefused(
            f"{offers[0].node} has a sound copy of {name}, which this node adopts by itself; "
            "see `crewlet retention status`"
        )
    rows = await keeper.rows.positions(name)
    floor, _ = await keeper.rows.floor(name)
    generations = [at.generation, floor.generation if floor else 0, *(r.generation for r in rows)]
    records, listed = await _not_applied(keeper)
    unreadable = [_described(entry) for entry in await replica.unreadable()]
    records = records + len(unreadable)
    listed = (*unreadable, *listed)[:MAX_LISTED]
    return Plan(
        log=name,
        node=replica.node_id,
        reason=reason,
        keeps=at.position,
        keeps_until=moment(at.at_us) if at.seq else None,
        generation=await _unused_generation(keeper, max(generations) + 1),
        records=records,
        listed=listed,
        trimmed=keeper.verdict.action == "adopt",
        copies=tuple(
            OtherCopy(row.node, Position(at.stream, row.generation, row.seq))
            for row in rows
            if row.node != replica.node_id
        ),
    )


async def re_anchor(keeper: LogKeeper, agreed: Plan, by: Author) -> Position:
    """Carry out the plan that the operator agreed to. Return the new generation's first position.

    Raises NodeRefused if the copy has changed since the plan was made.
    """
    replica = keeper.replica
    name = keeper.replica.domain.name
    if (mode := replica.health().mode) != "normal":
        raise NodeRefused(f"this node is in {mode} mode and appends nothing; restart it without")
    async with keeper.lock:
        path = keeper.scratch.path("re-anchored")
        try:
            kept = await replica.snapshot(path)
            if kept.position != agreed.keeps:
                raise NodeRefused(
                    f"the copy has moved on to {kept.position}; run the command again"
                )
            state = await replica.logs.ensure(replica.spec)
            abandoned = tuple(range(kept.generation + 1, agreed.generation))
            body = Generation(agreed.generation, NEVER, abandoned)
            entry = await _append(keeper, kept.position, body, by)
            await keeper.scratch.run(_rewrite, path, state.identity, entry, body, replica.node_id)
            await keeper.install(path)
        finally:
            path.unlink(missing_ok=True)
    await _publish_floor(keeper, state, body.generation, entry.seq)
    await keeper.beat()
    position = Position(kept.stream, body.generation, entry.seq)
    log.warning("state_log_re_anchored", domain=name, kept=str(kept.position), at=str(position))
    return position


def _subject(keeper: LogKeeper, generation: int) -> str:
    return topics.state_record(keeper.replica.domain.name, own_records.GENERATION, str(generation))


async def _unused_generation(keeper: LogKeeper, generation: int) -> int:
    """Return the first generation, from this one on, that has no record on the log.

    A re-anchor that was interrupted may have left a record that no node has reported.
    """
    replica = keeper.replica
    with contextlib.suppress(LogMissing):
        while await replica.logs.last(replica.domain.stream, _subject(keeper, generation)):
            generation += 1
    return generation


async def _append(keeper: LogKeeper, kept: Position, body: Generation, by: Author) -> LogEntry:
    """Append the record that opens the new generation, and return it as stored.

    It continues no node's checkpoint (`after` is NEVER), so every other node has to adopt a
    snapshot of this copy.
    """
    replica = keeper.replica
    subject = _subject(keeper, body.generation)
    record = Envelope(
        v=own_records.VERSION,
        kind=own_records.GENERATION,
        subject=subject,
        scope=("@generation",),
        op=operation_id.new_op_id(keeper.clock.now(), SystemRandom()),
        bases={},
        gen=kept.generation,
        node=replica.node_id,
        by=by,
        body=Raw(msgspec.json.encode(body)),
    )
    data = envelope.encode(record)
    try:  # two nodes must never open the same generation from different rows
        stored = await replica.logs.append(kept.stream, subject, data, expect=0)
    except WrongSequence:
        raise NodeRefused("another node has just re-anchored the log; nothing was done") from None
    entry = await replica.logs.at(kept.stream, stored.seq)
    if entry is None or entry.body != data:
        raise NodeRefused("the log changed during the re-anchor; run the command again")
    return entry


def _rewrite(path: Path, identity: str, entry: LogEntry, body: Generation, node: str) -> None:
    """Move a snapshot's checkpoint to the generation record."""
    offset = (body.generation, entry.seq)
    with contextlib.closing(apsw.Connection(str(path))) as db, db:
        db.execute(
            "UPDATE log_checkpoint SET identity = ?, generation = ?, seq = ?, at_us = ?",
            (identity, *offset, entry.at_us),
        )
        abandons = msgspec.json.encode(body.abandons)
        db.execute("INSERT INTO log_generations VALUES (?, ?, ?)", (*offset, abandons))
        # Readmit this node in case it was evicted: there may be no other node left to do that.
        db.execute("INSERT INTO log_evictions VALUES (?, ?, ?, 0)", (*offset, node))
        # The broker has lost track of which wakes were published, so seats would get them twice.
        db.execute("DELETE FROM log_wakes")
        # Give up unreadable records. Those that waited for them are judged again at the install.
        for one in schema.unreadable(schema.ReadTables(db)):
            db.execute("DELETE FROM log_retained WHERE seq = ? AND body = ?", (one.seq, one.body))


async def _publish_floor(keeper: LogKeeper, state: LogState, generation: int, seq: int) -> None:
    name = keeper.replica.domain.name
    while True:
        stored, revision = await keeper.rows.floor(name)
        floor = trim.floor_of(stored, state.identity)
        if (floor.generation, floor.seq) >= (generation, seq):
            return
        floor = trim.Floor(
            identity=state.identity, generation=generation, seq=seq, term="re-anchor"
        )
        with contextlib.suppress(Conflict):
            await keeper.rows.publish(name, floor, revision)
            return


async def _not_applied(keeper: LogKeeper) -> tuple[int, tuple[GivenUpRecord, ...]]:
    """Count the log's records that are not in the copy, and describe the first of them."""
    logs = keeper.replica.logs
    at = keeper.replica.checkpoint
    try:
        state = await logs.state(at.stream)
    except LogMissing:
        return 0, ()
    start = state.first
    if state.identity == at.identity and at.seq:
        # A restored log may have new records at sequences that the copy has passed.
        start = min(at.seq + 1, await logs.first_since(at.stream, at.at_us + 1))
    barrier = topics.state_barrier(keeper.replica.domain.name)
    count, ended = 0, asyncio.Event()
    listed: list[LogEntry] = []

    def on_records(entries: Sequence[LogEntry], pending: int) -> None:
        nonlocal count
        records = [entry for entry in entries if entry.subject != barrier]
        count += len(records)
        listed.extend(records[: MAX_LISTED - len(listed)])
        if not pending:
            ended.set()

    follower = await logs.follow(at.stream, start - 1, on_records, lambda: None)
    try:
        async with asyncio.timeout(READ_S):
            await ended.wait()
    except TimeoutError:
        raise LogUnreachable(f"the log could not be read within {READ_S:g} s") from None
    finally:
        await follower.close()
    return count, tuple(map(_described, listed))


def _described(entry: LogEntry) -> GivenUpRecord:
    record = envelope.decode(entry.body)
    return GivenUpRecord(
        seq=entry.seq,
        at=moment(entry.at_us),
        kind=record.kind if record else "unreadable",
        by=record.by.name if record else "",
        scope=record.scope if record else (),
    )
