"""Erases what the node itself stores in the broker about a conversation's tasks and turns.

`scope.of(KIND)` gives pairs of a seat's handle and an id. The kind `open` is a message that was
unfinished when the erasure found it, and `message` is any other.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import datetime
from functools import partial
from typing import Final

from msgspec import structs

from crewlet.broker.coordination.table import Row
from crewlet.events import Event, encode
from crewlet.events.ids import is_named, tasks_among
from crewlet.events.redaction import ERASED
from crewlet.framework import unfinished
from crewlet.framework.erasure import Eraser, TableIndex
from crewlet.node import timer_rows
from crewlet.node.erasure.pace import Pace
from crewlet.node.erasure.survey import RUNS_BY_ORIGIN, has_run
from crewlet.node.tasks import rows as task_rows
from crewlet.node.tasks.answers import Answers
from crewlet.node.tasks.ending import TaskEnder
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.open_work import open_work
from crewlet.node.tasks.steps import erase_steps
from crewlet.storage.event_store.scope import Part, Scope, mentions_in
from crewlet.turns.attempt import STOPPED
from crewlet.turns.durable.rows import STEPS
from crewlet.turns.inquiries import store as inquiries
from crewlet.turns.inquiries.rules import Inquiry
from crewlet.turns.ledger.store import WORKED, LedgerRow, Result, ledger_key, resumed_key
from crewlet.turns.messages.cancelled import note_cancelled
from crewlet.turns.notes.saved import NOTES
from crewlet.turns.outages.provider_health import ProviderHealth
from crewlet.turns.runs.early import EARLY, erase_unclaimed
from crewlet.turns.runs.store import ROWS as RUNS
from crewlet.turns.settling import reflect_outbox

ERASED_RESULT: Final = Result(STOPPED, reason=ERASED)
"""The result that replaces an erased task's own."""

MAX_CONCURRENT_ERASES: Final = 16
"""How many messages are erased at once. More could delay the renewal of the node's lease."""


async def _messages_of(row: Row[Inquiry]) -> Iterable[str]:
    return row.value.messages


async def _names_in_event(row: Row[Event]) -> Iterable[str]:
    event = mentions_in(encode(row.value))
    return event.names if event else ()


INQUIRIES: Final = TableIndex("messages", inquiries.ROWS, _messages_of)

UNSENT: Final = TableIndex("turns", reflect_outbox.EVENTS, _names_in_event)
"""A listing of this table would read a tombstone for each agent's turn of the last day."""


class TaskEraser(Eraser):
    """Ends the conversation's open tasks. Of each task, only the fact that it existed stays."""

    tables = (WORKED, task_rows.ROWS, timer_rows.ROWS, STEPS, inquiries.ROWS)
    indexes = (INQUIRIES,)

    def __init__(self, host: TaskHost, answers: Answers, pace: Pace) -> None:
        self._pace = pace
        self._host = host
        self._answers = answers
        self._store = host.store
        self._ender = TaskEnder(host)

    async def find(self, scope: Scope) -> Iterable[Part]:
        """Return the tasks that wait for a colleague. They are open, although in no inbox."""
        unanswered = (one.value for one in await self._inquiries(scope) if not one.value.result)
        waiting = {caller for one in unanswered for caller in one.callers}
        return [Part("open", handle, id) for handle, id in scope.of("message") if id in waiting]

    async def _inquiries(self, scope: Scope) -> list[Row[Inquiry]]:
        rows = await INQUIRIES.rows_of(self._store, scope)
        return [row for row in rows if not scope.messages.isdisjoint(row.value.messages)]

    async def erase(self, scope: Scope) -> None:
        await _for_each(self._pace, self._end, scope.of("open"))
        for row in await self._inquiries(scope):
            await inquiries.ROWS.discard(self._store, row.key, row.revision)
        await _for_each(self._pace, self._erase_message, scope.of("message", "open"))

    async def erase_here(self, scope: Scope) -> None:
        self._answers.forget(scope.messages)
        for handle, message in scope.of("message", "open"):
            self._host.runs.waits.cache.forget(handle, message)
        for handle in scope.seats:
            self._host.turns.seat_arrived(handle)  # this forgets why the seat last failed

    async def _end(self, handle: str, message: str) -> None:
        """Record an open message as cancelled and finished, so that no copy of it starts a turn."""
        host = self._host
        await note_cancelled(self._store, handle, [message], host.clock.now())
        if not tasks_among([message]):  # no caller waits for a question, a reply or a run's end
            now = host.clock.now()
            await host.ledger.record(handle, [message], turn_id="", node=host.node_id, at=now)
            return
        row = await task_rows.ROWS.get(self._store, message)
        await self._ender.record(handle, message, row.id if row else "", ERASED_RESULT, fence=None)
        if is_named(message):
            await host.timers.delete(timer_rows.key_of("due", handle, message))
            await host.timers.delete(timer_rows.key_of("expiry", handle, message))

    async def _erase_message(self, handle: str, message: str) -> None:
        if is_named(message):
            await self._erase_result(handle, message)
        else:  # without its root, the row does not make a later erasure find the message again
            await WORKED.change(self._store, ledger_key(handle, message), _without_root, None)
        await erase_steps(self._store, handle, message)

    async def _erase_result(self, handle: str, task: str) -> None:
        """Remove a task's answer and the summary of its failure."""
        store = self._store
        if await self._host.ledger.with_result(handle, task) is None:
            return  # the result has expired, so any row is that of a later task with the same id
        # A ledger entry without a result stays without one.
        for key in (ledger_key(handle, task), ledger_key(handle, resumed_key(task))):
            await WORKED.redact(
                store,
                key,
                lambda one: structs.replace(one, result=one.result and ERASED_RESULT, root=""),
            )
        emptied = partial(structs.replace, dead_letter="", due_at=None, digest="", root="")
        await task_rows.ROWS.redact(store, task, emptied)


class TurnEraser(Eraser):
    """Deletes what turns have left for later: runs, notes, reflections and reports of failures."""

    tables = (RUNS, EARLY, NOTES, reflect_outbox.EVENTS, unfinished.TALLIES, unfinished.STARTS)
    indexes = (RUNS_BY_ORIGIN, UNSENT)

    def __init__(self, host: TaskHost, outages: ProviderHealth, pace: Pace) -> None:
        self._pace = pace
        self._host = host
        self._outages = outages
        self._store = host.store

    async def erase(self, scope: Scope) -> None:
        store = self._store
        for run in await RUNS_BY_ORIGIN.rows_of(store, scope):
            if has_run(scope, run.value):
                await RUNS.delete(store, run.key)
        for handle in scope.seats:
            await NOTES.redact(
                store,
                handle,
                lambda notes: [one for one in notes if scope.messages.isdisjoint(one.messages)],
            )
            await unfinished.UnfinishedStore(store).erase_turns(handle, scope.turns)
        for key in sorted(UNSENT.keys_in(scope)):
            entry = await store.get(reflect_outbox.UNSENT, key)  # also one that does not decode
            if entry and (event := mentions_in(entry.value)) and scope.covers(event):
                await reflect_outbox.EVENTS.discard(store, key, entry.revision)
        await _for_each(
            self._pace, unfinished.UnfinishedStore(store).erase_start, scope.of("trace")
        )
        await self._erase_early_results(scope)

    async def _erase_early_results(self, scope: Scope) -> None:
        """Erase the results of runs that are not open, unless another task may yet take them."""
        if not any([await EARLY.keys(self._store, f"{handle}.") for handle in scope.seats]):
            return
        work = await open_work(self._host.broker)

        def is_needed(handle: str, at: datetime) -> bool:
            return handle not in scope.seats or work.has_task(handle, at, but=scope.messages)

        await erase_unclaimed(self._store, is_needed)

    async def erase_here(self, scope: Scope) -> None:
        for handle in scope.seats:
            for run in self._host.runs.of(handle):
                if run.origin.turn_id in scope.turns:
                    await self._host.runs.forget(run)
                    # This node accepted signals for the run from its cache until now, so delete the
                    # steps again.
                    for task in run.origin.tasks if run.waits else ():
                        await erase_steps(self._store, handle, task.id)
        await self._outages.erase(scope.turns)


def _without_root(row: LedgerRow | None) -> LedgerRow | None:
    return structs.replace(row, root="") if row and row.root else None


async def _for_each(
    pace: Pace, erase: Callable[[str, str], Awaitable[None]], parts: Sequence[tuple[str, str]]
) -> None:
    """Call `erase(handle, id)` for each pair, up to MAX_CONCURRENT_ERASES at a time."""
    async for batch in pace.batches(parts, MAX_CONCURRENT_ERASES):
        await asyncio.gather(*(erase(*part) for part in batch))
