"""Stores the lessons of all seats in the broker, and publishes each change.

A lesson is a short rule that a seat is shown in all its conversations. A person teaches it, or the
seat's model writes or proposes it.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from typing import Final, Protocol, runtime_checkable
from weakref import WeakKeyDictionary

from actors.admin import Refused
from crewlet.broker.coordination.store import MEMORY, Store, delete_unchanged
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies import CounterpartyProfileUpdated, LessonChanged, SkillRefined
from crewlet.events.event_type import Body
from crewlet.features.knowledge.learning.events import publish
from crewlet.features.knowledge.learning.lesson import DRAFT, Lesson, Version, check_limits, key_of
from crewlet.framework.feature import Host
from crewlet.turns.contract.turn import Turn

MAX_CLOSED: Final = 100
"""How many rows of lessons that a seat has itself removed are kept.

Every turn reads all rows of its seat, so older ones are deleted.
"""

MAX_WRITE_TRIES: Final = 8
"""How often a change is tried if another node writes the same lesson meanwhile."""

LESSONS: Final = StoreTable(
    MEMORY,
    "{handle}.lessons.{digest}",
    Lesson,
    until="it is pruned, or the seat is retired",
    erasure="delete",
)

OPEN_PROPOSALS: Final = StoreTable(
    MEMORY, "_open.{handle}.{digest}", datetime, until="the decision", erasure="no_text"
)
"""An index of the open proposals, with their times, so the inbox need not read all lessons."""

ORPHAN_INDEX_AGE: Final = timedelta(minutes=5)
"""The age from which an entry in OPEN_PROPOSALS without a proposal is deleted.

The entry is written first, so the proposal of a younger one may still be on its way.
"""

type Change = Callable[[Lesson], Lesson]


@runtime_checkable
class DraftWriter(Protocol):
    """Turns an accepted draft into a skill. The feature `skills` provides it."""

    async def accept_draft(self, row: Lesson, proposal: Version, by: str) -> None:
        """Write the skill of a draft, before the row counts as accepted."""


class Lessons:
    """Reads and changes the lessons of the seats. Its methods raise StoreUnavailable.

    `activated` is a list of listeners. Each is called with a lesson when a change on this node has
    given it a new active version.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._store = host.store
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._cache_by_attempt: WeakKeyDictionary[object, list[Lesson]] = WeakKeyDictionary()
        self._erasure_filters: dict[tuple[str, str], Change] = {}
        self._drafts_under_way: list[Lesson] = []
        self.activated: list[Callable[[Lesson], None]] = []

    @property
    def drafts(self) -> DraftWriter | None:
        return self._host.find(DraftWriter)  # type: ignore[type-abstract]

    async def of_seat(self, handle: str) -> list[Lesson]:
        """The seat's rows in all states, sorted by key."""
        return [row for row, _ in await self._read(handle) if row.versions or row.proposal]

    async def of_turn(self, turn: Turn) -> list[Lesson]:
        """Return the lessons of the turn's seat, or none if its memory is off.

        They are read once in each attempt of the turn, and then cached.
        """
        if turn.seat.handle not in self._host.company().remembering:
            return []
        if turn.desk is None:  # `desk` is the node's context, a new object for each attempt
            return await self.for_model(turn.seat.handle)
        if turn.desk not in self._cache_by_attempt:
            self._cache_by_attempt[turn.desk] = await self.for_model(turn.seat.handle)
        return self._cache_by_attempt[turn.desk]

    async def for_model(self, handle: str) -> list[Lesson]:
        """Like `of_seat`, without what is being erased."""
        rows = await self.of_seat(handle)
        for erase in self._erasure_filters.values():
            rows = [one for one in map(erase, rows) if one.versions or one.proposal]
        return rows

    def withhold(self, name: tuple[str, str], erase: Change) -> bool:
        """Hide lessons that are being erased from new turns, until `release` is called.

        `erase` returns a lesson without its erased versions. Return True if no running turn has
        already been given such a version, and no draft is being written from one.
        """
        self._erasure_filters[name] = erase
        attempts = self._cache_by_attempt.items()
        running = (rows for desk, rows in attempts if not getattr(desk, "over", True))
        return all(erase(row) == row for rows in (*running, self._drafts_under_way) for row in rows)

    @contextmanager
    def drafting(self, handle: str, proposal: Version) -> Iterator[None]:
        """Make an erasure of the proposal's sources wait for the block, so that it finds the draft.

        Raises Refused if such an erasure has already begun.
        """
        row = Lesson(handle=handle, key=DRAFT, proposal=proposal)
        if any(erase(row) != row for erase in self._erasure_filters.values()):
            raise Refused("not_so", "no draft was written: one of its sources is being erased")
        self._drafts_under_way.append(row)
        try:
            yield
        finally:
            self._drafts_under_way.remove(row)

    def release(self, name: tuple[str, str]) -> None:
        self._erasure_filters.pop(name, None)

    async def proposals(self) -> list[Lesson]:
        """The rows of all seats that have an open proposal."""
        found = []
        now = self._host.clock.now()
        for entry in await OPEN_PROPOSALS.readable(self._store):
            with suppress(UnreadableRow):
                row = await LESSONS.get(self._store, entry.key)
                if row is not None and (row := row.as_of(now)).proposal is not None:
                    found.append(row)
                elif now - entry.value > ORPHAN_INDEX_AGE:
                    await OPEN_PROPOSALS.discard(self._store, entry.key, entry.revision)
        return found

    async def change(
        self, handle: str, key: str, change: Change, by: str, turn: Turn | None = None
    ) -> tuple[Lesson, bool]:
        """Apply `change` to a lesson. Return the resulting lesson, and whether it differs.

        If the seat has no lesson under `key`, `change` gets an empty one. After a concurrent write
        it is called again. Raises Refused at a limit of the seat, and whatever `change` raises.
        """
        async with self._locks[handle]:
            for _ in range(MAX_WRITE_TRIES):
                rows = {row.key: (row, revision) for row, revision in await self._read(handle)}
                old, revision = rows.pop(key, (Lesson(handle=handle, key=key), 0))
                if not revision:
                    # `_read` skips unreadable rows. This raises if the key has such a row.
                    await LESSONS.get(self._store, key_of(old))
                if (new := change(old)) == old:
                    return old, False
                others = [row for row, _ in rows.values()]
                check_limits(others, old, new)
                if not await self._write(old, new, revision):
                    continue
                self._announce(old, new, by, turn)
                with suppress(StoreUnavailable):  # the next change tries again
                    await self._prune(list(rows.values()))
                return new, True
        raise StoreUnavailable(f"could not update {handle}/{key}: too many concurrent changes")

    async def _read(self, handle: str) -> list[tuple[Lesson, int]]:
        """Return the seat's rows without what has expired, each with its revision in the store."""
        now = self._host.clock.now()
        rows = await LESSONS.readable(self._store, f"{handle}.")
        found = [(row.value.as_of(now), row.revision) for row in rows]
        return sorted(found, key=lambda one: one[0].key)

    async def _write(self, old: Lesson, new: Lesson, revision: int) -> int:
        """Store `new` unless its row has changed since `revision`. Return 0 if it has."""
        if new.proposal is not None and new.proposal != old.proposal:
            await OPEN_PROPOSALS.put(self._store, key_of(new), self._host.clock.now())
        return await LESSONS.try_write(self._store, key_of(new), new, revision)

    async def _prune(self, rows: list[tuple[Lesson, int]]) -> None:
        """Delete expired proposals, and removed lessons beyond MAX_CLOSED.

        Refused ones are kept.
        """
        closed = [(row, revision) for row, revision in rows if row.is_closed and not row.is_refused]
        expired = [(row, revision) for row, revision in closed if not row.versions]
        removed_by_seat = [(row, revision) for row, revision in closed if row.versions]
        removed_by_seat.sort(key=lambda one: one[0].decided_at or datetime.min)
        for row, revision in (*expired, *removed_by_seat[:-MAX_CLOSED]):
            await delete_unchanged(self._store, MEMORY, LESSONS.stored_key(key_of(row)), revision)

    def _announce(self, old: Lesson, new: Lesson, by: str, turn: Turn | None) -> None:
        for body in _events(old, new, by):
            publish(self._host, body, turn)
        for listener in self.activated if new.active not in (None, old.active) else ():
            listener(new)


async def erase_memory(store: Store, handle: str) -> None:
    """Delete all rows of a seat. Raises StoreUnavailable."""
    for entry in await store.list(MEMORY, f"{handle}."):
        await store.delete(MEMORY, entry.key)


def _events(old: Lesson, new: Lesson, by: str) -> Iterator[Body]:
    """Yield the events that report the change from `old` to `new`."""
    before = (*old.versions, old.proposal)
    changed = [one for one in (*new.versions, new.proposal) if one and one not in before]
    if not changed:
        return
    version = changed[-1]
    active = new.active
    state = version.state
    if version.undone_by:
        version = active or version
        state = "active" if active else "removed"
    handle = new.handle
    turn_id = version.turn_id
    id = new.id
    yield LessonChanged(
        agent_role=handle,
        turn_id=turn_id,
        lesson=id,
        state=state,
        source=version.source,
        by=by,
        version=version.version,
    )
    if active is None or active == old.active:
        return
    if active.about:
        yield CounterpartyProfileUpdated(
            agent_role=handle, turn_id=turn_id, lesson=id, about=active.about
        )
    if active.skill:
        yield SkillRefined(agent_role=handle, turn_id=turn_id, lesson=id, skill=active.skill)
