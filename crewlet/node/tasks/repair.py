"""Removes the timers that have returned, or will, before a node's session begins.

The order matters. The session overwrites the time of the scheduler's last run, and a seat's owner
sweeps old cancels. A timer goes after its task's row, so the next start repeats a step that was
cut. Each write is conditional or bounded by a revision, because other nodes go on meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Final, TypeVar

import msgspec
import structlog
from msgspec import structs

from actors.fleet.lease import WORKER
from actors.ports import Clock, Unavailable
from actors.retry import retry_until_answered
from crewlet.broker.coordination.archive import KeepsReplaced
from crewlet.broker.coordination.leases import last_held_at
from crewlet.broker.coordination.store import TASKS, Bucket, Conflict, Entry, delete_unchanged
from crewlet.broker.port import CompanyBroker
from crewlet.errors import StoreUnavailable
from crewlet.node.task_rows import decoded_row
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.tasks.evidence import EvidenceReader, late_row
from crewlet.node.tasks.returned import Evidence, Verdict, verdict_of
from crewlet.node.timer_rows import TIMERS, Timer, TimerRows, decoded
from crewlet.turns.cancelled import CANCELLED

T = TypeVar("T")

AT_ONCE: Final = 64
TRIES: Final = 3
AGAIN_S: Final = 0.5

LONG: Final = 2_000
"""From this many timers on, the log says that the start waits for them."""

_LATE_TASKS: Final = structs.replace(TASKS, age_s=365 * 86_400.0)
"""The task's release or cancel replaces such a row."""

log = structlog.get_logger(__name__)


async def repair_timers(broker: CompanyBroker, clock: Clock) -> None:
    """Raises StoreUnavailable or Unavailable. The node must not start then."""
    store = broker.store
    if not isinstance(store, KeepsReplaced):
        return
    if not (counts := await _insist(partial(store.count_writes, TIMERS))):
        return
    ran_until = await _insist(partial(last_held_at, store, f"{WORKER}scheduler"))
    cancels = await _insist(partial(store.count_writes, CANCELS))
    cancelled = await _insist(partial(store.count_writes, CANCELLED))
    reader = EvidenceReader(broker, store, cancels, cancelled)
    await _Repair(store, reader, clock.now(), ran_until).run(counts)


class _Repair:
    def __init__(
        self,
        store: KeepsReplaced,
        reader: EvidenceReader,
        now: datetime,
        ran_until: datetime | None,
    ) -> None:
        self._store = store
        self._reader = reader
        self._now = now
        self._ran_until = ran_until
        self._removed = 0
        self._may_erase = True

    async def run(self, counts: Mapping[str, int]) -> None:
        keys = list(counts)
        for start in range(0, len(keys), LONG):
            if len(keys) >= LONG:
                log.warning("timers_being_checked", timers=len(keys), done=start)
            await self._check_all({key: counts[key] for key in keys[start : start + LONG]})
        if self._removed:
            log.warning("returned_timers_removed", timers=self._removed)

    async def _check_all(self, counts: Mapping[str, int]) -> None:
        left = iter(counts.items())

        async def work() -> None:
            for key, count in left:
                await _insist(partial(self._check, key, count))

        workers = [asyncio.create_task(work()) for _ in range(min(AT_ONCE, len(counts)))]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.wait(workers)

    async def _check(self, key: str, count: int) -> None:
        entry, is_deleted = await self._last_value(key, count)
        if entry is None or (timer := decoded(entry)) is None:
            return
        known = Evidence(
            kind=timer.kind,
            at=timer.at,
            now=self._now,
            scheduler_ran_until=self._ran_until,
            is_deleted=is_deleted,
            is_cancelled=await self._reader.is_cancelled(timer, entry.revision),
        )
        is_ahead = timer.kind == "due" and timer.at > self._now
        if is_ahead and verdict_of(known) is Verdict.WAITS:
            return  # common case: only a cancel ends a task before its time
        row = await self._store.get(TASKS, timer.event_id)
        verdict = verdict_of(await self._reader.completed(known, timer, row))
        if verdict is Verdict.LATE:
            await self._renew_row(timer, row)
        elif verdict is not Verdict.WAITS:
            if verdict is Verdict.LOST_SEND:
                log.error("task_was_lost", seat=timer.handle, id=timer.id, note="send it again")
            await self._remove_row(timer, row)
            await self._remove(entry, is_deleted)

    async def _last_value(self, key: str, count: int) -> tuple[Entry | None, bool]:
        """The key's newest value, and whether it lies below a tombstone."""
        if count == 1:
            return await self._store.get(TIMERS, key), False
        entries = [write.entry for write in await self._store.writes(TIMERS, key)]
        values = [entry for entry in entries if not entry.gone]
        return (values[-1], entries[-1].gone) if values else (None, False)

    async def _renew_row(self, timer: Timer, row: Entry | None) -> None:
        value = msgspec.json.encode(late_row(timer))
        with suppress(Conflict):  # it was released or cancelled meanwhile
            if row is None:
                await self._store.create(_LATE_TASKS, timer.event_id, value)
            else:
                await self._store.update(_LATE_TASKS, timer.event_id, value, row.revision)

    async def _remove_row(self, timer: Timer, entry: Entry | None) -> None:
        """A row that says `delayed`, now or later, would turn each new task with its id away."""
        if entry is None or (row := decoded_row(entry)) is None or timer.kind != "due":
            return
        if row.due_at == timer.at:
            await delete_unchanged(self._store, TASKS, entry.key, entry.revision)
            await self._erase(TASKS, entry.key, entry.revision)  # it can outlast its tombstone
        else:
            await self._erase(TASKS, entry.key, entry.revision - 1)

    async def _remove(self, entry: Entry, is_deleted: bool) -> None:
        if not is_deleted:
            await TimerRows(self._store).delete_unchanged(entry)
        elif not await self._erase(TIMERS, entry.key, entry.revision):
            return
        self._removed += 1

    async def _erase(self, bucket: Bucket, key: str, through: int) -> bool:
        """An operator's stream may deny purges, and that must not refuse the start."""
        try:
            if self._may_erase:
                await _insist(partial(self._store.erase, bucket, key, through))
        except StoreUnavailable as error:
            if self._may_erase:
                log.warning("deleted_timers_not_purged", error=str(error))
            self._may_erase = False
        return self._may_erase


async def _insist(call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call through an election."""
    errors = (StoreUnavailable, Unavailable)
    return await retry_until_answered(call, errors, tries=TRIES, pause_s=AGAIN_S)
