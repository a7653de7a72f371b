"""Decides which old records of a state log no node needs, so that they may be deleted.

Records below the trim floor may be gone. Each `Term` is one reason to keep records from some
position on, such as a node that has not applied them yet. The lowest one sets the floor.

The caller publishes the floor, reads the nodes' positions and holds again, and only then purges. A
new node first stores its position, and then reads the floor. So either the node sees the floor, or
the purge sees the node.

A node needs all records from its copy's checkpoint on, and those that it could not apply yet. No
records are kept for an evicted node.

Sequences can be compared only within one `identity` and `generation` of the log. A new generation
begins when an operator makes one node's copy the log's history, as after a restore.
"""

from collections.abc import Collection, Sequence
from typing import Final

from msgspec import Struct

from crewlet.storage.statelog.position import Offset

HEARTBEAT_S: Final = 15.0
"""How often a node reports its `NodePosition`."""
TRIM_S: Final = 60.0
"""How often the logs are trimmed."""
BARRIER_AGE_S: Final = 60.0
"""The age at which barriers, the empty records by which reads find the log's end, are purged.

No copy needs them, so they do not wait for the floor.
"""
NEARLY_FULL: Final = 0.8
"""The share of a log's ceiling that raises an alarm, and ends the default wait for a backup."""


class NodePosition(Struct, frozen=True, kw_only=True):
    """What a data node last reported about its copy of one log. The row never expires.

    - `seq` is the copy's checkpoint.
    - `retained` counts the records that the copy cannot apply yet, and `applied_through` ends
      before the first of them.
    - `version` is the highest record version that the node reads.
    - `finding` is empty for a healthy copy. Otherwise it says how the copy and the log disagree.
    - `evicted` lists the nodes that are evicted as of `seq`.
    - `bytes` is the copy's size on disk.
    - `purged` is the sequence of its last record that deleted something for good.
    """

    node: str
    identity: str
    generation: int
    seq: int
    applied_through: int
    version: int = 1
    at_us: int = 0
    lag: int | None = None
    retained: int = 0
    finding: str = ""
    error: str = ""
    mode: str = "normal"
    evicted: tuple[str, ...] = ()
    bytes: int | None = None
    purged: int = 0


class Floor(Struct, frozen=True, kw_only=True):
    """The published floor: records below `seq`, and barriers below `barriers_below`, may be gone.

    `term` names the term that keeps it from rising, and `blocked` says that this term could not be
    read. `unsaved` says that some trimmed records are in only one copy, and in no backup.
    """

    identity: str = ""
    generation: int = 0
    seq: int = 0
    barriers_below: int = 0
    term: str = ""
    blocked: bool = False
    unsaved: bool = False

    @property
    def explains(self) -> int:
        """The highest sequence at which the log may begin as a result of the trim's own purges."""
        return max(self.seq, self.barriers_below, 1)


class Term(Struct, frozen=True):
    """A reason to keep the records from the sequence `keep_from` on.

    `keep_from` is None if the term could not be read.
    """

    name: str
    keep_from: int | None


def offset_term(name: str, offset: Offset, generation: int) -> Term:
    """Keep the record at an offset and all later ones. An offset of another generation keeps all.

    The record at the offset stays because the identity check compares its time."""
    return Term(name, offset[1] if offset[0] == generation else 0)


def furthest(positions: Sequence[NodePosition], identity: str) -> NodePosition | None:
    """Return the report of the healthy copy that is furthest. It knows best who is evicted."""
    healthy = (row for row in positions if row.identity == identity and not row.finding)
    return max(healthy, key=lambda row: (row.generation, row.seq), default=None)


def only_copy(positions: Sequence[NodePosition], identity: str) -> NodePosition | None:
    """Return the report of the log's only healthy copy, or None if it has none or several."""
    if (newest := furthest(positions, identity)) is None:
        return None
    others = [row for row in positions if row is not newest and row.node not in newest.evicted]
    return None if furthest(others, identity) else newest


def node_terms(
    positions: Sequence[NodePosition] | None,
    evicted: Collection[str],
    identity: str,
    generation: int,
) -> list[Term]:
    """One term for each registered node that is not evicted."""
    if positions is None:
        return [Term("positions", None)]
    terms = [
        offset_term(f"node {row.node}", (row.generation, row.applied_through), generation)
        if row.identity == identity and not row.finding
        else Term(f"node {row.node}", 0)
        for row in positions
        if row.node not in evicted
    ]
    return terms or [Term("positions", 0)]


def least(terms: Sequence[Term]) -> Term:
    """Return the term that sets the floor: one that is unreadable, else the lowest."""
    return min(terms, key=lambda term: -1 if term.keep_from is None else term.keep_from)


def floor_of(published: Floor | None, identity: str) -> Floor:
    """The floor of the log with this identity. A floor of an earlier log does not count."""
    if published is None or published.identity != identity:
        return Floor(identity=identity)
    return published


def next_floor(
    published: Floor, terms: Sequence[Term], *, generation: int, first: int, barriers_below: int
) -> Floor:
    """Return the floor to publish. It never falls within a generation.

    `first` is the sequence at which the log begins, and must have been read before `published`. If
    it is higher than the trim's purges explain, records were removed by other means, and the floor
    rises to record that loss.
    """
    if published.generation > generation:
        return published
    if 0 < published.generation < generation:  # a restored log may end below the old floor
        published = Floor(identity=published.identity)
    limiting_term = least(terms)
    # Up to `first` there is nothing to purge. If only barriers are missing there, a higher floor
    # would tell an empty copy that it cannot replay the log.
    allowed = (
        limiting_term.keep_from
        if limiting_term.keep_from and limiting_term.keep_from > first
        else 0
    )
    removed = first if first > published.explains else 0
    return Floor(
        identity=published.identity,
        generation=generation,
        seq=max(published.seq, allowed, removed),
        barriers_below=max(published.barriers_below, barriers_below),
        term=limiting_term.name,
        blocked=limiting_term.keep_from is None,
    )


def purge_below(published: Floor, terms: Sequence[Term]) -> int:
    """How far to purge, given the terms as read after the floor was published. 0: not at all."""
    return min(published.seq, least(terms).keep_from or 0)
