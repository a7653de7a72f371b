"""Ends a task outside a turn: after a cancel, an expiry, or the removal of its seat.

It writes the result into the ledger of finished turns, tells the waiting callers, and closes the
questions, runs and timers that the task has open. Each action may be repeated, also by the seat's
next node, because the ledger keeps the first result and ignores later ones.

Here `task` is the id of a task's event, and `id` is the id that its sender gave.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from actors.delivery import Fence, Nak
from crewlet.events import Event, Trace
from crewlet.events.bodies import TaskEnded
from crewlet.events.ids import derived_id, is_named
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.rows import TaskRows
from crewlet.node.timer_rows import key_of
from crewlet.turns.attempt import STOPPED
from crewlet.turns.inquiries.rules import Inquiry, TurnEnd, after_turn
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.ledger.store import Result, resumed_key
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.publication import MERGE
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import IllegalInput, Run, Used

WITHDRAWN: Final = "withdrawn"

HOST: Final = "the host"
"""The name under which a task is ended if the caller has no name."""

SEAT_REMOVED: Final = Result(STOPPED, reason="its seat was removed from the company")


def messages_of(task: str, inquiries: Sequence[Inquiry]) -> set[str]:
    """Return the ids of the task's message, and of the colleagues' replies that continue it."""
    return {task}.union(*(one.replies for one in inquiries))


def open_runs(host: TaskHost, handle: str, messages: Collection[str]) -> list[Run]:
    """Return the open runs that keep the turn of one of these messages waiting.

    Two kinds are left out, because no turn waits for them: a request to merge, and the loop guard's
    request whether messages that it has stopped may go on.
    """
    runs = {run.run_id: run for id in messages for run in host.runs.of_message(handle, id)}
    return [
        run
        for run in sorted(runs.values(), key=lambda run: (run.opened_at, run.run_id))
        if not run.over
        and (run.request is None or (run.request.tool != MERGE and run.request.kind != "loop"))
    ]


class TaskEnder:
    """Ends tasks. Methods raise Fenced, StoreUnavailable or a BrokerError, and may be repeated."""

    def __init__(self, host: TaskHost) -> None:
        self._host = host
        self._timers = host.timers
        self._rows = TaskRows(host.store, host.clock)
        self._inquiries = InquiryStore(host.store)

    async def record(
        self, handle: str, task: str, id: str, result: Result, fence: Fence | None
    ) -> None:
        """Give the task this result, unless it has one.

        `fence` makes the write fail if this node has lost the seat.
        """
        ledger_row = await self._host.ledger.with_result(handle, task)
        if ledger_row is None:
            await self._write(handle, task, result, fence)
            await self._announce(handle, task, id, result)
        elif ledger_row.result is None:
            await self.record_beside(handle, task, id, result, fence)

    async def end_tasks_of(self, handle: str, message: Event, result: Result) -> None:
        """End the tasks that a deleted message is or continues. Any node may call it."""
        await self.end_tasks(handle, await self._rows.waiting_on(handle, message), result)

    async def end_tasks(self, handle: str, messages: Iterable[str], result: Result) -> None:
        """Record the result for each of these messages that is a task with an id, and close it."""
        for task in filter(is_named, messages):
            row = await self._rows.get(task)
            await self.record(handle, task, "" if row is None else row.id, result, fence=None)
            await self.close(handle, task, result, HOST)

    async def record_beside(
        self, handle: str, task: str, id: str, result: Result, fence: Fence | None
    ) -> None:
        """Like `record`, for a task that already has a row in the ledger, but without a result.

        That row was written by its suspended turn or by a run, and never changes. So the result
        goes into a second row.
        """
        await self._write(handle, resumed_key(task), result, fence)
        await self._announce(handle, task, id, result)

    async def _write(self, handle: str, key: str, result: Result, fence: Fence | None) -> None:
        host = self._host
        now = host.clock.now()
        await host.ledger.record(
            handle, [key], turn_id="", node=host.node_id, at=now, fence=fence, result=result
        )

    async def _announce(self, handle: str, task: str, id: str, result: Result) -> None:
        body = TaskEnded(
            agent_role=handle,
            task_id=id,
            triggers=(task,),
            outcome=result.outcome,
            reason=result.reason,
        )
        at = self._host.clock.now()
        event_id = derived_id(task, body.TYPE)
        await self._host.queue.record(
            Event.new(body.TYPE, id=event_id, at=at, trace=Trace.root(), body=body)
        )

    async def close(self, handle: str, task: str, result: Result, by: str) -> None:
        """End the task's questions to colleagues, requests to people, long runs and timers."""
        inquiries = await self._inquiries.of(handle, [task])
        for run in open_runs(self._host, handle, messages_of(task, inquiries)):
            await self._end_run(run, result.reason, by)
        for one in inquiries:
            end = TurnEnd(turn_id="", messages=tuple(one.messages), result=result)
            await self._inquiries.change(one, partial(after_turn, end=end))
        await self._timers.delete(key_of("due", handle, task))
        await self._timers.delete(key_of("expiry", handle, task))

    async def _end_run(self, run: Run, reason: str, by: str) -> None:
        """End a run of the task: stop its program, fail it, or withdraw its request."""
        runs = self._host.runs
        why = f"its task was {reason}"
        if run.process is not None:
            await runs.programs.after_turn(run.handle, run.origin.turn_id, Nak(why))
        elif run.waits:
            await runs.waits.withdraw(run, why)
        elif run.request is None:
            await runs.failed(run.handle, run.run_id, why)
        else:
            verdict = Verdict(answer="no", at=self._host.clock.now(), by=by, is_withdrawal=True)
            with suppress(NoRun, IllegalInput):
                await runs.decide(run, verdict, f"The request was withdrawn: {why}.")
                # Mark this no as used. Otherwise a later task that makes the same tool call would
                # get it as its answer, instead of asking anew.
                await runs.apply(run, Used(WITHDRAWN, WITHDRAWN))
