"""The state of one log and of every node's copy, as `crewlet retention status` shows it."""

import asyncio
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.ports import BrokerError, Clock
from crewlet.broker.logs import LogMissing, LogState, StateLogs
from crewlet.errors import CrewletError
from crewlet.storage.statelog import identity, trim
from crewlet.storage.statelog.answers import Level
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.retention.rows import LastBackup, RetentionRows, now_us
from crewlet.storage.statelog.surfaces import LAG_UNKNOWN
from crewlet.storage.statelog.trim import Floor, NodePosition

SILENT_US: Final = int(3 * trim.HEARTBEAT_S * 10**6)
"""A node that has not reported its position for this long is shown as `silent`."""

READ_S: Final = 6.0
"""The time limit for all reads of one status together."""


class NodeCopy(Struct, frozen=True, kw_only=True):
    """One node's copy as of `reported_at`. `lag` is in records, and None if it is unknown.

    `state` is `ok`, `silent`, `evicted`, `wrong_stream`, `below_floor`, `error`, or the mode."""

    node: str
    state: str
    position: Position
    lag: int | None
    retained: int
    reported_at: datetime
    error: str
    bytes: int | None = None


class LogStatus(Struct, frozen=True, kw_only=True):
    """One log. A value that could not be read is None, and `error` says why.

    Records below `floor` may be gone. `held_by` is the term that keeps the floor from rising, and
    `blocked` says that the trim could not read it."""

    log: str
    stream: str
    level: Level
    note: str = ""
    bytes: int | None = None
    capacity: int | None = None
    first: int | None = None
    last: int | None = None
    floor: int | None = None
    held_by: str = ""
    blocked: bool = False
    last_backup_at: datetime | None = None
    error: str = ""
    nodes: tuple[NodeCopy, ...] = ()


async def log_status(
    logs: StateLogs,
    rows: RetentionRows,
    clock: Clock,
    *,
    domain: str,
    stream: str,
    own: NodePosition | None,
) -> LogStatus:
    """Return the state of a log and its copies. A failed read is reported in `error`.

    `own` is this node's present position, if it has a copy. It replaces the last reported one.
    """
    state: LogState | None = None
    floor: Floor | None = None
    backup: LastBackup | None = None
    positions: list[NodePosition] = []
    error = ""
    try:
        async with asyncio.timeout(READ_S):
            try:
                state = await logs.state(stream)
            except LogMissing:
                error = "the stream does not exist"
            positions, backup = await rows.positions(domain), await rows.last_backup(domain)
            if state is not None:
                floor = trim.floor_of((await rows.floor(domain))[0], state.identity)
    except (CrewletError, BrokerError, TimeoutError) as failure:
        error = str(failure) or "the broker does not answer"
    if own is not None:
        positions = sorted(
            [own, *(row for row in positions if row.node != own.node)], key=lambda row: row.node
        )
    measured = not error and (own is None or own.lag is not None)
    return LogStatus(
        log=domain,
        stream=stream,
        level="stale" if measured else "consistent_prefix",
        note="" if measured else LAG_UNKNOWN,
        bytes=state.bytes if state else None,
        capacity=state.max_bytes if state else None,
        first=state.first if state else None,
        last=state.last if state else None,
        floor=floor.seq if floor else None,
        held_by=floor.term if floor else "",
        blocked=floor is not None and floor.blocked,
        last_backup_at=moment(backup.at_us) if backup else None,
        error=error,
        nodes=_copies(positions, stream, state, now_us(clock), readable=not error),
    )


def _copies(
    positions: Sequence[NodePosition],
    stream: str,
    state: LogState | None,
    now: int,
    *,
    readable: bool,
) -> tuple[NodeCopy, ...]:
    """Describe each node's copy. Which nodes are evicted is taken from the furthest copy."""
    newest = trim.furthest(positions, state.identity) if state else None
    return tuple(
        NodeCopy(
            node=row.node,
            state=_state(row, newest.evicted if newest else row.evicted, now),
            position=Position(stream, row.generation, row.seq),
            lag=row.lag if readable and now - row.at_us < SILENT_US else None,
            retained=row.retained,
            reported_at=moment(row.at_us).replace(microsecond=0),
            error=row.error,
            bytes=row.bytes,
        )
        for row in positions
    )


def _state(row: NodePosition, evicted: Sequence[str], now: int) -> str:
    """Return `NodeCopy.state`. `row.finding` is the result of the copy's identity check."""
    if row.node in evicted:
        return "evicted"
    if now - row.at_us >= SILENT_US:
        return "silent"
    if row.finding in identity.WRONG_STREAM or (row.finding == "re_anchored" and row.seq):
        return "wrong_stream"
    if row.finding:
        return "below_floor"
    if row.error:
        return "error"
    return "ok" if row.mode == "normal" else row.mode
