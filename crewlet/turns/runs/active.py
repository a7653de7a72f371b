"""Caches the unfinished long runs of this node's seats, and holds a seat while one needs that.

A long run is work that outlasts its turn. While the `run` hold is set, the seat gets no messages.
The cache is loaded when the node acquires a seat, so checking for the hold needs no store read.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

import structlog

from crewlet.broker.coordination.store import Conflict
from crewlet.errors import CrewletError
from crewlet.turns.pending import HoldControl
from crewlet.turns.runs.state_machine import IllegalInput, Input, Run, RunState, step
from crewlet.turns.runs.store import RunStore, StoredRun
from crewlet.turns.runs.suspended import SuspendedTasks

RUN: Final = "run"
"""The name of the hold on a seat with a run in progress."""

log = structlog.get_logger(__name__)


class NoRun(CrewletError):
    """The run does not exist."""

    code = "no_run"
    blame = "caller"


class ActiveRuns:
    """Caches unfinished runs by seat, changes their rows and keeps each seat's hold up to date."""

    def __init__(self, store: RunStore, holds: HoldControl) -> None:
        self._store = store
        self._holds = holds
        # The cache has two parts, each by seat and then by run id.
        self._without_waits: defaultdict[str, dict[str, StoredRun]] = defaultdict(dict)
        self._with_waits: defaultdict[str, dict[str, StoredRun]] = defaultdict(dict)
        """The runs whose handler is in `turn.wait`, `turn.sleep` or `turn.consult` (`Run.waits`).

        They are kept apart, because a seat may have thousands and most callers need none of them.
        """
        self._by_message: defaultdict[str, dict[str, dict[str, None]]] = defaultdict(dict)
        """For each seat, the ids of the runs by the id of each of their triggers and tasks."""
        self._holding: defaultdict[str, set[str]] = defaultdict(set)
        """The ids of the runs that hold each seat. Every message checks it, so it is an index."""
        self._hold_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.suspended = SuspendedTasks()
        self.on_request: Callable[[str], None] = lambda handle: None
        """Called with the seat's handle whenever a run that has a `request` is cached."""
        self.on_change: Callable[[Run], None] = lambda run: None

    def of(self, handle: str) -> Sequence[Run]:
        """The seat's runs, without those whose handler is in a wait."""
        return [stored.run for stored in self._without_waits[handle].values()]

    def waiting(self, handle: str) -> Sequence[Run]:
        return [stored.run for stored in self._with_waits[handle].values()]

    def get(self, handle: str, run_id: str) -> StoredRun | None:
        return self._without_waits[handle].get(run_id) or self._with_waits[handle].get(run_id)

    def of_message(self, handle: str, message: str) -> list[Run]:
        """The runs of any kind that keep this message's turn or task waiting."""
        ids = self._by_message[handle].get(message, ())
        return [stored.run for id in ids if (stored := self.get(handle, id))]

    def all(self) -> Sequence[Run]:
        """Like `of`, for all seats."""
        return [stored.run for runs in self._without_waits.values() for stored in runs.values()]

    def holds(self, handle: str) -> bool:
        return bool(self._holding[handle])

    def asking(self, handle: str) -> Sequence[Run]:
        """Return the runs that wait for the next message of their conversation as their answer."""
        return [run for run in self.of(handle) if run.state is RunState.ASKING and not run.request]

    def begin(self, handle: str, rows: Sequence[StoredRun]) -> None:
        """Replace the cached runs of a newly acquired seat. `rows` are all that are stored."""
        self.suspended.begin(handle, (stored.run for stored in rows))
        self._without_waits[handle] = {}
        self._with_waits[handle] = {}
        self._by_message[handle] = {}
        self._holding[handle] = set()
        for stored in rows:
            if not stored.run.told:
                self.remember(stored)

    def remember(self, stored: StoredRun) -> StoredRun:
        """Cache a row and return it. A run whose end was published (`told`) leaves the cache."""
        run = stored.run
        self.forget(run.handle, run.run_id)
        if run.holds_inbox:
            self._holding[run.handle].add(run.run_id)
        if not run.told:
            cache = self._with_waits if run.waits else self._without_waits
            cache[run.handle][run.run_id] = stored
            self.suspended.add(run)
            for id in _messages_of(run):
                self._by_message[run.handle].setdefault(id, {})[run.run_id] = None
            if run.request is not None:
                self.on_request(run.handle)
        self.on_change(run)
        return stored

    def forget(self, handle: str, run_id: str) -> None:
        stored = self._without_waits[handle].pop(run_id, None)
        stored = stored or self._with_waits[handle].pop(run_id, None)
        self._holding[handle].discard(run_id)
        index = self._by_message[handle]
        for id in _messages_of(stored.run) if stored else ():
            del index[id][run_id]
            if not index[id]:
                del index[id]

    async def change(
        self, handle: str, run_id: str, change: Input, *, touch: bool = False
    ) -> StoredRun:
        """Apply an input to a run and store the result.

        NoRun and IllegalInput mean that nothing changed. After StoreUnavailable the result is
        unknown and a retry is safe. `touch` writes even an unchanged row, so that conditional
        writes based on earlier reads fail.
        """

        def apply(run: Run | None) -> Run:
            if run is None:
                self.forget(handle, run_id)
                raise NoRun(f"there is no run {run_id!r} of {handle}; `crewlet run ls {handle}`")
            return step(run, change)

        if (cached := self.get(handle, run_id)) is not None:
            with suppress(IllegalInput, Conflict):  # the cached row may be stale
                run = apply(cached.run)
                if run == cached.run and not touch:
                    return cached
                return self.remember(await self._store.write(cached, run))
        try:
            return self.remember(await self._store.update(handle, run_id, apply, touch=touch))
        except IllegalInput:
            if (stored := await self._store.get(handle, run_id)) is not None:
                self.remember(stored)
            raise

    async def update_hold(self, handle: str) -> None:
        """Set or lift the hold to match the seat's runs. Raises TimeoutError without a reply."""
        # With the lock, the later of two concurrent calls sees the final state.
        async with self._hold_locks[handle]:
            if self.holds(handle):
                await self._holds.hold(handle, RUN)
            else:
                await self._holds.lift(handle, RUN)

    async def try_update_hold(self, handle: str) -> None:
        """Like `update_hold`, but logs a timeout. The next delivery sets a missing hold."""
        try:
            await self.update_hold(handle)
        except TimeoutError:
            log.warning("run_hold_not_taken", seat=handle)


def _messages_of(run: Run) -> set[str]:
    return {*run.origin.triggers, *(task.id for task in run.origin.tasks)}
