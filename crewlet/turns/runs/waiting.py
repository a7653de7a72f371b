"""Wakes each handler that is in `turn.wait`, `turn.sleep` or `turn.consult`.

These calls wait for a signal, a time or the answers of colleagues. Meanwhile the turn is suspended,
and stored as a `Run`. Each signal and each answer is stored as a row of the task's steps, by any
node. The run ends when one of its waits has all its rows, or is due, and its end calls the handler
again. An end that comes too early costs only an attempt.

No wake is lost, because a row is noticed in one of three ways:

- The writer of the row tells the seat's owner afterwards (`arrived`).
- The owner reads the store after it has opened a run (`recorded`).
- A new owner reads the store for all runs (`take_over`).
"""

import asyncio
from collections.abc import Callable
from datetime import datetime
from typing import Final
from weakref import WeakValueDictionary

import structlog
from msgspec.structs import replace

from actors.fleet.lease import Fenced
from actors.ports import BrokerError, Clock, NoMailbox
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.coordination.store import Conflict, Store
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore
from crewlet.common.task_status import Wait
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.events.ids import derived_id
from crewlet.turns.durable.cache import StepCache
from crewlet.turns.durable.rows import StoredStep, for_each
from crewlet.turns.durable.waits import Waits, still_open, stored_among
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.runs import events as notices
from crewlet.turns.runs.active import ActiveRuns, NoRun
from crewlet.turns.runs.finish import PUBLISH_TIMEOUT_S, RunFinisher
from crewlet.turns.runs.state_machine import Adopted, IllegalInput, Origin, Run, RunNotice, RunState
from crewlet.turns.runs.store import RunStore, StoredRun

RETRY_S: Final = 1.0

_OUTAGES: Final = (CrewletError, BrokerError, TimeoutError)

type _RunKey = tuple[str, str]
"""A seat's handle and a run's id."""

log = structlog.get_logger(__name__)


class WaitingRuns:
    """The runs of this node's waiting handlers. The node must run `chore`, and set `owns`."""

    def __init__(
        self,
        store: Store,
        active: ActiveRuns,
        finisher: RunFinisher,
        queue: Publisher,
        ledger: Ledger,
        clock: Clock,
    ) -> None:
        self.cache = StepCache()
        self.owns: Callable[[str], bool] = lambda handle: False
        """Whether this node is sure that it has the seat now."""
        self.chore = Chore(
            "waits", self._check_scheduled, lambda: RETRY_S if self._to_check else None
        )
        self._store = store
        self._runs = RunStore(store)
        self._active = active
        self._finisher = finisher
        self._queue = queue
        self._ledger = ledger
        self._clock = clock
        self._missing_rows: dict[_RunKey, list[set[str]]] = {}
        """For each wait of a run, the keys of the step rows that have not been seen yet."""
        self._unrecorded: set[_RunKey] = set()
        """The runs whose turn may not be in the ledger yet.

        Such a turn may be delivered again. If its run ended too, the handler would be called twice.
        """
        self._to_check: dict[_RunKey, None] = {}  # an ordered set of the runs for `chore`
        self._to_sweep: set[str] = set()  # the seats whose ended runs `chore` cleans up
        self._locks: WeakValueDictionary[_RunKey, asyncio.Lock] = WeakValueDictionary()

    def waits_of(self, run: Run) -> list[Wait]:
        """Return what the run still waits for."""
        missing = self._missing_rows.get((run.handle, run.run_id)) or _awaited_rows(run)
        return [*map(still_open, run.waits, missing, strict=True)]

    # -- the turn that waits ------------------------------------------------------------

    async def open(
        self, handle: str, origin: Origin, outcome: Waits
    ) -> tuple[StoredRun, Run | None]:
        """Write the run's row, and return it with the one that it has replaced, if any.

        The caller records the turn in the ledger, and then calls `recorded`, or `maybe_recorded` if
        the result of that write is unknown. Raises Fenced and StoreUnavailable.
        """
        key = (handle, outcome.run_id)
        deadlines = (one.wait.until for one in outcome.waits if one.wait.until)
        run = Run(
            handle=handle,
            run_id=outcome.run_id,
            origin=origin,
            opened_at=self._clock.now(),
            node=origin.node,
            holds_seat=False,
            fails_at=min(deadlines, default=None),
            waits=outcome.waits,
            event_key=outcome.event_key,
        )
        async with self._lock(key):
            before = await self._runs.get(*key)
            if before is not None and origin.epoch < before.run.origin.epoch:
                raise Fenced(f"run {run.run_id} of {handle} belongs to a later owner of the seat")
            try:
                stored = await self._runs.write(before or StoredRun(run, 0), run)
            except Conflict as error:
                raise StoreUnavailable(f"run {run.run_id} changed meanwhile; try again") from error
            self._unrecorded.add(key)
            self._missing_rows[key] = _awaited_rows(run)
            return self._active.remember(stored), before.run if before else None

    async def recorded(self, run: Run) -> None:
        """Allow the run to end, as its turn is in the ledger. End it now if its wait is over."""
        self._unrecorded.discard((run.handle, run.run_id))
        await self._try((run.handle, run.run_id), reads=True)

    def maybe_recorded(self, run: Run) -> None:
        """Let the run end only once the ledger shows that the write of its turn has succeeded."""
        self._schedule_check((run.handle, run.run_id))

    async def before_turn(self, handle: str, message: str) -> None:
        """Withdraw the run of an earlier attempt at this message. Raises StoreUnavailable."""
        for run in self._active.of_message(handle, message):
            if (handle, run.run_id) in self._unrecorded:
                await self.withdraw(run, "its turn runs again")

    async def withdraw(self, run: Run, reason: str) -> None:
        """End the run without calling its handler. Raises StoreUnavailable."""
        key = (run.handle, run.run_id)
        async with self._lock(key):
            if (stored := self._active.get(*key)) is not None:
                await self._close(stored, RunState.FAILED, reason)
        for task in run.origin.tasks:
            self.cache.forget(run.handle, task.id)

    async def take_over(self, run: Run) -> None:
        """Adopt a run of a newly acquired seat. Its rows are looked for in the background."""
        origin = run.origin
        message = origin.triggers[-1]
        recorded_turn = (await self._ledger.worked(run.handle, [message])).get(message)
        if recorded_turn is None:
            # The last owner has opened the run, but has not recorded its turn. It may still be
            # alive, find that it has lost the seat, and withdraw the run. This write races with
            # that: if it comes first, the withdrawal fails and the run stays. If not, the run is
            # gone, and the message gets a turn again.
            try:
                await self._active.change(run.handle, run.run_id, Adopted(run.node), touch=True)
            except NoRun, IllegalInput:
                return
            await self._finisher.record_triggers(run)
        elif (recorded_turn.turn_id, recorded_turn.node) != (origin.turn_id, origin.node):
            await self.withdraw(run, "its turn had lost the seat")
            return
        key = (run.handle, run.run_id)
        self._unrecorded.discard(key)
        self._missing_rows[key] = _awaited_rows(run)
        self._schedule_check(key)

    def forget(self, run: Run) -> None:
        """Drop what this node keeps about a run that has ended in another way."""
        self._missing_rows.pop((run.handle, run.run_id), None)
        self._unrecorded.discard((run.handle, run.run_id))

    # -- what ends a run ----------------------------------------------------------------

    async def arrived(self, handle: str, key: str, stored: StoredStep) -> None:
        """Tell the seat's owner of a row that a wait may lack. Call it after the write.

        Raises PublishUnknown or a BrokerError, and may then be repeated.
        """
        if self.owns(handle):
            self.cache.add(handle, key, stored)
            await self.look(handle, stored.row.task, key)
        else:
            event = notices.arrival_message(stored.row.task, key, self._clock.now())
            await self._queue.publish(topics.control(handle), event, within_s=PUBLISH_TIMEOUT_S)

    async def look(self, handle: str, task: str, row: str) -> None:
        """End the task's runs that lacked only the row with this key. For the seat's owner."""
        for run in self._active.of_message(handle, task):
            key = (handle, run.run_id)
            for missing in self._missing_rows.get(key, ()):
                missing.discard(row)
            if run.waits:
                await self._try(key, reads=False)

    def on_due(self, run: Run) -> bool:
        """Schedule the end of a run that is due. Return False if another node may have its seat."""
        if is_own := self.owns(run.handle):
            self.end_soon(run)
        return is_own

    def end_soon(self, run: Run) -> None:
        """Schedule the run's end, even if the clock has been set back since it was due."""
        for missing in self._missing_rows.get((run.handle, run.run_id), ()):
            missing.clear()
        self._schedule_check((run.handle, run.run_id))

    def _schedule_check(self, key: _RunKey) -> None:
        self._to_check[key] = None
        self.chore.wake.set()

    async def _check_scheduled(self) -> None:
        keys, self._to_check = list(self._to_check), {}

        async def check(key: _RunKey) -> None:
            await self._try(key, reads=True)

        await for_each(check, keys)
        while self._to_sweep:
            await self._finisher.sweep(self._to_sweep.pop())

    async def _try(self, key: _RunKey, *, reads: bool) -> None:
        """End the run if its wait is over. After a failure, the chore tries again.

        With `reads`, the store is searched for the missing rows. Otherwise only those count that
        `look` has been told of.
        """
        try:
            async with self._lock(key):
                stored = self._active.get(*key)
                if stored is not None and await self._is_wait_over(stored.run, reads=reads):
                    await self._wake(stored)
        except _OUTAGES as error:
            log.log(level_of(error), "wait_not_ended", seat=key[0], run=key[1], error=str(error))
            if not self._to_check:
                asyncio.get_running_loop().call_later(RETRY_S, self.chore.wake.set)
            self._to_check[key] = None

    async def _is_wait_over(self, run: Run, *, reads: bool) -> bool:
        key = (run.handle, run.run_id)
        if key in self._unrecorded:
            if not reads:
                return False
            if not await self._ledger.has(run.handle, run.origin.triggers[-1]):
                self._to_check[key] = None
                return False
            self._unrecorded.discard(key)
        missing = self._missing_rows.get(key, [])

        async def remove_stored(row_keys: set[str]) -> None:
            row_keys -= await stored_among(self._store, sorted(row_keys))

        # An empty set in `missing` is a wait that has all its rows.
        if _is_due(run, self._clock.now()) or not all(missing):
            return True
        if reads:
            # A sleep ends only by its time, so the store is not read for it.
            sleeps = {one.keys[0] for one in run.waits if one.wait.kind == "sleep"}
            await for_each(remove_stored, [keys for keys in missing if sleeps.isdisjoint(keys)])
        return not all(missing)

    async def _wake(self, stored: StoredRun) -> None:
        """Put the run's end into the inbox, and then store it. A repeat has the same id."""
        run = stored.run
        event = notices.ended_event(run, RunNotice(_end_id(run), self._clock.now(), ""))
        try:
            await self._queue.publish(topics.inbox(run.handle), event, within_s=PUBLISH_TIMEOUT_S)
        except NoMailbox:  # the retirement of its seat ends the run
            return
        await self._close(stored, RunState.COMPLETED, "")
        if self._finisher.is_sweep_due(run.handle):
            self._to_sweep.add(run.handle)
            self.chore.wake.set()

    async def _close(self, stored: StoredRun, state: RunState, text: str) -> None:
        run = stored.run
        end = RunNotice(_end_id(run), self._clock.now(), text)
        try:
            ended = replace(run, state=state, end=end, told=True)
            self._active.remember(await self._runs.write(stored, ended))
        except Conflict:  # an erasure, another owner, or an earlier try has written the row
            current = await self._runs.get(run.handle, run.run_id)
            if current is not None and current.run == run:  # a sweep has only written it again
                await self._close(current, state, text)
            self._active.forget(run.handle, run.run_id)
        self.forget(run)

    def _lock(self, key: _RunKey) -> asyncio.Lock:
        return self._locks.setdefault(key, asyncio.Lock())


def _awaited_rows(run: Run) -> list[set[str]]:
    return [set(one.keys) for one in run.waits]


def _is_due(run: Run, now: datetime) -> bool:
    return run.fails_at is not None and run.fails_at <= now


def _end_id(run: Run) -> str:
    """An id for this wait alone. The time tells apart two tasks that have used one id."""
    return derived_id(run.origin.triggers[-1], *(task.at for task in run.origin.tasks))
