"""Reads a page of a chat's history: the tasks that were sent, each with its answer or state.

The texts come from the event stores of all nodes, which index them by conversation. If no event
there shows how a task has ended, its state comes from the shared store, as for `task.show`. If a
crash may have lost a task or an answer, the page says that it is not `complete`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from msgspec import structs

from actors.admin import Refused
from crewlet import topics
from crewlet.broker.port import Waiting
from crewlet.broker.queue.decode import CHAT, conversation_identity
from crewlet.common.task_arguments import NO_CURSOR, check_history
from crewlet.common.task_status import Exchange, HistoryPage
from crewlet.errors import CorruptEvent, NodeRefused
from crewlet.events import Event, decode, types
from crewlet.events.bodies.tasks import task_id_of, tasks_of
from crewlet.events.ids import derived_id, tasks_among
from crewlet.events.redaction import ERASED
from crewlet.node.core import NodeCore
from crewlet.node.tasks.exchanges import Exchanges, Observation
from crewlet.node.tasks.ids import KEPT
from crewlet.node.tasks.rows import TaskRows
from crewlet.node.tasks.running import AT_ONCE
from crewlet.node.tasks.service import Tasks
from crewlet.node.tasks.steps import is_row_of
from crewlet.storage.event_store.rows import Key, micros, moment
from crewlet.storage.history.answers import EventDetailPage
from crewlet.storage.history.arguments import MAX_PAGE, ById, EventsArgs
from crewlet.storage.history.cursor import cursor_of, key_of
from crewlet.storage.history.reader import FleetHistory
from crewlet.storage.history.wire import NO_BODY
from crewlet.turns.attempt import FINISHED
from crewlet.turns.ledger.store import Ledger

MAX_CHARS: Final = 4_000_000
"""The most characters of tasks and answers on a page. A single larger task is still shown."""

CLOCK_SKEW: Final = timedelta(seconds=5)
"""The allowance for nodes' clocks: a turn's events may seem this much older than its task."""

END_EVENT_LOST_AFTER: Final = timedelta(minutes=1)
"""If a finished turn has no event of its end after this long, a crash has lost that event."""

MAX_PEEKED: Final = 100
"""The most messages that one peek at an inbox returns."""

TURN_EVENT_TYPES: Final = "agent_turn_*"


async def read_history(
    core: NodeCore,
    events: FleetHistory,
    tasks: Tasks,
    handle: str,
    conversation: str,
    limit: int,
    before: str,
) -> HistoryPage:
    """Return the latest `limit` tasks before the cursor `before`, the oldest first.

    Raises NodeRefused for a wrong seat or argument, StoreUnavailable and a BrokerError.
    """
    check_history(conversation, limit, before)
    await tasks.check_seat(handle)
    key = CHAT + conversation.removeprefix(CHAT)
    try:
        key_of("events", before)  # only to check that it is a valid cursor
    except Refused:
        raise NodeRefused(NO_CURSOR) from None
    try:
        return await _PageReader(core, events.uncounted(), tasks, handle, key).read(limit, before)
    except Refused as refusal:  # no node has an event store
        raise NodeRefused(str(refusal)) from None


class _PageReader:
    """Collects one page: first its tasks, and then the end of each."""

    def __init__(
        self, core: NodeCore, events: FleetHistory, tasks: Tasks, handle: str, conversation: str
    ) -> None:
        self._events = events
        self._tasks = tasks
        self._broker = core.broker
        self._rows = TaskRows(core.broker.store, core.clock)
        self._ledger = Ledger(core.broker.store)
        self._now = core.clock.now()
        self._handle = handle
        self._filter = EventsArgs(seat=handle, conversation=conversation)
        """The filter for this conversation's events."""
        self._page = Exchanges(())
        self._from_rows: dict[tuple[str, datetime], Exchange] = {}
        """The exchanges whose state came from the shared store, by the task's event id and time."""
        self._is_complete = True

    async def read(self, limit: int, before: str) -> HistoryPage:
        wanted = structs.replace(self._filter, type=types.TASK_ASSIGNED, cursor=before)
        sent = await self._events.details(wanted, limit)
        has_gap = not sent.coverage.complete
        if has_gap:
            # A gap that was refilled from the broker may have lost no task. So read again, and let
            # `_may_lack_task` decide.
            sent = await self._events.details(wanted, limit, refill_suffices=True)
        tasks = self._decoded(sent)
        # An erasure covers all older tasks too, so there is no older page.
        if erased := any(ERASED in task.body for task in tasks):
            tasks = [task for task in tasks if ERASED not in task.body]
            sent = structs.replace(sent, cursor="")
        self._page = Exchanges(tasks)
        until = _time_of(before)
        if self._page.tasks:
            await self._find_ends(until)
        if has_gap and self._is_complete and await self._may_lack_task(sent.cursor, until):
            self._is_complete = False
        exchanges = [self._exchange_of(task) for task in self._page.tasks]
        kept = _within_size_limit(exchanges)
        cursor = sent.cursor
        if len(kept) < len(exchanges):
            cursor = cursor_of("events", Key(micros(kept[-1].at), kept[-1].event_id))
        return HistoryPage(
            exchanges=tuple(kept[::-1]),
            before=cursor,
            complete=self._is_complete,
            erased=erased and not cursor,
        )

    async def _find_ends(self, until: datetime | None) -> None:
        """Find how each task of the page has ended.

        `until` is the time at which the next newer page begins, or None for the newest page. Most
        tasks have ended by then. Only while some have not are later events read, in periods that
        double in length.
        """
        since = self._page.tasks[-1].timestamp - CLOCK_SKEW
        await self._read_turns(since, until)
        await self._for_each_unresolved(self._read_rows)
        while until is not None and self._unresolved_tasks():
            span = until - since
            since = until
            until = until + 2 * span if until + 2 * span < self._now else None
            await self._read_turns(since, until)
        await self._for_each_unresolved(self._read_other_ends)

    async def _may_lack_task(self, cursor: str, until: datetime | None) -> bool:
        """Whether a task of this page may be missing, because a crash left a gap in an event store.

        A task whose own event is lost still waits in the inbox, or the start of a turn names it. So
        this collects the task ids from both places, and looks for one that has no event. It also
        returns True if there are too many messages or turns to read.
        """
        waiting = await self._broker.peek(topics.inbox_of(self._handle), MAX_PEEKED)
        starts = structs.replace(
            self._filter, type=types.AGENT_TURN_STARTED, since=_time_of(cursor), until=until
        )
        turns = await self._events.details(starts, MAX_PAGE)
        ids = _tasks_among(waiting, self._filter.conversation)
        for start in self._decoded(turns):
            if start.value("woken_as", str, "") == types.TASK_ASSIGNED:
                ids |= tasks_among(start.value("triggers", tuple[str, ...], ()))
        if len(waiting) == MAX_PEEKED or turns.cursor:
            return True
        for id in ids.difference(task.id for task in self._page.tasks):
            if await self._recorded(id) is None:
                return True
        return False

    async def _recorded(self, id: str) -> Event | None:
        """Return the event with this id from any node's event store, or None."""
        with suppress(Refused):  # no node has it
            if (found := await self._events.event(ById(id))).event != NO_BODY:
                return decode(bytes(found.event))
        return None

    def _unresolved_tasks(self) -> list[Event]:
        """Return the page's tasks that have neither a final event nor a state from the store."""
        unended = (task for task in self._page.tasks if not self._page.has_ended(task))
        return [task for task in unended if (task.id, task.timestamp) not in self._from_rows]

    async def _for_each_unresolved(self, read: Callable[[Event], Awaitable[None]]) -> None:
        tasks = self._unresolved_tasks()
        for at in range(0, len(tasks), AT_ONCE):
            await asyncio.gather(*map(read, tasks[at : at + AT_ONCE]))

    async def _read_turns(self, since: datetime, until: datetime | None) -> None:
        """Read the period's turn events, the newest first, until each task has a state."""
        limit = min(MAX_PAGE, 2 * len(self._page.tasks) + 10)  # a start and an end for each
        wanted = structs.replace(
            self._filter, type=TURN_EVENT_TYPES, since=since, until=until, limit=limit
        )
        while self._unresolved_tasks():
            page = await self._events.details(wanted)
            for event in self._decoded(page):
                self._page.add(event)
            if not page.cursor:
                return
            wanted = structs.replace(wanted, cursor=page.cursor, limit=MAX_PAGE)

    async def _read_rows(self, task: Event) -> None:
        """Take the task's state from the shared store, if the task was sent with an id."""
        if not (id := task_id_of(task)):
            return
        if not is_row_of(await self._rows.get(task.id), tasks_of(task)[0]):
            return
        status = await self._tasks.status(self._handle, id)
        if status.state not in ("unknown", "delayed"):
            self._from_rows[task.id, task.timestamp] = structs.replace(
                self._page.exchange_of(task),
                state=status.state,
                answer=status.answer,
                outcome=status.outcome,
                reason=status.reason if status.state == "failed" else "",
                progress=status.progress,
                work=status.work,
                verdict=status.verdict,
            )

    async def _read_other_ends(self, task: Event) -> None:
        """Look for the task's dead letter or cancel, which are not indexed by conversation."""
        dead = EventsArgs(trace=task.trace.trace_id, type=types.DEAD_LETTER_STORED, limit=MAX_PAGE)
        for event in self._decoded(await self._events.details(dead)):
            self._page.add(event)
        if task_id_of(task):
            if ended := await self._recorded(derived_id(task.id, types.TASK_ENDED)):
                self._page.add(ended)
        elif self._page.exchange_of(task).state != "failed":
            await self._read_ledger(task)

    async def _read_ledger(self, task: Event) -> None:
        """Look in the ledger of finished turns for an end that no event shows.

        A task that was taken as the answer to an agent's question has had no turn, and counts as
        done. If a real turn has finished long ago without an event, its answer is lost.
        """
        ledger_row = await self._ledger.with_result(self._handle, task.id)
        observation = self._page.observation_of(task)
        if ledger_row is None:
            return
        has_had_turn = ledger_row.turn_id.startswith("turn-")
        if not has_had_turn:
            self._page.observe(
                task, Observation(at=self._now, outcome=FINISHED, answer="", final=True)
            )
            return
        lacks_end_event = observation is None or observation.at < ledger_row.completed_at
        if lacks_end_event and ledger_row.completed_at + END_EVENT_LOST_AFTER < self._now:
            self._is_complete = False
            self._from_rows[task.id, task.timestamp] = _unknown(self._page.exchange_of(task))

    def _exchange_of(self, task: Event) -> Exchange:
        if (exchange := self._from_rows.get((task.id, task.timestamp))) is not None:
            return exchange
        exchange = self._page.exchange_of(task)
        # Without any event about it, a task reads `waiting`. That is a guess once the task is so
        # old that the rows which would show its end may have been erased.
        has_lost_its_row = (
            self._page.observation_of(task) is None and task.timestamp + KEPT < self._now
        )
        return _unknown(exchange) if has_lost_its_row else exchange

    def _decoded(self, page: EventDetailPage) -> list[Event]:
        """Decode the page's events. If a node has not answered, mark the result as incomplete."""
        self._is_complete &= page.coverage.complete
        return [decode(bytes(one.event)) for one in page.rows if one.event != NO_BODY]


def _time_of(cursor: str) -> datetime | None:
    key = key_of("events", cursor)
    return None if key is None else moment(key.microseconds)


def _tasks_among(waiting: Sequence[Waiting], conversation: str) -> set[str]:
    ids = set()
    for message in waiting:
        with suppress(CorruptEvent):
            event = decode(message.body)
            if event.type == types.TASK_ASSIGNED and conversation_identity(event) == conversation:
                ids.add(event.id)
    return ids


def _unknown(exchange: Exchange) -> Exchange:
    return structs.replace(exchange, state="unknown")


def _within_size_limit(exchanges: Sequence[Exchange]) -> list[Exchange]:
    """Return the first exchanges whose texts fit into MAX_CHARS, but at least one."""
    kept: list[Exchange] = []
    chars = 0
    for one in exchanges:
        chars += len(one.text) + len(one.answer or "")
        if kept and chars > MAX_CHARS:
            break
        kept.append(one)
    return kept
