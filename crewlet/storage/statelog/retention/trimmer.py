"""Deletes the old records of each state log. One node does this, as the singleton `worker:trim`.

Each `Term` is one reason to keep records, such as a node that has not applied them yet, and sets an
upper bound on the trim floor. The floor is published first, and then the records below it are
purged. Barriers, the empty records by which reads find the log's end, are purged by age alone.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import structlog
from msgspec.structs import replace

from actors.ports import Clock
from crewlet import topics
from crewlet.broker.logs import LogError, StateLogs
from crewlet.errors import StoreUnavailable
from crewlet.storage.statelog import trim
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.retention.rows import RetentionRows, now_us
from crewlet.storage.statelog.trim import Floor, NodePosition, Term

DAY_S: Final = 86_400

FIRST_PASS_S: Final = 5.0
"""The wait before the first pass. It is short, so that a node that restarts often still trims."""

type Cursor = Callable[[str], Awaitable[Offset | None]]
"""Reads up to which record of a domain the messages that wake seats have been published.

It returns None if the domain's records wake no seat.
"""

log = structlog.get_logger(__name__)


class Trimmer:
    """Trims logs. It needs no copy of them, and two at once are safe.

    `wait_for_backup` says whether records are kept until a backup has them. With None, they are
    kept only while a single data node has a copy, and the log is not nearly full. `ceiling(domain,
    max_bytes)` returns how much of a log's capacity ordinary records may use.
    """

    def __init__(
        self,
        logs: StateLogs,
        rows: RetentionRows,
        clock: Clock,
        *,
        min_age_days: float = 7.0,
        wait_for_backup: bool | None = False,
        cursor: Cursor | None = None,
        ceiling: Callable[[str, int], int] = lambda domain, max_bytes: max_bytes,
    ) -> None:
        self._logs = logs
        self._rows = rows
        self._clock = clock
        self._min_age_s = min_age_days * DAY_S
        self._wait_for_backup = wait_for_backup
        self._cursor = cursor
        self._ceiling = ceiling

    async def trim(self, domain: str, stream: str) -> Floor:
        """One pass over one log. Returns the floor that is published afterwards."""
        state = await self._logs.state(stream)
        stored, revision = await self._rows.floor(domain)
        published = trim.floor_of(stored, state.identity)
        positions = await self._positions(domain)
        if state.first > published.explains and not any(row.seq for row in positions or ()):
            # The log begins later than earlier trims explain, and no node has reported a record.
            # Do not trim: the nodes decide whether records were lost (`identity.is_unused`).
            return published
        newest = trim.furthest(positions or (), state.identity)
        generation = max(published.generation, newest.generation if newest else 0)
        if sealing_node := _sealing_node(positions, newest):
            terms = [Term(f"seal on {sealing_node}", 0)]
            barriers_below = 0
        else:
            terms = await self._terms(domain, stream, positions, published, generation)
            barriers_below = await self._older_than(stream, trim.BARRIER_AGE_S)
        backed_up_seq = None
        if self._wait_for_backup is None and (
            only_copy := trim.only_copy(positions or (), state.identity)
        ):
            backed_up_seq = await self._backup(domain, published, generation)
            if state.bytes < trim.NEARLY_FULL * self._ceiling(domain, state.max_bytes):
                # Keep what no backup has, except before `only_copy.purged`, the last record that
                # deleted something for good. The deleted text must leave the log too, and a log can
                # only be trimmed from its start.
                terms.append(Term("backup", max(backed_up_seq, only_copy.purged)))
        floor = trim.next_floor(
            published,
            terms,
            generation=generation,
            first=state.first,
            barriers_below=barriers_below,
        )
        floor = replace(floor, unsaved=backed_up_seq is not None and floor.seq > backed_up_seq + 1)
        if floor != stored:
            await self._rows.publish(domain, floor, revision)
        if sealing_node:
            return floor
        # A node that registered during the reads above may not have seen this floor.
        followers = await self._followers(domain, await self._positions(domain), floor, generation)
        if (below := trim.purge_below(floor, followers)) > state.first:
            await self._logs.purge(stream, below=below)
            log.debug("log_trimmed", domain=domain, below=below, held_by=floor.term)
        if barriers_below > state.first:
            await self._logs.purge(
                stream, below=barriers_below, subject=topics.state_barrier(domain)
            )
        return floor

    async def _terms(
        self,
        domain: str,
        stream: str,
        positions: list[NodePosition] | None,
        floor: Floor,
        generation: int,
    ) -> list[Term]:
        """Return each reason to keep records: their age, the nodes, a backup, unpublished wakes."""
        terms = [
            await _read_term("min_age", self._older_than(stream, self._min_age_s)),
            *await self._followers(domain, positions, floor, generation),
        ]
        if self._wait_for_backup:
            terms.append(await _read_term("backup", self._backup(domain, floor, generation)))
        if self._cursor is not None:
            try:
                if (offset := await self._cursor(domain)) is not None:
                    terms.append(trim.offset_term("wakes", offset, generation))
            except StoreUnavailable:
                terms.append(Term("wakes", None))
        return terms

    async def _followers(
        self, domain: str, positions: list[NodePosition] | None, floor: Floor, generation: int
    ) -> list[Term]:
        """Return the terms of the nodes that follow the log, and of those that hold it.

        A node that is fetching a snapshot stores a hold, which keeps all records.
        """
        newest = trim.furthest(positions or (), floor.identity)
        evicted = newest.evicted if newest else ()
        terms = trim.node_terms(positions, evicted, floor.identity, generation)
        try:
            holds = await self._rows.holds(domain)
        except StoreUnavailable:
            return [Term("holds", None), *terms]
        now = now_us(self._clock)
        return [*(Term(f"hold of {hold.node}", 0) for hold in holds if hold.until_us > now), *terms]

    async def _positions(self, domain: str) -> list[NodePosition] | None:
        try:
            return await self._rows.positions(domain)
        except StoreUnavailable:
            return None

    async def _older_than(self, stream: str, age_s: float) -> int:
        """The sequence below which all records are older than `age_s`."""
        before_us = now_us(self._clock) - int(age_s * 1e6)
        return await self._logs.first_since(stream, max(0, before_us))

    async def _backup(self, domain: str, floor: Floor, generation: int) -> int:
        """Return the last sequence that a backup has of this log and generation, or 0."""
        last = await self._rows.last_backup(domain)
        if last is None or (last.identity, last.generation) != (floor.identity, generation):
            return 0
        return last.seq


def _sealing_node(positions: list[NodePosition] | None, newest: NodePosition | None) -> str:
    """Return a node that runs in the mode `seal`, which stops all trimming, or "" if none does.

    An evicted node does not count.
    """
    evicted = newest.evicted if newest else ()
    sealing = (row.node for row in positions or () if row.mode == "seal")
    return next((node for node in sealing if node not in evicted), "")


async def _read_term(name: str, keep_from: Awaitable[int]) -> Term:
    """Return a term with the awaited sequence, or with None if it cannot be read."""
    try:
        return Term(name, await keep_from)
    except StoreUnavailable, LogError:
        return Term(name, None)
