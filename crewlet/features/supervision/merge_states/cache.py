"""Keeps each item's merge state until a record that it was read from changes.

An item's merge state says whether its work merges by itself, will ask a person, or is held.

A state is read from items of the tracker, from the landings of their branches, and from the stored
acts of people, such as an approval or a refusal. That takes many times longer than listing the
item. No merge depends on this cache: the node reads those records afresh before each merge.
"""

import asyncio
from collections.abc import Sequence
from itertools import batched
from typing import Final

from crewlet.broker.coordination.store import Entry
from crewlet.features.landing.checks.storage.acts import ON_ITEMS
from crewlet.features.landing.checks.storage.landings import BY_BRANCH, LandingStore
from crewlet.features.supervision.merge_states.reading import StateReading, WatchedRows, read_states
from crewlet.features.work.tracker.reads.affected import AFFECTED, Since
from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, listed_by
from crewlet.features.work.tracker.schema import STREAM
from crewlet.framework.feature import Host
from crewlet.storage.statelog.answers import Freshness

MAX_ITEMS: Final = 5000
"""The most states that are kept, and the most open items among which an act's effect is sought."""

BATCH_SIZE: Final = 500
"""How many items are read at once, so that a read which runs out of time has kept something."""

MAX_CHANGED: Final = 10_000
"""If more records change between two reads, all states are read anew."""

REFRESH_AFTER_S: Final = 60.0
REFRESHED_PER_READ: Final = 5
"""Each read renews this many states that are older than REFRESH_AFTER_S.

That catches up with what is not watched, such as a waiting message from another node.
"""


class StateCache:
    """Methods raise LogRefusal and StoreUnavailable. What was read before an error is kept.

    The event `changed` is set when a stored row changes, or a seat gets a message.
    """

    def __init__(self, host: Host, changed: asyncio.Event) -> None:
        self._change_event = changed
        self._host = host
        self._lock = asyncio.Lock()
        self._readings: dict[str, StateReading] = {}
        self._read_at: dict[str, float] = {}  # the oldest first
        self._changed_sources: set[str] = set()
        self._position = 0  # in the tracker's log; changes up to here have been handled
        self._settings: object = None  # if these change, all states are outdated
        self.watched = WatchedRows()
        self._watched_buckets: set[str] = set()
        self._changed_while_loading: set[str] | None = set()
        """The branches that have changed while the open ones are first read. None after that."""

    def note_change(self, source: str) -> None:
        """Note that the item with this id, or the row with this key, has changed."""
        self._change_event.set()
        if len(self._changed_sources) < MAX_CHANGED:
            self._changed_sources.add(source)
        else:
            self.forget()

    def note_row(self, stored_key: str) -> None:
        """Note that this row of acts or origins has been written."""
        self.watched.keys.add(stored_key)
        self.note_change(stored_key)

    def forget(self) -> None:
        self._settings = None  # the next read sees other settings, and so drops all states

    async def of_all(self) -> dict[str, StateReading]:
        return await self.of((await listed_by(self._host.state_logs, OPEN_ITEMS))[:MAX_ITEMS])

    async def of(self, keys: Sequence[str]) -> dict[str, StateReading]:
        async with self._lock:
            await self._watch()
            await self._drop_outdated()
            wanted = [key for key in keys if key not in self._readings] or self._due_for_refresh(
                keys
            )
            for batch in batched(wanted, BATCH_SIZE, strict=False):
                await read_states(self._host, batch, self._keep, watched=self.watched)
            return {key: self._readings[key] for key in keys if key in self._readings}

    def _due_for_refresh(self, keys: Sequence[str]) -> list[str]:
        before = self._host.clock.monotonic() - REFRESH_AFTER_S
        old = (key for key in keys if self._read_at[key] < before)
        return sorted(old, key=self._read_at.__getitem__)[:REFRESHED_PER_READ]

    def _keep(self, key: str, reading: StateReading) -> None:
        self._drop(key)
        self._readings[key] = reading
        self._read_at[key] = self._host.clock.monotonic()
        if len(self._readings) > MAX_ITEMS:
            self._drop(next(iter(self._read_at)))

    def _drop(self, key: str) -> None:
        self._readings.pop(key, None)
        self._read_at.pop(key, None)

    async def _drop_outdated(self) -> None:
        """Drop each state that was read from an item or a row that has changed since."""
        host, logs = self._host, self._host.state_logs
        known = Freshness(level="stale", min_position=logs.floors.of(STREAM))
        since = Since(position=self._position)
        affected = (await logs.read(AFFECTED, since, surface="rest", freshness=known)).value
        settings = (host.company(), frozenset(host.disabled.known))
        is_all = affected.is_all or settings != self._settings
        changed = {*affected.ids, *self._changed_sources}
        self._position, self._settings, self._changed_sources = affected.position, settings, set()
        for key, reading in list(self._readings.items()) if is_all or changed else ():
            if is_all or not changed.isdisjoint(reading.reads):
                self._drop(key)

    async def _watch(self) -> None:
        """Begin to watch the stored acts and landings, on whichever node they are written."""
        for bucket, prefix, on_entry in (
            (ON_ITEMS.bucket, "", self._on_acts_row),
            (BY_BRANCH.bucket, BY_BRANCH.stored_key(), self._on_landing_row),
        ):
            if bucket.name not in self._watched_buckets:
                watch = await self._host.store.watch(bucket, prefix, on_entry)
                self._host.closers.push_async_callback(watch.close)
                self._watched_buckets.add(bucket.name)
        if self._changed_while_loading is not None:
            landings = await LandingStore(self._host.store).open()
            self.watched.branches |= {
                one.id: one for one in landings if one.id not in self._changed_while_loading
            }
            self._changed_while_loading = None

    def _on_acts_row(self, entry: Entry) -> None:
        self.note_row(entry.key)
        if entry.gone:
            self.watched.keys.discard(entry.key)

    def _on_landing_row(self, entry: Entry) -> None:
        # A watch first reports all stored rows, and most of those landings have ended. So these
        # reports are ignored, and `_watch` reads only the open landings.
        if BY_BRANCH.bucket.name not in self._watched_buckets or not (
            id := BY_BRANCH.key_in(entry.key)
        ):
            return
        if self._changed_while_loading is not None:
            self._changed_while_loading.add(id)
        old = self.watched.branches.pop(id, None)
        new = None if entry.gone else BY_BRANCH.if_readable(self._host.store, entry)
        if new and new.value.is_open:
            self.watched.branches[id] = new.value
        for item in (*(old.items if old else ()), *(new.value.items if new else ())):
            self.note_change(item.id)
