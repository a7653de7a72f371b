"""Finds the ids of all work that has not ended, so that `sweep` erases none of its rows.

Work is open while it is in an inbox, has a timer or a run, is a dead letter, or waits for a
colleague. Its age does not matter: a task that has waited a month still needs its rows.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

from msgspec import Struct, field

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.dead_letter_reads import copy_id, event_of, letters_after
from crewlet.broker.peeking import PeeksFurther
from crewlet.broker.port import CompanyBroker, DeadLetter, Waiting
from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode
from crewlet.events.bodies.tasks import TaskRef, continued_by, tasks_of
from crewlet.node.timer_rows import TimerRows
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.runs.events import held_events, resumed_turn, triggers_of
from crewlet.turns.runs.store import ROWS as RUNS
from crewlet.turns.stages import source_key

MESSAGES_PER_READ: Final = 100

type OpenIds = Callable[[], Awaitable[Iterable[str]]]
"""Returns the ids of the messages and channels that a feature's open work needs."""


class OpenWork(Struct, frozen=True):
    """The work that has not ended. `ids` are those of messages, of suspended turns and of channels.

    `waiting_since` has, for each seat, the time of the oldest message in its inbox. `tasks` has,
    for each seat, when each task was sent that is in its inbox, has a run or is a dead letter.
    """

    ids: set[str] = field(default_factory=set)
    waiting_since: dict[str, datetime] = field(default_factory=dict)
    tasks: dict[str, dict[str, datetime]] = field(default_factory=dict)

    def add_tasks(self, handle: str, tasks: Iterable[TaskRef]) -> None:
        self.tasks.setdefault(handle, {}).update((task.id, task.at) for task in tasks)

    def has_task(self, handle: str, until: datetime, but: Collection[str] = ()) -> bool:
        """Whether the seat has a task that was sent by the time `until` and is not in `but`."""
        return any(at <= until and id not in but for id, at in self.tasks.get(handle, {}).items())


async def open_work(broker: CompanyBroker, feature_ids: Sequence[OpenIds] = ()) -> OpenWork:
    """Collect the open ids, also those of `feature_ids`. Raises StoreUnavailable or a BrokerError.

    Work may move during the search, between an inbox and a timer, a run or a dead letter. It is
    stored in the new place before it leaves the old one. So those other places are read both before
    and after the inboxes, and no work is missed.
    """
    found = OpenWork()
    await _add_outside_inboxes(found, broker, feature_ids)
    async for handle, message, event in inbox_messages(broker):
        found.waiting_since.setdefault(handle, message.at)
        found.ids.update(ids_of(event))
        found.add_tasks(handle, tasks_of(event))
    await _add_outside_inboxes(found, broker, feature_ids)
    # An inquiry links a task to the colleagues' replies that it needs. If one of its messages is
    # open, the rows of all of them must stay.
    for inquiry in await InquiryStore(broker.store).all():
        if not found.ids.isdisjoint(inquiry.messages):
            found.ids.update(inquiry.messages, (one.channel for one in inquiry.questions))
    return found


async def _add_outside_inboxes(
    found: OpenWork, broker: CompanyBroker, feature_ids: Sequence[OpenIds]
) -> None:
    """Add what timers, runs, dead letters and the features' open work need."""
    ids = found.ids
    ids.update(await TimerRows(broker.store).event_ids())
    for run in await RUNS.values(broker.store):
        if not run.told:  # the run's end has not been published yet
            ids.update(run.origin.triggers, [run.origin.turn_id])
            ids.update(task.id for task in run.origin.tasks)
            found.add_tasks(run.handle, run.origin.tasks)
            ids.update([run.reply.event_id] if run.reply else [])
            ids.update(id for _, event in held_events(run) for id in ids_of(event))
    async for letter, event in dead_events(broker):
        # `copy_id` is the id under which a replay runs. If a crash has interrupted the replay, its
        # row in the ledger must stay, or the next replay would run the message again.
        ids.update(ids_of(event), [copy_id(letter)])
        found.add_tasks(topics.handle_of(letter.mailbox.topic) or "", tasks_of(event))
    for read in feature_ids:
        ids.update(await read())


def ids_of(event: Event) -> list[str]:
    """The message's own ids, and those of the work that it continues."""
    others = [resumed_turn(event), event.value("channel_id", str, ""), source_key(event)]
    others += [task.id for task in continued_by(event)]
    return [*triggers_of([event]), *filter(None, others)]


async def dead_events(broker: CompanyBroker) -> AsyncGenerator[tuple[DeadLetter, Event]]:
    async for letter in letters_after(broker):
        if (event := event_of(letter)) is not None:
            yield letter, event


async def inbox_messages(broker: CompanyBroker) -> AsyncGenerator[tuple[str, Waiting, Event]]:
    """The messages of all inboxes, with their seats."""
    for state in await broker.list(topics.INBOXES):
        handle = topics.handle_of(state.mailbox.topic) or ""
        if state.mailbox == topics.inbox_of(handle) and state.waiting + state.in_flight:
            async for message, event in messages_in(broker, state.mailbox):
                yield handle, message, event


async def messages_in(
    broker: CompanyBroker, mailbox: Mailbox, after: int = 0, first_page: int = MESSAGES_PER_READ
) -> AsyncGenerator[tuple[Waiting, Event]]:
    """Yield a mailbox's messages after this position, oldest first.

    With a broker that has no `peek_after`, it yields only what one `peek` returns.
    """
    limit = first_page
    while page := await _page(broker, mailbox, after, limit):
        for message in page:
            with suppress(CorruptEvent):
                yield message, decode(message.body)
        after = page[-1].position
        limit = MESSAGES_PER_READ


async def _page(
    broker: CompanyBroker, mailbox: Mailbox, after: int, limit: int
) -> Sequence[Waiting]:
    if isinstance(broker, PeeksFurther):
        return await broker.peek_after(mailbox, after, limit)
    return [one for one in await broker.peek(mailbox, MESSAGES_PER_READ) if one.position > after]
