"""`Tasks` serves a task's status, listing, cancel, retry and reschedule on any node.

Any node can read a task's rows. But only the seat's owner, the node that runs the seat, knows
whether a turn is running and can stop it. So `Tasks` sends a `Question` to that node, and also
answers the questions of other nodes.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Final, Literal

import msgspec
from msgspec import Struct, structs

from actors.fleet.lease import SeatLease
from crewlet import topics
from crewlet.broker.ask_node import NoReply, ask_node
from crewlet.broker.dead_letter_reads import event_of
from crewlet.broker.port import DeadLetter, Subscription
from crewlet.common.task_arguments import (
    check_delay,
    check_handle,
    check_id,
    check_page,
    checked_signal,
)
from crewlet.common.task_status import DelayedTask, TaskStatus
from crewlet.errors import NodeRefused, StoreUnavailable
from crewlet.events import Event
from crewlet.events.ids import named_id, new_id
from crewlet.node import timer_rows
from crewlet.node.revisions.roster import Roster
from crewlet.node.tasks.cancels import Cancel, SeatCancels
from crewlet.node.tasks.dead_letters import summary_of
from crewlet.node.tasks.ending import SEAT_REMOVED, TaskEnder
from crewlet.node.tasks.failure_marker import take
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.ids import TaskIds
from crewlet.node.tasks.listing import SeatView, TaskList
from crewlet.node.tasks.open_work import messages_in
from crewlet.node.tasks.owner import OUTAGES, TaskOwner
from crewlet.node.tasks.retry import retry
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.node.tasks.running import AT_ONCE, running_sort_keys
from crewlet.node.tasks.send import check_seat
from crewlet.node.tasks.signals import Signals
from crewlet.node.tasks.state import (
    IS_SHARED,
    NO_SUCH_TASK,
    NOT_DELAYED,
    Activity,
    Facts,
    status_of,
    why_not_cancelled,
)
from crewlet.node.tasks.steps import stored_steps
from crewlet.node.tasks.sweep import Sweeps, erase_covered_values
from crewlet.node.tasks.timers import Timers
from crewlet.node.timer_rows import Timer, key_of
from crewlet.turns.ledger.store import Result
from crewlet.turns.runs.state_machine import Run
from crewlet.turns.runs.store import RunStore

STATUS_TIMEOUT_S: Final = 1.0
"""How long `status` waits for the owner. Without its reply, a running task reads `waiting`."""

LISTING_TIMEOUT_S: Final = 3.0
"""How long a listing of tasks waits for the owner."""

ACTION_TIMEOUT_S: Final = 6.0
"""How long one try of a cancel, a retry or an expiry waits for the owner."""

RETRY_S: Final = 0.25
"""The pause between two tries of a cancel or a retry."""


class NoOwner(NodeRefused):
    """The seat's owner did not confirm a cancel or a retry in time. A repeat is safe."""

    code = "no_owner"


class Question(Struct, frozen=True):
    """A request to the seat's owner about the task `id` of the seat `handle`. `verb` says what for:

    - `look`: say what the task is doing now.
    - `view`: say what the whole seat is doing and waiting for. `id` is empty.
    - `view_waiting`: the same, without the running tasks.
    - `cancel`: cancel the task. `by` is who asks for that.
    - `retry`: run a failed task again.
    - `expire`: end the task, whose time to start has run out at the time `at`.
    """

    verb: Literal["look", "view", "view_waiting", "cancel", "retry", "expire"]
    handle: str
    id: str
    by: str = ""
    at: datetime | None = None


class Answer(Struct, frozen=True):
    """The reply of the seat's owner to a `Question`.

    - `is_done` is true if the owner has done what was asked. Otherwise the caller may ask again.
    - `may_have_acted` is true if the owner failed part of the way or was silent, so that a cancel
      or a retry may be stored although it is not confirmed.
    - `activity` answers `look`, and `view` answers `view`.
    - `note` says why a cancel or a retry changed nothing.
    """

    is_done: bool = False
    may_have_acted: bool = False
    activity: Activity = Activity()
    view: SeatView | None = None
    note: str = ""


class Tasks:
    """The calls about tasks that one node serves.

    The node must also connect these parts:

    - `owner` is one of the services that turns get, and `owner.attend` runs beside each seat.
    - `run_timers` runs on the one node that holds the scheduler's lease.
    - `sweeps.chore` runs on each node.
    """

    def __init__(self, host: TaskHost) -> None:
        self._host = host
        self._rows = TaskRows(host.store, host.clock)
        self._ids = TaskIds(host.broker)
        self._ender = TaskEnder(host)
        self.owner = TaskOwner(host)
        self.sweeps = Sweeps(host)
        self._signals = Signals(host, self.owner, self._facts)
        host.runs.waits.owns = lambda handle: self.owner.seat(handle) is not None
        host.runs.on_cancel(self.owner.cancel_question)
        self._retrying: set[str] = set()  # the event ids of the tasks whose retry is under way
        self._served: Subscription | None = None

    async def start(self) -> None:
        """Erase deleted values that a killed broker has brought back, and answer other nodes."""
        with suppress(StoreUnavailable):  # the first sweep does it too
            await erase_covered_values(self._host.store)
        subject = topics.node_tasks(self._host.node_id)
        self._served = await self._host.broker.serve(subject, self._answer_peer)

    async def stop(self) -> None:
        if self._served is not None:
            await self._served.close()

    async def run_timers(self, lease: SeatLease) -> None:
        """Act on the timers, until cancelled."""
        await Timers(self._host, self._expire, lease).run()

    async def end_seat(self, handle: str, is_removed: Callable[[], Awaitable[bool]]) -> bool:
        """End the tasks of a seat whose inbox is about to be deleted. Raises one of OUTAGES.

        Return whether all were ended. If the seat is added to the company again meanwhile, stop and
        return False, because its inbox then gets new tasks."""
        host = self._host
        for stored in await RunStore(host.store).list(handle):
            if not stored.run.over:
                await self._ender.end_tasks(handle, stored.run.origin.triggers, SEAT_REMOVED)
        end = partial(self._ender.end_tasks_of, handle, result=SEAT_REMOVED)
        async with aclosing(self._messages_for(handle)) as messages:
            while batch := await take(messages, AT_ONCE):
                if not await is_removed():
                    return False
                await asyncio.gather(*map(end, batch))
        return True

    async def _messages_for(self, handle: str) -> AsyncGenerator[Event]:
        """Yield the seat's delayed tasks, and then the messages in its inbox.

        In this order, a delayed task that enters the inbox meanwhile is not missed.
        """
        for timer in await timer_rows.ROWS.values(self._host.store, key_of("due", handle, "")):
            yield timer.event
        async for _, event in messages_in(self._host.broker, topics.inbox_of(handle)):
            yield event

    async def drop(self, letter: DeadLetter) -> bool:
        """Delete a dead letter and end its tasks. False if it was gone. Raises one of OUTAGES.

        The tasks get their result only after the letter is gone. In the other order, a replay
        between the two writes would find that result, and not run.
        """
        # Mark the tasks as failed first, or a crash after the drop would leave them `waiting`.
        await self.owner.failure_marker.mark(letter)
        if not await self._host.broker.drop_dead_letter(letter.id):
            return False
        handle = topics.handle_of(letter.mailbox.topic)
        if handle and letter.mailbox == topics.inbox_of(handle) and (event := event_of(letter)):
            result = Result("dead_letter", reason=f"{summary_of(letter)}; it was dropped")
            await self._ender.end_tasks_of(handle, event, result)
        return True

    async def status(self, handle: str, id: str) -> TaskStatus:
        """Return the task's state. Raises NodeRefused for a wrong seat or id, StoreUnavailable."""
        await self._check_seat_and_id(handle, id)
        facts = await self._facts(handle, id)
        if (status := status_of(handle, id, facts)).has_ended or status.state == "delayed":
            return status
        activity = (await self._ask(Question("look", handle, id), STATUS_TIMEOUT_S)).activity
        if not activity.is_running:  # its turn may have ended since the read
            await self.owner.failure_marker.catch_up()
            facts = await self._facts(handle, id)
        return status_of(handle, id, structs.replace(facts, activity=activity))

    async def status_with_steps(self, handle: str, id: str) -> TaskStatus:
        """Like `status`, with the task's finished steps."""
        status = await self.status(handle, id)
        event_id = named_id(handle, id)
        if status.state == "unknown" or not (row := await self._rows.get(event_id)):
            return status
        steps = await stored_steps(self._host.store, handle, event_id, row)
        return structs.replace(status, steps=await steps.listed())

    async def cancel(self, handle: str, id: str, *, by: str = "", within_s: float) -> TaskStatus:
        """Cancel the task, or say in `note` why not. Raises as `status`, and NoOwner."""
        deadline = self._host.clock.monotonic() + within_s
        status = await self.status(handle, id)
        if status.has_ended:
            return structs.replace(status, note=why_not_cancelled(status, Activity()))
        return await self._ask_until_confirmed(
            Question("cancel", handle, id, by), deadline, within_s
        )

    async def retry(self, handle: str, id: str, *, within_s: float) -> TaskStatus:
        """Retry a failed task. The seat's owner does it, so that two calls never overlap.

        Raises as `cancel`.
        """
        deadline = self._host.clock.monotonic() + within_s
        await self._check_seat_and_id(handle, id)
        return await self._ask_until_confirmed(Question("retry", handle, id), deadline, within_s)

    async def reschedule(self, handle: str, id: str, delay_s: float) -> TaskStatus:
        """Make a delayed task due in `delay_s`. Raises as `status`.

        This may race with the scheduler, which releases the task into the inbox. The conditional
        write to the timer decides which wins. The task's row is updated afterwards.
        """
        check_delay(delay_s)
        await self._check_seat_and_id(handle, id)
        event_id = named_id(handle, id)
        at = self._host.clock.now() + timedelta(seconds=delay_s)
        status = status_of(handle, id, await self._facts(handle, id))
        if status.state == "delayed" and await self._host.timers.move(handle, event_id, at):
            await self._rows.mark_moved(handle, event_id, at)
            return structs.replace(status, due_at=at)
        status = await self.status(handle, id)
        note = NO_SUCH_TASK if status.state == "unknown" else NOT_DELAYED
        return structs.replace(status, note=note)

    async def signal(
        self, handle: str, id: str, name: str, value: object, call: str = ""
    ) -> TaskStatus:
        """Store a signal for the task's wait `name`. Raises as `status` and `Signals.send`."""
        data = checked_signal(name, value)
        await self._check_seat_and_id(handle, id)
        company = self._host.company()
        handler = company.handler_of(seat) if (seat := company.seat(handle)) else None
        if company.has_model(handle) or (handler is not None and handler.command):
            remedy = "send it a task in that conversation instead"
            raise NodeRefused(
                f"only a Python handler waits for signals, and {handle} has none: {remedy}"
            )
        return await self._signals.send(handle, id, name, data, call or new_id())

    async def stop_waiting(self, run: Run, by: str) -> None:
        """Cancel the task of a handler that waits in this run. Raises one of OUTAGES."""
        if (seat := self.owner.seat(run.handle)) is None:
            raise NoOwner(f"this node does not have {run.handle} now; try again")
        await seat.load()
        for task in run.origin.tasks:
            row = await self._rows.get(task.id)
            cancel = Cancel(row.id if row else "", by, self._host.clock.now())
            await self.owner.cancel(seat, task.id, cancel)

    async def check_known(self, handle: str, id: str) -> None:
        """Raise NodeRefused unless the seat has a task with this id. Also raises as `status`."""
        await self._check_seat_and_id(handle, id)
        if status_of(handle, id, await self._facts(handle, id)).state == "unknown":
            raise NodeRefused(f"{handle} has no task {id!r}; an id is kept for seven days")

    async def page(
        self, handle: str, state: str | None, limit: int, after: str
    ) -> list[TaskStatus]:
        """List up to `limit` tasks after the task `after`. Raises as `status`."""
        await self.check_seat(handle)
        check_page(state, limit, after)
        view = SeatView()
        if state not in ("failed", "delayed"):
            no_reply_view = SeatView(waits={"": f"no node has answered for {handle}"})
            question = Question("view_waiting" if state == "waiting" else "view", handle, "")
            view = (await self._ask(question, LISTING_TIMEOUT_S)).view or no_reply_view
        facts, status = partial(self._facts, handle), partial(self.status, handle)
        listing = TaskList(self._host, handle, facts, status, view, self.owner.failure_marker)
        return await listing.page(state, limit, after)

    async def delayed(self, handle: str = "") -> list[DelayedTask]:
        if handle != "":
            await self.check_seat(handle)
        return await self._host.timers.delayed(handle)

    async def has_tasks(self, handle: str) -> bool:
        """Whether this is an agent seat, or one that is removed and not yet retired."""
        if not self._is_removed(handle):
            return True
        roster = Roster(self._host.store, self._host.clock)
        entry = await roster.of(handle) if topics.is_handle(handle) else None
        return entry is not None and entry.record.state != "retired"

    async def has_had_tasks(self, handle: str) -> bool:
        """Whether this is or was an agent seat. A retired one's logs and events outlast it."""
        if not self._is_removed(handle):
            return True
        roster = Roster(self._host.store, self._host.clock)
        return topics.is_handle(handle) and await roster.of(handle) is not None

    def _is_removed(self, handle: str) -> bool:
        seat = self._host.company().seat(handle)
        return seat is None or not seat.is_agent

    async def check_seat(self, handle: str) -> None:
        """Raise NodeRefused unless this is an agent seat, or a removed one that is not retired."""
        check_handle(handle)
        if not await self.has_tasks(handle):
            check_seat(self._host.company(), handle)

    async def _check_seat_and_id(self, handle: str, id: str) -> None:
        await self.check_seat(handle)
        check_id(id)

    async def _facts(self, handle: str, id: str) -> Facts:
        """Read what is stored about a task: its row, its timer, and its result if it has one."""
        event_id = named_id(handle, id)
        row = await self._rows.get(event_id)
        if row is not None and await self._ids.is_forgotten(event_id, row, self._host.clock.now()):
            return Facts()
        # Read the timer too. After an interrupted send, the task's row is missing. After an
        # interrupted reschedule, the row has the old time.
        may_have_timer = row is None or row.due_at is not None
        key = key_of("due", handle, event_id)
        if may_have_timer and (timer := await self._host.timers.get(key)):
            row = structs.replace(row or TaskRow(handle), due_at=timer.at)
        return Facts(task=row, worked=await self._host.ledger.with_result(handle, event_id))

    async def _expire(self, timer: Timer) -> bool:
        question = Question("expire", timer.handle, timer.id, at=timer.at)
        return (await self._ask(question, ACTION_TIMEOUT_S)).is_done

    # -- between a node and the seat's owner --------------------------------------------

    async def _ask_until_confirmed(
        self, question: Question, deadline: float, within_s: float
    ) -> TaskStatus:
        """Ask until the owner confirms a cancel or a retry. Raises NoOwner."""
        verb, handle, id = question.verb, question.handle, question.id
        may_have_acted = False
        while (left_s := deadline - self._host.clock.monotonic()) > 0:
            answer = await self._ask(question, min(ACTION_TIMEOUT_S, left_s))
            if answer.is_done:
                return structs.replace(await self.status(handle, id), note=answer.note)
            may_have_acted |= answer.may_have_acted
            await asyncio.sleep(RETRY_S)
        if may_have_acted:
            what = f"the node of {handle} did not confirm the {verb} of {id!r}"
            raise NoOwner(f"{what} within {within_s:g} s; it may be stored, and a repeat is safe")
        done = "cancelled" if verb == "cancel" else "retried"
        raise NoOwner(
            f"no node has had {handle} for {within_s:g} s, so the task {id!r} is not {done}; "
            f"`crewlet why {handle}` says why"
        )

    async def _ask(self, question: Question, within_s: float) -> Answer:
        """Put the question to the seat's owner, which may be this node, and return its answer.

        A removed seat has no owner, so this node answers for it. If any other seat has no owner, or
        the owner does not reply within `within_s`, the answer is not `is_done`.
        """
        host = self._host
        if (seat := self.owner.seat(question.handle)) is not None:
            return await self._answer(seat, question)
        node = host.owner_of(question.handle)
        if node is None and self._is_removed(question.handle):
            answer = await self._answer(SeatCancels(host.store, question.handle, None), question)
            # If the seat was added again meanwhile, its new owner may have loaded the cancels
            # before this one was stored. The caller must then ask that owner.
            return answer if self._is_removed(question.handle) else Answer(may_have_acted=True)
        if node is None or node == host.node_id:
            return Answer()
        body = msgspec.json.encode(question)
        try:
            reply = await ask_node(host.broker, topics.node_tasks(node), body, within_s)
            return msgspec.json.decode(reply, type=Answer)
        except NoReply as silence:
            return Answer(may_have_acted=silence.may_have_run)
        except msgspec.MsgspecError:
            return Answer(may_have_acted=True)

    async def _answer_peer(self, body: bytes) -> bytes:
        try:
            question = msgspec.json.decode(body, type=Question)
        except msgspec.MsgspecError:
            return msgspec.json.encode(Answer())
        seat = self.owner.seat(question.handle)
        return msgspec.json.encode(Answer() if seat is None else await self._answer(seat, question))

    async def _answer(self, seat: SeatCancels, question: Question) -> Answer:
        event_id = named_id(question.handle, question.id)
        try:
            if question.verb == "look":
                return Answer(is_done=True, activity=await self.owner.look(seat, event_id))
            if question.verb == "cancel":
                return await self._cancel(seat, event_id, question)
            if question.verb == "retry":
                return await self._retry(seat.handle, event_id, question.id)
            if question.verb in ("view", "view_waiting"):
                return Answer(is_done=True, view=await self._view(question))
            assert question.at is not None
            return Answer(is_done=await self.owner.expire(seat, event_id, question.id, question.at))
        except OUTAGES:
            return Answer(may_have_acted=True)

    async def _view(self, question: Question) -> SeatView:
        host, handle = self._host, question.handle
        view = SeatView(waits=await host.waits(handle), serving=await self.owner.serving(handle))
        if question.verb == "view_waiting" or self.owner.seat(handle) is None:  # it was removed
            return view
        running = await running_sort_keys(host, handle, host.runs.suspended, view.serving)
        return structs.replace(view, running=running)

    async def _retry(self, handle: str, event_id: str, id: str) -> Answer:
        if event_id in self._retrying:
            return Answer(may_have_acted=True)
        self._retrying.add(event_id)
        try:
            await self.owner.failure_marker.catch_up()
            facts = await self._facts(handle, id)
            note = await retry(self._host, event_id, facts.task, status_of(handle, id, facts))
        finally:
            self._retrying.discard(event_id)
        return Answer(is_done=True, note=note)

    async def _cancel(self, seat: SeatCancels, event_id: str, question: Question) -> Answer:
        await seat.load()
        activity = await self.owner.look(seat, event_id)
        await self.owner.failure_marker.catch_up()
        facts = structs.replace(await self._facts(seat.handle, question.id), activity=activity)
        note = why_not_cancelled(status_of(seat.handle, question.id, facts), activity)
        cancel = Cancel(question.id, question.by, self._host.clock.now())
        if not note and await self.owner.cancel(seat, event_id, cancel) == "shared":
            note = IS_SHARED
        return Answer(is_done=True, note=note)
