"""Migration: removes the leftover timers of ended tasks, which would run those tasks again.

Release 0.9.0 left the values of deleted timers in the store, where they can come back to life.
`returned.py` explains how, and decides which timers are leftovers. A timer is removed after its
task's row, so the next run repeats a removal that a crash has interrupted.
"""

from contextlib import suppress
from datetime import datetime
from typing import Final

import structlog

from crewlet.broker.coordination.archive import KeepsReplaced
from crewlet.broker.coordination.store import TASKS, Entry
from crewlet.broker.coordination.table import Row
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.node import timer_rows
from crewlet.node.tasks import rows as task_rows
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.tasks.rows import TaskRow
from crewlet.node.tasks.upgrade.evidence import EvidenceReader
from crewlet.node.tasks.upgrade.returned import Evidence, Verdict, verdict_of
from crewlet.node.tasks.upgrade.scheduler import scheduler_ran_until
from crewlet.node.timer_rows import TIMERS, Timer
from crewlet.turns.messages.cancelled import CANCELLED

AT_ONCE: Final = 64

log = structlog.get_logger(__name__)


async def _remove_returned(upgrade: Upgrade) -> None:
    """Check each timer in the store, and remove those whose tasks have ended."""
    store = upgrade.store
    if not isinstance(store, KeepsReplaced) or not (counts := await store.count_writes(TIMERS)):
        return
    cancels = await store.count_writes(CANCELS)
    reader = EvidenceReader(upgrade.broker, store, cancels, await store.count_writes(CANCELLED))
    repair = _Repair(store, reader, upgrade.clock.now(), await scheduler_ran_until(store))
    await upgrade.each(list(counts), lambda key: repair.check(key, counts[key]), at_once=AT_ONCE)
    if repair.removed:
        log.warning("returned_timers_removed", timers=repair.removed)


class _Repair:
    """Checks and removes timers. `ran_until` is when a scheduler is last known to have run."""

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
        self.removed = 0

    async def check(self, key: str, count: int) -> None:
        """Check the timer under `key`, of which the store has `count` writes."""
        entry, is_deleted = await self._last_value(key, count)
        if entry is None or (found := timer_rows.ROWS.if_readable(self._store, entry)) is None:
            return
        with suppress(UnreadableRow):  # without the evidence, the timer stays
            await self._check(found, is_deleted)

    async def _check(self, entry: Row[Timer], is_deleted: bool) -> None:
        """Gather the evidence on one timer, and remove it unless its task still waits."""
        timer = entry.value
        evidence = Evidence(
            kind=timer.kind,
            at=timer.at,
            now=self._now,
            scheduler_ran_until=self._ran_until,
            is_deleted=is_deleted,
            is_cancelled=await self._reader.is_cancelled(timer, entry.revision),
        )
        if (
            timer.kind == "due"
            and timer.at > self._now
            and not (is_deleted or evidence.is_cancelled)
        ):
            return  # common case: only a cancel ends a task before its time
        row = await task_rows.ROWS.read(self._store, timer.event_id)
        verdict = verdict_of(await self._reader.completed(evidence, timer, row))
        if verdict is Verdict.WAITS:
            return
        if verdict is Verdict.LOST_SEND:
            log.error("task_was_lost", seat=timer.handle, id=timer.id, note="send it again")
        await self._remove_row(timer, row)
        await self._store.erase(TIMERS, entry.key, entry.revision)
        self.removed += not is_deleted

    async def _last_value(self, key: str, count: int) -> tuple[Entry | None, bool]:
        """Return the key's newest value, or None, and whether a later write has deleted it."""
        if count == 1:
            return await self._store.get(TIMERS, key), False
        entries = [write.entry for write in await self._store.writes(TIMERS, key)]
        values = [entry for entry in entries if not entry.gone]
        return (values[-1], entries[-1].gone) if values else (None, False)

    async def _remove_row(self, timer: Timer, entry: Row[TaskRow] | None) -> None:
        """Erase the task's row if it still says that this timer delays the task.

        With such a row, a new task with the same id would be taken for a repeat.
        """
        if entry is None or timer.kind != "due":
            return
        # A row that a release into the inbox or a newer task has written stays. Only the older
        # values beneath it are erased, because they could come back.
        is_of_this_timer = entry.value.due_at == timer.at
        through = entry.revision if is_of_this_timer else entry.revision - 1
        await self._store.erase(TASKS, entry.key, through)


REMOVE_RETURNED: Final = Step("returned timers", _remove_returned)
