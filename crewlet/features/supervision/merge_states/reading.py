"""Reads the merge state of items, and notes which records each state was read from.

An item's merge state says whether its work merges by itself, will ask a person, or is held.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, override

from msgspec import Struct, field
from msgspec.structs import replace

from crewlet.broker.coordination.table import StoreTable
from crewlet.features.landing.checks.consent.outlook import landing_for
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import LineageReader
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import consent_of
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.transitions import requiring_approval
from crewlet.features.landing.checks.people.holds import unwanted_goal
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.supervision.merge_states.outlook import outlook
from crewlet.features.work.tracker.eligibility import ELIGIBILITY, OfSeat
from crewlet.features.work.tracker.reads.ancestry import ANCESTRIES, Names, TracedItem
from crewlet.framework.feature import Host
from crewlet.framework.merge_states import MergeState
from crewlet.storage.statelog.domain import Rejected

MAX_SINGLE_READS: Final = 20
"""For more items than this, each table is read once as a whole, and not row by row."""


class StateReading(Struct, frozen=True):
    """What was read of one item. `state` is None if it is closed, or no seat could merge its work.

    - `acts` are people's acts in its lineage, without their texts.
    - `reads` has the ids of the items, and the keys of the stored rows, that it depends on.
    """

    state: MergeState | None
    acts: tuple[Act, ...] = ()
    reads: frozenset[str] = frozenset()


class WatchedRows(Struct):
    """What watches have reported, which saves most requests to the store.

    `keys` are those of the rows of acts and origins, and `branches` the open landings by id.
    """

    keys: set[str] = field(default_factory=set)
    branches: dict[str, Landing] = field(default_factory=dict)


class _TrackingCache(ReadCache):
    """Adds to `noted` each item and row that is asked for, also a row that does not exist."""

    def __init__(self, host: Host, watched: WatchedRows | None) -> None:
        super().__init__(host, exact=False)
        self.noted: set[str] = set()
        self._watched = watched

    async def load_ancestries(self, keys: Sequence[str]) -> None:
        self._cache_ancestry(await self.read(ANCESTRIES, Names(names=tuple(keys))))

    @override
    async def ancestry(self, key: str) -> list[TracedItem]:
        items = await super().ancestry(key)
        self.noted.update(one.id for one in items)
        return items

    @override
    async def row[T](self, table: StoreTable[T], key: str) -> T | None:
        self.noted.add(stored_key := table.stored_key(key))
        if self._watched is not None and stored_key not in self._watched.keys:
            return None
        return await super().row(table, key)


async def read_states(
    host: Host,
    keys: Sequence[str],
    keep: Callable[[str, StateReading], None],
    without: Callable[[Act], bool] | None = None,
    watched: WatchedRows | None = None,
) -> None:
    """Call `keep` with each key and its reading. Raises LogRefusal and StoreUnavailable.

    The acts that match `without` are left out, which gives the state before them.
    """
    reads, store = _TrackingCache(host, watched), LandingStore(host.store)
    await (reads.preload(keys) if len(keys) > MAX_SINGLE_READS else reads.load_ancestries(keys))
    open_landings: dict[str, list[Landing]] = defaultdict(list)
    for landing in watched.branches.values() if watched else ():
        for one in landing.items:
            open_landings[one.id].append(landing)
    for number, key in enumerate(keys, 1):
        with suppress(Rejected):  # it was purged
            reads.noted = set()
            item = (await reads.ancestry(key))[0]
            landings = open_landings[item.id] if watched else await store.of_item(item.id)
            keep(key, await _reading(reads, item, landing_for(host, item, landings), without))
        if number % MAX_SINGLE_READS == 0:
            await asyncio.sleep(0)  # preloaded reads never wait, and would hold up the node


async def _reading(
    reads: _TrackingCache, item: TracedItem, landing: Landing, without: Callable[[Act], bool] | None
) -> StateReading:
    if not (item.is_open and landing.seat):
        return StateReading(None, reads=frozenset(reads.noted))
    lineage = await LineageReader(reads, landing).read()
    if without is not None:
        lineage = replace(lineage, acts=tuple(one for one in lineage.acts if not without(one)))
    consent = consent_of(lineage)
    if any(not goal.is_open for goal in await reads.ancestry(item.key)):
        eligibility = await reads.read(ELIGIBILITY, OfSeat(key=item.key, seat=landing.seat))
        if goal := unwanted_goal(eligibility):
            landing = requiring_approval(landing, sentences.goal_dropped(item.key, goal.key))
    found = outlook(landing, consent, reads.host.company().workspaces[landing.seat].merge)
    return StateReading(
        replace(found, automerge=consent.automerge),
        tuple(replace(one, text="", parsed=None) for one in lineage.acts),
        frozenset(reads.noted),
    )
