"""Erases the rows of tasks and turns a week after their end (docs/internals/adr/0041).

The rows cannot simply expire, because work that is still open needs them at any age. So every six
hours one node collects the open work (`open_work`), and erases the old rows of all other work.

The ledger has a row for each handled message, with the result if the message was a task. That is
erased first, and then the task's own row. If a crash leaves the task's row behind, ids.py still
frees its id. A result that was left behind would answer a new task with the same id.
"""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

import structlog

from actors.retry import level_of
from crewlet.agents.conversation import origins
from crewlet.agents.conversation.transcripts.sweeper import erase_ended_turns
from crewlet.broker.coordination.store import CHANNELS, RUNS, Store
from crewlet.broker.coordination.sweep import (
    Rule,
    erase_covered,
    erase_deleted,
    erase_ended,
    first_row,
)
from crewlet.broker.coordination.table import Row
from crewlet.common.chores import Chore
from crewlet.events.ids import is_named
from crewlet.node import timer_rows
from crewlet.node.tasks import rows as task_rows
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.ids import KEPT
from crewlet.node.tasks.open_work import OpenWork, open_work
from crewlet.node.tasks.owner import OUTAGES
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.node.tasks.steps import EndedSteps
from crewlet.node.timer_rows import TIMERS
from crewlet.turns.inquiries.store import LINKS, InquiryStore
from crewlet.turns.ledger.store import WORKED, LedgerRow, message_of
from crewlet.turns.messages.cancelled import erase_cancelled
from crewlet.turns.runs.early import erase_unclaimed
from crewlet.turns.settling.reflect_outbox import UNSENT, erase_unsent

SWEEP_INTERVAL: Final = timedelta(hours=6)
"""The time between two sweeps.

It is well below a day, because a sweep must see each tombstone of a deleted row before that
expires.
"""

POLL_S: Final = 60.0
"""How often a node looks whether a sweep is due.

A node also waits this long after its start, so that its seats can use the store first.
"""

OVERDUE: Final = KEPT + timedelta(days=1)
"""A row of this age shows that no sweep has run for a day, unless the row is still needed."""

OVERDUE_CHECK_TIMEOUT_S: Final = 1.0
"""How long a stop waits to learn whether a sweep is overdue."""

SWEEP_AT_STOP_TIMEOUT_S: Final = 5.0
"""The time limit for a sweep while the node stops."""

log = structlog.get_logger(__name__)


async def erase_covered_values(store: Store) -> None:
    """Erase the deleted values that the broker still has behind their tombstones.

    In these buckets a tombstone expires and a value does not, so such a value would come back.
    Raises StoreUnavailable.
    """
    for bucket in (TIMERS, CANCELS, UNSENT):
        await erase_covered(store, bucket)


class Sweeps:
    """Runs a node's sweeps. Any node may: each sees all open work, and two at once are safe."""

    def __init__(self, host: TaskHost) -> None:
        self._host = host
        self._has_polled = False
        self._swept_at: datetime | None = None
        self.chore = Chore("ended-work", self._sweep_if_due, POLL_S, first_s=POLL_S)

    async def _sweep_if_due(self) -> None:
        """Sweep once SWEEP_INTERVAL has passed by the wall clock, which includes time asleep."""
        host = self._host
        now = host.clock.now()
        is_due = self._swept_at is None or abs(now - self._swept_at) >= SWEEP_INTERVAL
        # One node is enough: the node that runs the scheduler. Without a scheduler, each sweeps.
        if is_due and host.scheduler_node() in ("", host.node_id):
            await sweep(host)
            self._swept_at = now
        self._has_polled = True

    async def at_stop(self) -> None:
        """Sweep while the node stops, if a sweep is overdue.

        A node that runs within a short script never lives for `POLL_S`, and would never sweep.
        """
        try:
            if not self._has_polled:
                await _sweep_if_overdue(self._host)
        except OUTAGES as error:
            log.log(level_of(error), "sweep_postponed", error=str(error) or "it took too long")
        except Exception:  # the stop must go on
            log.exception("sweep_failed")


async def _sweep_if_overdue(host: TaskHost) -> None:
    """Sweep if the ledger's oldest row is OVERDUE."""
    oldest = None
    with suppress(*OUTAGES):  # the broker may have stopped first, which needs no warning
        async with asyncio.timeout(OVERDUE_CHECK_TIMEOUT_S):
            oldest = await first_row(host.store, WORKED)
    if oldest is not None and oldest.value.completed_at + OVERDUE < host.clock.now():
        async with asyncio.timeout(SWEEP_AT_STOP_TIMEOUT_S):
            await sweep(host)


async def sweep(host: TaskHost) -> None:
    """Erase all old rows that no open work needs. Raises one of OUTAGES, and may be repeated."""
    now = host.clock.now()
    await erase_covered_values(host.store)
    await _delete_reappeared_timers(host)
    # Read the inquiries' index before the open work, or a new entry would seem to be of ended work.
    links = await LINKS.readable(host.store)
    work = await open_work(host.broker, host.open_ids())
    await _EndedWork(host, work, now).erase(links)
    await erase_unsent(host.store, work.ids, now - KEPT)
    await erase_unclaimed(host.store, lambda seat, at: now < at + KEPT or work.has_task(seat, at))
    await origins.erase_ended_origins(host.store, work.ids, now)
    in_logs = await erase_ended_turns(host.store, work.ids, now)
    await erase_cancelled(host.store, work.ids | in_logs, now)
    for bucket in (CHANNELS, RUNS):
        await erase_deleted(host.store, bucket, now)


async def _delete_reappeared_timers(host: TaskHost) -> None:
    """Delete again the timers of cancelled tasks that have reappeared.

    A deleted value reappears when its tombstone expires, unless a node has erased the value first.
    That happens if no node runs on the tombstone's last day.
    """
    rows = TaskRows(host.store, host.clock)
    for timer in await timer_rows.ROWS.readable(host.store, "due."):
        row = await rows.get(timer.value.event_id)
        if row is not None and row.cancelled:
            await host.timers.delete_unchanged(timer)


class _EndedWork:
    """One sweep's erasure of the old rows of the ledger, inquiries, tasks and their steps."""

    def __init__(self, host: TaskHost, work: OpenWork, now: datetime) -> None:
        self._store = host.store
        self._ledger = host.ledger
        self._work = work
        self._now = now
        self._steps = EndedSteps(host.store, TaskRows(host.store, host.clock), work.ids, now)
        self._long_tasks: list[tuple[str, str]] = []
        """The seat and event id of each task whose row is erased long after its first send.

        `EndedSteps.erase` may miss the steps of such a task, so they are erased task by task.
        """
        self._rows_to_check: set[str] = set()
        """The tasks of which a ledger row was erased. Their own rows may still be there."""

    async def erase(self, links: Sequence[Row[list[str]]]) -> None:
        store = self._store
        ledger_rule = Rule(WORKED, KEPT, lambda one: one.completed_at, self._visit_ledger_row)
        await erase_ended(store, ledger_rule, self._now)
        await InquiryStore(store).erase_ended(links, self._work.ids)
        task_rule = Rule(task_rows.ROWS, KEPT, lambda one: one.at, self._visit_task_row)
        await erase_ended(store, task_rule, self._now)
        await self._erase_rows_of(list(self._rows_to_check))
        await self._steps.erase()
        for handle, task in self._long_tasks:
            await self._steps.erase_of(handle, task)

    async def _erase_rows_of(self, tasks: Collection[str]) -> None:
        """Erase the old rows of these tasks, which are read one by one.

        `erase_ended` can miss them, because it scans in the order of the writes and stops at the
        first young row. A row that was written late, or was still needed at an earlier sweep, lies
        behind that one.
        """
        for task in tasks:
            entry = await task_rows.ROWS.read(self._store, task)
            if entry is None or (at := entry.value.at) is None or self._now < at + KEPT:
                continue
            if not await self._visit_task_row(entry):
                await task_rows.ROWS.discard(self._store, task, entry.revision)

    async def _visit_ledger_row(self, entry: Row[LedgerRow]) -> bool:
        """Return True if an old row of the ledger must stay. If not, note its task, if any."""
        ledger_row = entry.value
        message = message_of(ledger_row.event_id)
        if message in self._work.ids:
            return True
        if is_named(message):  # a task with an id or a consult, which has a row of its own
            self._rows_to_check.add(message)
            return False
        # A feature may record, under an id of its own, that a turn has read a waiting message. So a
        # row stays while its seat's inbox has a message that is at least as old.
        handle = entry.key.partition(".")[0]
        since = self._work.waiting_since.get(handle)
        return since is not None and since <= ledger_row.completed_at

    async def _visit_task_row(self, entry: Row[TaskRow]) -> bool:
        """Return True if a task's old row must stay: the task is open, or its result is stored.

        It also takes the task out of `_rows_to_check`, and adds a long one to `_long_tasks`.
        """
        row = entry.value
        self._rows_to_check.discard(entry.key)
        if entry.key in self._work.ids:
            return True
        if await self._ledger.with_result(row.handle, entry.key) is not None:
            return True
        if row.replayed or (row.at is not None and row.at + KEPT + SWEEP_INTERVAL < self._now):
            self._long_tasks.append((row.handle, entry.key))
        return False
