"""Lets a caller wait for the answer to a task, as `Node.request` and `send --wait` do.

One listener receives the events of turns for all callers of a node. It may miss an event, for
example while the connection is down. So a caller that has received nothing for REREAD_S, or that
starts to wait after the send, also reads what is stored. For a named task (one whose sender gave it
an id), that includes the task's rows: its `TaskRow`, and the ledger's row with its result. Other
tasks have only the stored events.

The node that runs the seat publishes a task's events itself, and receives them all while it stays
connected. A caller on that node therefore goes idle: it stops reading until the node has lost its
connection or the seat. Without that, each waiting caller would poll the store.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from datetime import datetime
from typing import Final

from actors.ports import BrokerError, Receipt
from crewlet import topics
from crewlet.broker.port import Subscription
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import Event, decode
from crewlet.events.ids import is_named
from crewlet.node.core import NodeCore
from crewlet.node.tasks.progress import WATCHED, Progress, TaskTracker, final_row, ids_in
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.ledger.store import Ledger, LedgerRow, message_of
from crewlet.turns.messages.cancelled import SAME_TASK
from crewlet.turns.turn_events import inquiry_state

REREAD_S: Final = 10.0
"""How long a caller waits for an event before it reads what is stored."""
EVENTS_PER_READ: Final = 200
"""The newest stored events of each watched type that one read takes, for all waiters."""

MIN_READ_TIMEOUT_S: Final = 3.0
"""The least time for a read, so that a caller that does not wait still gets a stored answer."""

FIRST_READ_DELAY_S: Final = 1.0
"""The delay before the first read of a named task's rows, if the caller has just sent the task.

The read can wait, because such a task has an earlier result only in a rare case: an earlier send
was interrupted between publishing the task and writing its row.
"""

IDLE_REREAD_S: Final = 600.0
"""After how long an idle caller reads anyway, in case its task ended without an event."""

MAX_EXPECTED: Final = 128
"""For how many sent tasks the node collects events before any caller waits for them."""

type ListeningSpan = tuple[int, int] | None
"""The epoch of this node's lease on a seat, and the number of the node's reconnects.

While both stay the same, the node has missed no event of that seat. None if the node does not run
the seat, or is not connected.
"""


class Waiter:
    """One caller's wait for one task.

    `updates` queues the task's progress for the caller. A None in it only wakes the caller, which
    then reads what is stored, or ends its wait if the node is stopping.
    """

    def __init__(self, event_id: str, reads: int) -> None:
        self.event_id = event_id
        self.tracker = TaskTracker(event_id)
        self.updates: asyncio.Queue[Progress | None] = asyncio.Queue()
        self.ids: set[str] = set()
        """The task's id, and those of its suspended turns and of the replies that it waits for."""
        self.reads = reads
        """How many reads of the stored events the node had begun at this waiter's last catch-up.

        All waiters share those reads. Only one with a higher number can bring this waiter news.
        """
        self.task: TaskRow | None = None
        """The row of a named task, as last read."""
        self.is_late = False
        """Whether it began to listen only after the send, and so may have missed events."""
        self.is_new = False
        """Whether it listened before the send, and that send stored a new task."""
        self.lacks_progress = False
        """Whether the task is suspended, and the last read has left out what it waits for."""
        self.worked: LedgerRow | None = None
        """The ledger's row of a named task, if this node has written or read it."""
        self.read_span: ListeningSpan = None
        """The node's `ListeningSpan` at this waiter's last read. None forces another read."""

    def is_before_task(self, event: Event) -> bool:
        """Whether the event is about an earlier task with the same id."""
        at = None if self.task is None else self.task.at
        return at is not None and event.timestamp + SAME_TASK < at

    def stored(self, handle: str, receipt: Receipt, at: datetime) -> None:
        """Note the receipt of the caller's own send. A new task's row then need not be read."""
        if not (self.is_late or receipt.duplicate):
            self.is_new = True
            self.task = TaskRow(handle, receipt.position, at=at)


class Answers:
    """The waiting callers of one node. It subscribes only when the first one comes."""

    def __init__(
        self, core: NodeCore, ledger: Ledger, own_epoch: Callable[[str], int | None]
    ) -> None:
        """`own_epoch` returns the epoch of this node's lease on a seat, if it has one."""
        self._core = core
        self._own_epoch = own_epoch
        self._idle_waiters: dict[Waiter, None] = {}
        self._idle_check: asyncio.TimerHandle | None = None  # one timer for all idle callers
        self._ledger = ledger
        self._tasks = TaskRows(core.broker.store, core.clock)
        self._inquiries = InquiryStore(core.broker.store)
        self._waiters: dict[str, list[Waiter]] = {}  # by each of their `ids`
        self._expected: dict[str, Waiter] = {}  # made by `expect`, and not yet used by a caller
        self._subscriptions: list[Subscription] = []
        self._subscribing = asyncio.Lock()
        self._reading = asyncio.Lock()
        self._reads_begun = 0
        self._last_finished_read = 0
        self._stopped = False
        ledger.on_result(self._on_result)

    async def listen(self) -> None:
        """Subscribe to the WATCHED events. If the broker is down, a later call tries again."""
        if len(self._subscriptions) == len(WATCHED):
            return
        async with self._subscribing:
            with suppress(BrokerError):
                for kind in WATCHED[len(self._subscriptions) :]:
                    subscribing = self._core.queue.subscribe_stream(
                        topics.event(kind), self._on_event
                    )
                    self._subscriptions.append(await subscribing)

    async def stop(self) -> None:
        """End all waits."""
        self._stopped = True
        if self._idle_check is not None:
            self._idle_check.cancel()
        for waiters in self._waiters.values():
            for waiter in waiters:
                waiter.updates.put_nowait(None)
        for subscription in self._subscriptions:
            await subscription.close()

    def forget(self, tasks: Collection[str]) -> None:
        """Drop what was collected for callers that have not come, because the tasks are erased."""
        for id in self._expected.keys() & tasks:
            self._remove(self._expected.pop(id))

    def expect(self, event_id: str) -> Waiter | None:
        """Collect the events of a task that is about to be sent, for a caller that may wait.

        Return None, and collect nothing, if the node does not listen yet or the task has a waiter.
        """
        if len(self._subscriptions) < len(WATCHED) or event_id in self._waiters:
            return None
        waiter = self._expected[event_id] = self._add(event_id)
        if len(self._expected) > MAX_EXPECTED:
            self._remove(self._expected.pop(next(iter(self._expected))))
        return waiter

    @asynccontextmanager
    async def before_send(self, event_id: str) -> AsyncIterator[Waiter]:
        """The waiter of a caller that is about to send the task itself."""
        await self.listen()
        self.expect(event_id)
        with self.waiter(event_id) as waiter:
            yield waiter

    @contextmanager
    def waiter(self, event_id: str) -> Iterator[Waiter]:
        """Yield the task's waiter: the one that `expect` has made, or a new one that is late."""
        waiter = self._expected.pop(event_id, None)
        if waiter is None:
            waiter = self._add(event_id)
            waiter.is_late = True
        try:
            yield waiter
        finally:
            self._remove(waiter)

    async def follow(self, waiter: Waiter, timeout_s: float) -> AsyncGenerator[Progress]:
        """Yield the task's progress. The last update is final, unless the node stops first."""
        now = self._core.clock.monotonic
        deadline = now() + timeout_s
        named = is_named(waiter.event_id)
        # A named task may have ended long ago, and a late waiter may have missed events, so both
        # begin with a read. For a task that this caller has just stored, that read can wait.
        is_read_delayed = named and waiter.is_new and timeout_s > FIRST_READ_DELAY_S
        if (named or waiter.is_late) and not is_read_delayed:
            # A task that was suspended often ends within moments, as after a signal. So the stored
            # events, which are many and tell only of its progress, are left for the second read.
            skips_events = named and timeout_s > FIRST_READ_DELAY_S
            await self._catch_up(waiter, timeout_s, with_events=not named, only_rows=skips_events)
            is_read_delayed = waiter.lacks_progress
        while not (self._stopped and waiter.updates.empty()):
            is_idle = waiter in self._idle_waiters
            pause_s = (
                FIRST_READ_DELAY_S if is_read_delayed else IDLE_REREAD_S if is_idle else REREAD_S
            )
            try:
                async with asyncio.timeout(min(pause_s, deadline - now())):
                    update = await waiter.updates.get()
            except TimeoutError:
                if now() >= deadline and not is_read_delayed:
                    yield waiter.tracker.timeout()
                    return
                update = None
            if update is None:
                if not self._stopped:
                    await self._catch_up(waiter, deadline - now(), with_events=not is_read_delayed)
                is_read_delayed = False
                continue
            if (
                update.final
                and named
                and (update := await self._stored_end(waiter, update)) is None
            ):
                continue
            yield update
            if update.final:
                return

    # -- events -----------------------------------------------------------------------

    def _add(self, event_id: str) -> Waiter:
        waiter = Waiter(event_id, self._reads_begun)
        self._index(waiter, event_id)
        return waiter

    def _index(self, waiter: Waiter, id: str) -> None:
        """Have the waiter get the events that mention `id`."""
        if id not in waiter.ids:
            waiter.ids.add(id)
            self._waiters.setdefault(id, []).append(waiter)

    def _remove(self, waiter: Waiter) -> None:
        self._idle_waiters.pop(waiter, None)
        for id in waiter.ids:
            self._waiters[id].remove(waiter)
            if not self._waiters[id]:
                del self._waiters[id]

    def _on_event(self, topic: str, event: Event) -> None:
        """Pass an event's progress to each caller whose task it is about."""
        for waiter in [one for id in ids_in(event) for one in self._waiters.get(id, ())]:
            if not waiter.is_before_task(event) and (update := waiter.tracker.progress(event)):
                waiter.updates.put_nowait(update)
                if update.outcome == "suspend":
                    for id in (update.turn_id, *waiter.tracker.messages):
                        self._index(waiter, id)

    def _on_result(self, row: LedgerRow) -> None:
        """Give a result that this node has written to the ledger to the task's waiters."""
        for waiter in self._waiters.get(message_of(row.event_id), ()):
            waiter.worked = row
            waiter.read_span = None  # the event of this result may get lost, so it must not idle

    # -- idle callers ------------------------------------------------------------------

    def _listening_span(self, waiter: Waiter) -> ListeningSpan:
        """Return the `ListeningSpan` for the waiter's task, or None if it may miss an event."""
        reconnects = self._core.queue.reconnects()
        # If the seat has asked a colleague, the task's last event may come from another node.
        if waiter.task is None or waiter.tracker.asking_seat or reconnects is None:
            return None
        epoch = self._own_epoch(waiter.task.handle)
        return None if epoch is None else (epoch, reconnects)

    def _has_missed_nothing(self, waiter: Waiter) -> bool:
        """Whether the node has missed no event of the task since the waiter's last read."""
        return waiter.read_span is not None and waiter.read_span == self._listening_span(waiter)

    def _make_idle(self, waiter: Waiter) -> None:
        self._idle_waiters[waiter] = None
        if self._idle_check is None and not self._stopped:
            self._idle_check = asyncio.get_running_loop().call_later(
                REREAD_S, self._wake_if_events_missed
            )

    def _wake_if_events_missed(self) -> None:
        """Wake the idle callers that may have missed an event. One timer serves them all."""
        self._idle_check = None
        idle, self._idle_waiters = self._idle_waiters, {}
        for waiter in idle:
            if self._has_missed_nothing(waiter):
                self._make_idle(waiter)
            else:
                waiter.updates.put_nowait(None)

    # -- what is stored ---------------------------------------------------------------

    async def _catch_up(
        self, waiter: Waiter, left_s: float, *, with_events: bool, only_rows: bool = False
    ) -> None:
        """Read what the waiter may have missed, and let it idle if it can miss nothing more.

        The waiter may idle once two things hold: the node has heard every event since the waiter's
        last read of the task's rows, and the stored events, which tell of earlier progress, were
        read once. `with_events` says whether this call reads those events. With `only_rows` it
        does not read them even for a suspended task.
        """
        named = is_named(waiter.event_id)
        was_idle = waiter in self._idle_waiters
        self._idle_waiters.pop(waiter, None)
        are_rows_current = self._has_missed_nothing(waiter) and not was_idle
        try:
            async with asyncio.timeout(max(MIN_READ_TIMEOUT_S, left_s)):
                if not are_rows_current:
                    await self.listen()
                    waiter.read_span = self._listening_span(waiter)
                if named and not are_rows_current:
                    await self._read_rows(waiter, only_rows=only_rows)
                if with_events:
                    await self._read_events(waiter)
                if (seat := waiter.tracker.asking_seat) and not named:
                    await self._read_inquiry(waiter, seat)
        except BrokerError, StoreUnavailable, TimeoutError:  # the next round tries again
            waiter.read_span = None
        if len(self._subscriptions) < len(WATCHED):
            waiter.read_span = None
        if are_rows_current and with_events and self._has_missed_nothing(waiter):
            self._make_idle(waiter)

    async def _read_events(self, waiter: Waiter) -> None:
        """Give the newest stored events to all waiters, unless another waiter has just done so."""
        async with self._reading:
            if self._last_finished_read <= waiter.reads:
                self._reads_begun += 1
                for kind in WATCHED:
                    for topic, body in await self._core.broker.recent(
                        topics.event(kind), EVENTS_PER_READ
                    ):
                        with suppress(CorruptEvent):
                            self._on_event(topic, decode(body))
                self._last_finished_read = self._reads_begun
            waiter.reads = self._reads_begun

    async def _read_rows(self, waiter: Waiter, *, only_rows: bool) -> None:
        """Read a named task's rows. Queue its end, or follow the turn that it waits in."""
        if (task := await self._tasks.get(waiter.event_id)) is None:
            return
        waiter.task = task
        waiter.read_span = self._listening_span(waiter)
        worked = waiter.worked
        # Only a known success needs no new read. A failed task may have been retried since.
        if worked is None or worked.result is None or worked.result.outcome != "ack":
            worked = await self._ledger.with_result(task.handle, waiter.event_id)
        if end := final_row(task, worked):
            waiter.worked = worked
            waiter.updates.put_nowait(end)
        elif worked is not None:  # its turn is suspended
            waiter.tracker.resumes_as(worked.turn_id)
            self._index(waiter, worked.turn_id)
            waiter.lacks_progress = only_rows
            if only_rows:
                waiter.read_span = None
                return
            await self._read_events(waiter)
            await self._read_inquiry(waiter, task.handle)

    async def _read_inquiry(self, waiter: Waiter, handle: str) -> None:
        """Read the seat's questions to colleagues, whose events may be lost or too old."""
        tracker = waiter.tracker
        for inquiry in await self._inquiries.of(handle, [waiter.event_id]):
            if inquiry.result is not None or inquiry.awaits != tracker.awaits:
                turn = Progress(outcome="", final=False, turn_id=inquiry.ended_by)
                waiter.updates.put_nowait(tracker.in_inquiry(inquiry_state(inquiry), turn))
                for id in tracker.messages:
                    self._index(waiter, id)

    async def _stored_end(self, waiter: Waiter, reported_end: Progress) -> Progress | None:
        """Return the task's stored end, or None if the event `reported_end` is not its end.

        That event may belong to a second turn, to an old failure, or to an earlier task with this
        id. So a named task counts as ended only if its rows say so. The rows are written before the
        event is published.
        """
        task = waiter.task
        stored_end = None if task is None else final_row(task, waiter.worked)
        # Only a known success needs no new read. A failed task may have been retried since.
        if stored_end is not None and stored_end.outcome == "ack":
            return stored_end
        waiter.read_span = None
        try:
            if task is None or reported_end.outcome == "dead_letter":
                task = await self._tasks.get(waiter.event_id)
            if task is None:
                return None
            worked = await self._ledger.with_result(task.handle, waiter.event_id)
        except StoreUnavailable:  # the next round reads the rows again
            return None
        return final_row(task, worked)
