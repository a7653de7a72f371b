"""Stores a signal for a task's `turn.wait`, on any node, and tells the seat's owner of it."""

from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Final

from msgspec import structs

from crewlet.common.task_status import TaskStatus
from crewlet.errors import NodeRefused
from crewlet.events.bodies.tasks import TaskRef, tasks_of
from crewlet.events.ids import named_id
from crewlet.events.redaction import ERASED
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.owner import TaskOwner
from crewlet.node.tasks.state import NO_SUCH_TASK, Facts, status_of
from crewlet.node.tasks.steps import erase_steps, stored_steps
from crewlet.node.timer_rows import key_of
from crewlet.turns.contract.step import NONE
from crewlet.turns.durable.rows import (
    MAX_STEPS,
    StepRow,
    StoredStep,
    add_signal,
    find_row,
    signal_key,
    since_of,
)
from crewlet.turns.durable.waits import deadline_of

NOT_FIRST: Final = "the task has this signal already, and the first counts"
TOO_LATE: Final = "the wait for this signal had timed out"


class NoOpenTask(NodeRefused):
    """A signal's task is unknown, has ended or is cancelled. Nothing was stored."""

    code = "no_open_task"


class Signals:
    """Sends signals. `facts` returns what is stored about a task, by its seat and id."""

    def __init__(
        self, host: TaskHost, owner: TaskOwner, facts: Callable[[str, str], Awaitable[Facts]]
    ) -> None:
        self._host = host
        self._owner = owner
        self._facts = facts

    async def send(self, handle: str, id: str, name: str, value: bytes, call: str) -> TaskStatus:
        """Store the JSON `value` unless another came first, and return the task's status.

        A repeat with the same `call` counts as the first try. Raises NoOpenTask, StoreUnavailable,
        PublishUnknown or a BrokerError.
        """
        host = self._host
        event_id = named_id(handle, id)
        key = signal_key(handle, event_id, name)
        status = TaskStatus(handle=handle, id=id, state="running")
        waiting = self._known_wait(handle, event_id, name)
        if waiting is None:
            facts = await self._facts(handle, id)
            status = status_of(handle, id, facts)
            if why := _why_refused(status):
                earlier = await find_row(host.store, key)
                if earlier is None or earlier.row.call != call:
                    raise NoOpenTask(f"{handle} takes no signal for the task {id!r}: {why}")
                return status
        task, until = waiting or await self._stored_task_and_deadline(handle, event_id, name, facts)
        now = host.clock.now()
        row = StepRow(event_id, now, name, kind="signal", since=since_of(task), call=call)
        if until is not None and until <= now:  # timed out, but the handler has not resumed yet
            row, value = structs.replace(row, kind="timeout", call=""), NONE
        winner = await add_signal(host.store, key, StoredStep(row, value))
        # Wake the wait after a repeat too, because the first sender may have died before it did.
        await host.runs.waits.arrived(handle, key, winner)
        # If the task was erased since its status was read, the new signal must not outlive it.
        if (
            waiting is None
            and status_of(handle, id, await self._facts(handle, id)).reason == ERASED
        ):
            await erase_steps(host.store, handle, event_id)
            raise NoOpenTask(f"{handle} takes no signal for the task {id!r}: it was erased")
        note = TOO_LATE if winner.row.kind == "timeout" else NOT_FIRST
        return structs.replace(status, note="" if winner.row.call == call else note)

    def _known_wait(
        self, handle: str, event_id: str, name: str
    ) -> tuple[TaskRef, datetime | None] | None:
        """Return the task and its wait's deadline, if this node knows that it is in this wait."""
        seat = self._owner.seat(handle)
        # `seat.rows` has the seat's cancelled tasks. `send` must read their status, and refuse.
        if seat is None or not seat.is_current or event_id in seat.rows:
            return None
        for run in self._host.runs.of_message(handle, event_id):
            for wait in (one.wait for one in run.waits):
                if (wait.kind, wait.name) == ("signal", name):
                    return run.origin.tasks[0], wait.until
        return None

    async def _stored_task_and_deadline(
        self, handle: str, event_id: str, name: str, facts: Facts
    ) -> tuple[TaskRef, datetime | None]:
        """Return the task, and its wait's deadline if that has begun. Raises NodeRefused."""
        host = self._host
        row = facts.task
        steps = await stored_steps(host.store, handle, event_id, row)
        if steps.signals >= MAX_STEPS:
            raise NodeRefused(f"a task takes at most {MAX_STEPS:,} signals")
        task = TaskRef(event_id, steps.sent_at or (row and row.at) or host.clock.now())
        # Signals are stored under the task's time of sending, `since`. If the row of a delayed task
        # lacks that time, the event in its timer has it.
        if row is not None and row.since is None and row.due_at is not None:
            timer = await host.timers.get(key_of("due", handle, event_id))
            task = tasks_of(timer.event)[0] if timer else TaskRef(event_id, row.due_at)
        return task, await deadline_of(steps, name)


def _why_refused(status: TaskStatus) -> str:
    if status.state == "unknown":
        return NO_SUCH_TASK
    if status.outcome == "dead_letter":
        return "it has failed; retry it first"
    if status.has_ended:
        return "it has ended"
    return "it is cancelled" if status.cancel_requested else ""
