"""Checks that a node's copy still fits its state log, which may have been restored or trimmed.

It reads the facts in the order that `identity.judge` needs.
"""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from crewlet.broker.logs import LogState, StateLogs
from crewlet.storage.statelog import identity, trim
from crewlet.storage.statelog.identity import Verdict
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.schema import Checkpoint
from crewlet.storage.statelog.trim import Floor, NodePosition


class Inspection(Struct, frozen=True, kw_only=True):
    """The log's state and trim floor, and what they mean for this node's copy.

    `verdict` says whether the copy can follow the log, must adopt another node's copy, or came from
    another log. `truncated` is empty unless a peer has records that the log has lost. It then names
    that peer, and writes must be refused with `log_truncated`.
    """

    state: LogState
    floor: Floor
    verdict: Verdict
    truncated: str


async def inspect_log(
    logs: StateLogs,
    rows: RetentionRows,
    domain: str,
    at: Checkpoint,
    peers: Sequence[NodePosition] = (),
) -> Inspection:
    """Judge a copy that ends at `at`. Raises LogError and StoreUnavailable."""
    state = await logs.state(at.stream)
    record = await logs.at(at.stream, at.seq) if at.seq else None
    published, _revision = await rows.floor(domain)
    floor = trim.floor_of(published, state.identity)
    # A node that re-anchored may have died before it published the new generation's floor. Then
    # this copy, or the furthest peer's, is of a later generation than the floor, and corrects it.
    if at.generation > max(floor.generation, 1):
        floor = replace(floor, seq=min(floor.seq, at.generation_start))
    if (ahead := trim.furthest(peers, state.identity)) and ahead.generation > floor.generation:
        floor = replace(floor, generation=ahead.generation)
    copy = identity.Checkpoint(
        identity=at.identity, generation=at.generation, seq=at.seq, at_us=at.at_us
    )
    observed = identity.ObservedLog(
        identity=state.identity,
        first=state.first,
        last=state.last,
        at_us=None if record is None else record.at_us,
    )
    return Inspection(
        state=state,
        floor=floor,
        verdict=identity.judge(copy, observed, floor),
        truncated=identity.peer_ahead(copy, observed, peers, at.evicted),
    )
