"""Carries out cancels and expiries on the seat's owner, which is the node that runs the seat.

Only that node knows whether a task has a turn now. It stops such a turn, ends a task that has none,
and drops the messages of ended tasks before they get a turn.

A task may last longer than its first message. It can wait for a long run, such as an approval, or
for a colleague's reply. The message that ends such a wait then continues the task.

A cancel can race with the start of a turn. A turn first enters `_serving` and then looks for
cancels. A cancel is first stored and then looks for a turn. So one of them always sees the other,
without a lock.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from datetime import datetime
from typing import Final, Literal

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Ack, Defer, FreeDefer, Outcome, ReceivedMessage
from actors.fleet.lease import Fenced, SeatLease
from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.queue.decode import event_of
from crewlet.common.chores import Chore, Chores
from crewlet.common.task_status import in_words
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.events import Event, types
from crewlet.events.bodies.tasks import continued_by, expiry_of, task_id_of
from crewlet.events.ids import is_derived, is_named, tasks_among
from crewlet.node.tasks.cancels import KEPT, Cancel, SeatCancels
from crewlet.node.tasks.ending import HOST, TaskEnder, messages_of, open_runs
from crewlet.node.tasks.expiry import Expiry, has_begun, is_expired
from crewlet.node.tasks.failure_marker import FailureMarker
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.rows import TaskRows
from crewlet.node.tasks.state import Activity
from crewlet.node.tasks.steps import stored_steps
from crewlet.node.tasks.undoing import begin_undoing, withdraw_consults
from crewlet.turns.attempt import STOPPED
from crewlet.turns.inquiries.rules import Inquiry
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.ledger.store import TAKEN, Result, resumed_key
from crewlet.turns.messages.cancelled import note_cancelled
from crewlet.turns.pending import PendingTurn, StopRequest
from crewlet.turns.runs.events import ENDS, is_undoing, triggers_of, woken_task
from crewlet.turns.runs.state_machine import Run, RunState, waits_for

RETRY_S: Final = 1.0
"""The wait before an unfinished cancel, or a turn whose checks have failed, is tried again."""

SWEEP_S: Final = 600.0
"""How often a seat's old cancels are deleted."""

EXPIRED: Final = Result(STOPPED, reason="expired before it began")

_CONTINUING: Final = frozenset({types.A2A_MESSAGE, *ENDS})
"""The types of messages that continue a task: a colleague's reply, and a run's end."""

OUTAGES: Final = (CrewletError, BrokerError, TimeoutError)
"""After one of these, the effect of a call is not known."""


class TaskOwner:
    """Cancels and expires the tasks of this node's seats.

    `event_id` and `task` name a task by its event, and `task_id` is the id that its sender gave.
    A parameter `seat` is the seat's `SeatCancels`: its `rows` are the stored cancels by event id,
    and `unfinished` are those whose task has not ended yet.
    Methods for one task raise one of OUTAGES, and may be repeated.
    """

    def __init__(self, host: TaskHost) -> None:
        self._host = host
        self.failure_marker = FailureMarker(host.broker, host.clock)
        self._ender = TaskEnder(host)
        self._rows = TaskRows(host.store, host.clock)
        self._inquiries = InquiryStore(host.store)
        self._seats: dict[str, SeatCancels] = {}
        self._serving: dict[PendingTurn, None] = {}  # the running turns, as an ordered set

    def seat(self, handle: str) -> SeatCancels | None:
        """Return the seat's cancels if this node has the seat, also during a hand-off."""
        seat = self._seats.get(handle)
        lease = None if seat is None else seat.lease
        return seat if lease and lease.may_settle(self._host.clock.monotonic()) else None

    def _seat_under(self, handle: str, lease: SeatLease) -> SeatCancels:
        """Return the seat's cancels for this lease. A new lease starts with an unloaded copy."""
        seat = self._seats.get(handle)
        if seat is None or seat.fence != lease.fence:
            seat = SeatCancels(self._host.store, handle, lease)
            if lease.may_settle(self._host.clock.monotonic()):
                self._seats[handle] = seat
        return seat

    # -- asked by any node --------------------------------------------------------------

    async def look(self, seat: SeatCancels, task: str) -> Activity:
        """Return whether the task has a turn, a run or an open question now."""
        asked = await self._inquiries.of(seat.handle, [task])
        inquiries = [one for one in asked if not one.result]
        messages = messages_of(task, inquiries)
        turns = self._turns_of(seat.handle, messages)
        runs = open_runs(self._host, seat.handle, messages)
        served = [trigger for work in turns for trigger in _triggers(work)]
        served += [trigger for run in runs for trigger in run.origin.triggers]
        served += [trigger for one in inquiries for trigger in one.callers]
        waits = [wait for run in runs for wait in self._host.runs.waits.waits_of(run)]
        return Activity(
            is_running=bool(served),
            is_shared=_serves_others(seat, task, served),
            progress=in_words(waits) or _progress(turns, runs, inquiries),
            waits=tuple(waits),
        )

    async def serving(self, handle: str) -> frozenset[str]:
        """Return the event ids of the seat's tasks that have a turn now."""
        turns = [work for work in self._serving if work.seat.handle == handle]
        messages = [message for work in turns for message in work.messages]
        return frozenset().union(*[await self._tasks_of(handle, one) for one in messages])

    async def cancel(
        self, seat: SeatCancels, task: str, cancel: Cancel
    ) -> Literal["cancelled", "shared"]:
        """Store the cancel, and stop or end the task.

        If a turn that serves this task together with others has begun meanwhile, take the cancel
        back and return `shared`. Stopping that turn would fail the other tasks too.
        """
        await seat.remove_if_outdated(task, cancel.at)
        await seat.store(task, cancel)
        turns = self._turns_of(seat.handle, {task})
        served = (trigger for work in turns for trigger in _triggers(work))
        if task not in seat.rows and _serves_others(seat, task, served):
            await seat.remove(task)
            return "shared"
        seat.remember(task, cancel)
        await self._apply_cancel(seat, task)
        return "cancelled"

    async def cancel_question(self, handle: str, task: str, by: str) -> None:
        """Cancel the seat's work on a colleague's question, whose asking task was cancelled."""
        if (seat := self.seat(handle)) is None:
            raise StoreUnavailable(f"this node is not sure that it has {handle}")
        await seat.load()
        await self.cancel(seat, task, Cancel("", by, self._host.clock.now()))

    async def expire(self, seat: SeatCancels, task: str, id: str, at: datetime) -> bool:
        """End the task if it has not begun by `at`. Return True if its timer is no longer needed.

        Return False if the caller must ask again: `at` has not come on this node's clock, or a
        turn is being prepared for the task.
        """
        may_still_begin = self._host.clock.now() < at or bool(self._turns_of(seat.handle, {task}))
        if await has_begun(self._host, seat.handle, task):
            return True
        if may_still_begin:
            return False
        row = await self._rows.get(task)
        if row is None or not row.dead_letter:
            await self._end_expired(seat, task, id)
        return True

    async def _end_expired(self, seat: SeatCancels, task: str, id: str) -> None:
        """Record the expiry, and keep the task's text from the conversation's next turn.

        A failed model request may have left that text in the log, where the model would act on it.
        """
        if await self._host.ledger.with_result(seat.handle, task) is None:
            await note_cancelled(self._host.store, seat.handle, [task], self._host.clock.now())
        await self._ender.record(seat.handle, task, id, EXPIRED, seat.fence)

    def _turns_of(self, handle: str, messages: Collection[str]) -> list[PendingTurn]:
        """Return the seat's running turns that serve any of these messages."""
        own = (work for work in self._serving if work.seat.handle == handle)
        return [work for work in own if any(trigger in messages for trigger in _triggers(work))]

    async def _apply_cancel(self, seat: SeatCancels, event_id: str) -> None:
        """Stop the task's turn, or end the task if it has none."""
        if event_id not in seat.unfinished:
            return
        cancel = seat.rows[event_id]
        # Write nothing for a forgotten task, because new rows would reserve its id again.
        if await self._is_forgotten(event_id, cancel):
            seat.unfinished.discard(event_id)
            return
        if not await self._rows.mark_cancelled(seat.handle, event_id):
            await seat.remove(event_id)  # the task has just become a dead letter, and stays one
            return
        inquiries = await self._inquiries.of(seat.handle, [event_id])
        messages = messages_of(event_id, inquiries)
        turns = self._turns_of(seat.handle, messages)
        stop = StopRequest(cancel.by or HOST, cancel.result.reason, undoes=True)
        for work in turns:
            is_undo_turn = any(is_undoing(event_of(message)) for message in work.messages)
            if not (is_undo_turn or _serves_others(seat, event_id, _triggers(work))):
                work.stop(stop, self._host.turns)
        # Note the cancel now. A stopped turn may take long to end, and its branch must not be
        # merged automatically meanwhile.
        await note_cancelled(self._host.store, seat.handle, messages, cancel.at)
        if not turns:
            await self._end_cancelled(seat, event_id, cancel)
            seat.unfinished.discard(event_id)

    async def _end_cancelled(self, seat: SeatCancels, event_id: str, cancel: Cancel) -> None:
        """End a task that has no turn.

        If the task has steps with `undo=`, start one more turn for them. That turn records the end.
        """
        host, handle = self._host, seat.handle
        row = await self._rows.get(event_id)
        steps = await stored_steps(host.store, handle, event_id, row)
        ledger_row = await host.ledger.with_result(handle, event_id)
        has_ended = (ledger_row is not None and ledger_row.result) or (
            row is not None and row.dead_letter
        )
        is_undone_later = False
        with suppress(UnreadableRow):  # the alarm names the row, and the task must still end
            await withdraw_consults(host, steps, cancel)
            if seat.lease is not None and not has_ended:
                is_undone_later = await begin_undoing(host, steps, cancel)
        if not (is_undone_later or has_ended):
            await self._ender.record(handle, event_id, cancel.id, cancel.result, seat.fence)
        await self._ender.close(handle, event_id, cancel.result, cancel.by or HOST)

    async def _is_forgotten(self, event_id: str, cancel: Cancel) -> bool:
        """Whether the cancelled task's row is gone: a sweep erased it, or a new task has its id."""
        if not cancel.is_outdated(self._host.clock.now()):
            return False
        row = await self._rows.get(event_id)
        return row is None or (row.at is not None and cancel.is_outdated(row.at))

    # -- beside the seat's turns --------------------------------------------------------

    async def attend(self, chores: Chores, handle: str, lease: SeatLease) -> None:
        """Keep finishing the cancels that a crash or an outage has left, and deleting old ones.

        This runs for as long as the node has the seat, also while the seat is held.
        """
        seat = self._seat_under(handle, lease)
        sweep_at = 0.0

        async def finish() -> None:
            nonlocal sweep_at
            await seat.load()
            for event_id in sorted(seat.unfinished):
                await self._apply_cancel(seat, event_id)
            if seat.rows and self._host.clock.monotonic() >= sweep_at:
                await self._sweep(seat)
                sweep_at = self._host.clock.monotonic() + SWEEP_S

        def every_s() -> float | None:
            if seat.unfinished or not seat.is_current:
                return RETRY_S
            return SWEEP_S if seat.rows else None

        name = f"open-cancels {handle}"
        await chores.run(Chore(name, finish, every_s, wake=seat.changed, linger_s=RETRY_S))

    async def _sweep(self, seat: SeatCancels) -> None:
        """Delete the cancels that are older than any message which they could concern."""
        now = self._host.clock.now()
        old = [event_id for event_id, one in seat.rows.items() if one.at + KEPT < now]
        if not old:
            return
        oldest = await self._host.broker.peek(topics.inbox_of(seat.handle), 1)
        oldest_at = min([now, *(message.at for message in oldest)])
        for event_id in old:
            cancel = seat.rows.get(event_id)
            if cancel is None or event_id in seat.unfinished:
                continue
            if cancel.at + KEPT >= oldest_at:  # the task's message may still be in the inbox
                continue
            if open_runs(self._host, seat.handle, {event_id}):  # the run's end is yet to arrive
                continue
            # If the task has asked a colleague or had a run, a message for it may still come: the
            # colleague may reply late, and a later owner may have ended the run. Such a cancel
            # stays as long as the task's row.
            has_asked = bool(await self._inquiries.of(seat.handle, [event_id]))
            has_waited = has_asked or await self._host.ledger.has(
                seat.handle, resumed_key(event_id)
            )
            if not has_waited or await self._is_forgotten(event_id, cancel):
                await seat.remove(event_id)

    # -- in the pipeline ----------------------------------------------------------------

    async def drop_ended(self, work: PendingTurn) -> Defer | None:
        """Take the messages of cancelled and expired tasks out of `work`. Usually does no I/O.

        Return a Defer if the store has failed, so that the turn must wait, and otherwise None.
        """
        return await self._with_cancels(work, self._drop_ended_messages)

    async def serve(self, work: PendingTurn, run: Callable[[], Awaitable[Outcome]]) -> Outcome:
        """Call `run` for the messages whose tasks may still run, and let cancels find the turn.

        If a cancel stops the turn, its messages are acknowledged, so that they are not tried again.
        """
        if (seat := self._seat_of(work)) is None:
            return await run()
        self._serving[work] = None
        try:
            deferral = await self._with_cancels(work, self._prepare_turn)
            outcome = deferral or (await run() if work.messages else Ack())
        finally:
            del self._serving[work]
        if not seat.unfinished:
            return outcome
        # A cancel has come during the turn.
        deferral = await self._with_cancels(work, self._drop_ended_messages)
        if work.messages or isinstance(outcome, Ack):
            return outcome
        # All its messages were dropped, so the turn's failure must not cause a retry.
        return deferral or Ack()

    async def end_answers(self, work: PendingTurn, taken: Collection[ReceivedMessage]) -> None:
        """Record as done the tasks that were taken as a question's answer. They get no turn."""
        handle = work.seat.handle
        for message in (one for one in taken if is_named(one.id)):
            with suppress(*OUTAGES):
                task_id = task_id_of(event_of(message))
                await self._ender.record_beside(
                    handle, message.id, task_id, TAKEN, work.partition.fence
                )

    def _seat_of(self, work: PendingTurn) -> SeatCancels | None:
        """Return the cancels of the turn's seat, or None if no cancel can concern the turn.

        None can if the turn has no seat lease, or if none of its messages can belong to a task with
        an id.
        """
        lease = work.partition.lease
        if not isinstance(lease, SeatLease) or not any(map(_may_belong_to_task, work.messages)):
            return None
        return self._seat_under(work.seat.handle, lease)

    async def _with_cancels(
        self, work: PendingTurn, action: Callable[[SeatCancels, PendingTurn], Awaitable[None]]
    ) -> Defer | None:
        """Apply `action` with the seat's cancels loaded. Defer the messages if the store fails."""
        if (seat := self._seat_of(work)) is None:
            return None
        first = work.messages[0]
        try:
            await seat.load()
            await action(seat, work)
        except Fenced:
            raise
        except OUTAGES as error:
            # A FreeDefer does not count as a delivery attempt, but needs a leased mailbox.
            defer = FreeDefer if is_leased(first.delivery) else Defer
            return defer(f"could not tell whether the task may still run: {error}", RETRY_S)
        return None

    async def _drop_ended_messages(self, seat: SeatCancels, work: PendingTurn) -> None:
        """Finish the messages of cancelled and expired tasks, so that they get no turn."""
        for message in (one for one in work.messages if not is_undoing(event_of(one))):
            await seat.remove_if_outdated(message.id, event_of(message).timestamp)
            has_cancels = seat.rows or seat.unreadable
            event_ids = await self._tasks_of(seat.handle, message) if has_cancels else set()
            await seat.read_again(event_ids)
            are_all_cancelled = event_ids and event_ids <= seat.rows.keys()
            if are_all_cancelled:
                # Record a reply or a run's end as handled. Otherwise it would be sent again.
                if message.id not in event_ids:
                    await self._record_handled(seat, [message.id])
                work.finish([message.id])
                for event_id in sorted(event_ids):
                    await self._apply_cancel(seat, event_id)
            elif await is_expired(self._host, seat.handle, message):
                await self._end_expired(seat, message.id, task_id_of(event_of(message)))
                work.finish([message.id])

    async def _is_dead_letter(self, message: ReceivedMessage) -> bool:
        """Whether this very message is already stored as a dead letter.

        The broker delivers it again if its node was killed right after storing the letter. It must
        not run then: its task already shows as `failed`, and a replay would run it a second time.
        """
        delivery = message.delivery
        if not is_named(message.id) or delivery.count == 1:
            return False
        await self.failure_marker.catch_up()
        row = await self._rows.get(message.id)
        if row is None or not row.dead_letter:
            return False
        letter = await self._host.broker.dead_letter(row.letter)
        return letter is not None and letter.message_id == delivery.message_id

    async def _prepare_turn(self, seat: SeatCancels, work: PendingTurn) -> None:
        """Prepare a turn: drop the messages that must not run, and note which may yet expire."""
        await self._drop_ended_messages(seat, work)
        work.finish([one.id for one in work.messages if await self._is_dead_letter(one)])
        work.resumed_ids = await self._resumed_ids(work)
        if expiring := [one for one in work.messages if expiry_of(event_of(one)) is not None]:
            work.start = Expiry(self._host, seat, expiring)

    async def _record_handled(self, seat: SeatCancels, keys: list[str]) -> None:
        """Record these messages in the ledger as handled, without a turn."""
        host = self._host
        now = host.clock.now()
        fence = seat.fence
        await host.ledger.record(
            seat.handle, keys, turn_id="", node=host.node_id, at=now, fence=fence
        )

    async def _resumed_ids(self, work: PendingTurn) -> tuple[str, ...]:
        """Return the ids that senders gave to the tasks which the turn continues.

        If the store fails, the result is incomplete.
        """
        task_ids: list[str] = []
        with suppress(StoreUnavailable):
            for message in work.messages:
                if is_named(message.id) or woken_task(event_of(message)):  # its event has the id
                    continue
                # A reply to a Python handler shares its task's steps, but does not resume it.
                triggers = triggers_of([event_of(message)]) if _may_belong_to_task(message) else ()
                tasks = await self._tasks_for_triggers(work.seat.handle, triggers)
                for event_id in sorted(filter(is_named, tasks)):
                    if (row := await self._rows.get(event_id)) and row.id:
                        task_ids.append(row.id)
        return tuple(task_ids)

    async def _tasks_of(self, handle: str, message: ReceivedMessage) -> set[str]:
        """Return the event ids of the tasks that the message is, or continues."""
        if not _may_belong_to_task(message):
            return set()
        return await self._tasks_for_triggers(handle, _triggers_and_tasks([event_of(message)]))

    async def _tasks_for_triggers(self, handle: str, triggers: tuple[str, ...]) -> set[str]:
        """Return the tasks among the triggers, and those that wait for the replies among them."""
        replies = [trigger for trigger in triggers if is_derived(trigger) and not is_named(trigger)]
        inquiries = await self._inquiries.of(handle, replies)
        return tasks_among([*triggers, *(trigger for one in inquiries for trigger in one.callers)])


def _serves_others(seat: SeatCancels, event_id: str, triggers: Iterable[str]) -> bool:
    """Whether the triggers include another task than this one that is not cancelled."""
    return any(other != event_id and other not in seat.rows for other in tasks_among(triggers))


def _may_belong_to_task(message: ReceivedMessage) -> bool:
    """Whether the message is a task with an id, or may continue one."""
    return is_named(message.id) or event_of(message).type in _CONTINUING


def _triggers(work: PendingTurn) -> tuple[str, ...]:
    return _triggers_and_tasks([event_of(message) for message in work.messages])


def _triggers_and_tasks(events: list[Event]) -> tuple[str, ...]:
    """Return the triggers of a turn for these events, and the tasks whose steps it shares."""
    return (*triggers_of(events), *(task.id for event in events for task in continued_by(event)))


def _progress(turns: list[PendingTurn], runs: list[Run], inquiries: list[Inquiry]) -> str:
    """Return the text that a running task's status shows: what it does, or whom it waits for."""
    if turns:
        running = turns[0].running
        return "" if running is None else running.latest_progress
    if runs:
        is_asking = runs[0].state is RunState.ASKING
        return f"waits for {waits_for(runs[0]) if is_asking else f'the run {runs[0].run_id}'}"
    colleagues = [handle for one in inquiries for handle in one.awaits]
    return f"waits for {', '.join(colleagues)}" if colleagues else ""
