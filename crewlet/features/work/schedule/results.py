"""Reads from the history how each seat's last task of a schedule ended.

The history cannot be searched by schedule. So a row in the coordination store notes the last two
tasks that got a turn, with their traces. Two are needed, because the newer one may still run.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

import msgspec
from msgspec import UNSET, Struct

from actors.admin import Refused
from actors.ports import BrokerError
from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.conversation.memory.log_state import shortened
from crewlet.broker.coordination.store import CONVERSATIONS, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.company.schedule_entry import Schedule
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import Event, Trace, decode, types
from crewlet.events.bodies import AgentTurnCompleted
from crewlet.features.work.schedule.events import SentTask, task_of_fire, time_of
from crewlet.features.work.schedule.state import SKEW, EntryState
from crewlet.framework.feature import Host
from crewlet.storage.history.arguments import MAX_PAGE, EventsArgs
from crewlet.turns.contract.turn import Turn

ANSWER_CHARS: Final = 2000
READ_TIMEOUT_S: Final = 5.0
MAX_RESULTS: Final = 200
"""The most pairs of a schedule and a seat whose results one listing reads."""
MAX_CONCURRENT_READS: Final = 8

RECENT_TASKS: Final = StoreTable(
    CONVERSATIONS, "{handle}.scheduled.{digest}", list[SentTask], erasure="no_text"
)


class ScheduleResult(Struct, frozen=True, kw_only=True):
    """How a seat's turn for the time `label` ended. See `agent_turn_completed` for the fields."""

    seat: str
    label: str
    turn_id: str
    ended_at: datetime
    outcome: str
    answer: str
    reason: str
    work: str
    work_failed: bool


async def note_turn(store: Store, turn: Turn) -> None:
    """Note that a schedule's task gets a turn. If the store is down, the turn runs anyway."""
    event = turn.events[0]
    key = _key(turn.seat.handle, str(event.metadata.get("scope")), event.subject)
    task = SentTask(
        event.id, Trace.joined(turn.traceparent).trace_id, str(event.metadata.get("label"))
    )
    with suppress(StoreUnavailable):
        if task not in (noted := await RECENT_TASKS.get(store, key) or []):
            await RECENT_TASKS.put(store, key, [task, *noted[:1]], check=False)


class LastResults:
    """The last results for one listing of schedules. Call `read` first, and then `of`."""

    def __init__(self, host: Host, states: Mapping[str, EntryState]) -> None:
        self._store = host.store
        self._history = host.vitals.history.uncounted()
        self._states = states
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_READS)
        # By schedule id and seat: the results, and the pairs whose history was read in full.
        self._found: dict[tuple[str, str], ScheduleResult] = {}
        self._complete: set[tuple[str, str]] = set()

    async def read(self, entries: Sequence[Schedule]) -> None:
        """Read as many results as MAX_RESULTS and READ_TIMEOUT_S allow.

        Schedules with few seats come first, so that a large unit does not crowd them out.
        """
        ordered = sorted(entries, key=lambda entry: len(entry.targets))
        pairs = [(entry, seat) for entry in ordered for seat in entry.targets]
        with suppress(TimeoutError):
            async with asyncio.timeout(READ_TIMEOUT_S):
                await asyncio.gather(
                    *(self._read_if_possible(*pair) for pair in pairs[:MAX_RESULTS])
                )

    def of(self, entry: Schedule) -> tuple[ScheduleResult, ...]:
        """Return the result of each of the schedule's seats for which one was found."""
        return tuple(filter(None, (self._found.get((entry.id, seat)) for seat in entry.targets)))

    def is_complete(self, entry: Schedule) -> bool:
        """Whether the history was read in full for each of the schedule's seats."""
        return all((entry.id, seat) in self._complete for seat in entry.targets)

    async def _read_if_possible(self, entry: Schedule, seat: str) -> None:
        async with self._slots:
            with suppress(BrokerError, StoreUnavailable, CorruptEvent, Refused, ValueError):
                await self._read(entry, seat)

    async def _read(self, entry: Schedule, seat: str) -> None:
        """Find the newest of the seat's tasks of this schedule that has an ended turn."""
        is_certain = True
        for task in await self._tasks(entry, seat):
            ends = EventsArgs(
                trace=task.trace_id,
                seat=seat,
                type=types.AGENT_TURN_COMPLETED,
                since=time_of(task.label) - SKEW,
                limit=MAX_PAGE,
            )
            page = await self._history.details(ends, refill_suffices=True)
            is_certain &= page.coverage.complete
            results = (result_in(decode(bytes(one.event)), task) for one in page.rows)
            if result := max(filter(None, results), key=_recency, default=None):
                self._found[entry.id, seat] = result
                break
        if is_certain:
            self._complete.add((entry.id, seat))

    async def _tasks(self, entry: Schedule, seat: str) -> list[SentTask]:
        """Return the seat's last tasks of this schedule, newest first.

        The scheduler's own last fire is added, because the row may lack it, as after a renaming.
        """
        tasks = await RECENT_TASKS.get(self._store, _key(seat, entry.scope, entry.name)) or []
        if (state := self._states.get(entry.id)) and state.last:
            tasks.append(task_of_fire(entry, state.last, seat))
        return sorted(dict.fromkeys(tasks), key=lambda task: time_of(task.label), reverse=True)


def result_in(event: Event, task: SentTask) -> ScheduleResult | None:
    """Return the task's result from the event of a completed turn.

    Return None if the turn shares the task's trace but did other work, such as an item that it
    filed.
    """
    turn = event.read(AgentTurnCompleted)
    # If the seat asked colleagues, the task's result is that of the whole inquiry.
    inquiry = next((one for one in turn.inquiries or () if task.id in one.callers), None)
    if inquiry is None and task.id not in (*turn.triggers, *(turn.continues or ())):
        return None
    end = inquiry or turn
    answer = turn.answer if end.answer is UNSET else end.answer
    return ScheduleResult(
        seat=turn.agent_role,
        label=task.label,
        turn_id=turn.turn_id,
        ended_at=event.timestamp,
        outcome=end.outcome,
        answer=shortened(answer or "", ANSWER_CHARS),
        reason=end.reason,
        work=end.work or "",
        work_failed=bool(turn.work_failed) or end.verdict == "failed",
    )


def _recency(result: ScheduleResult) -> tuple[datetime, bool]:
    """The sort key of results. Of two at the same instant, a suspended turn is the earlier."""
    return result.ended_at, result.outcome != "suspend"


def _key(handle: str, scope: str, name: str) -> str:
    return f"{handle}.{digest_of(msgspec.json.encode([scope, name]))}"
