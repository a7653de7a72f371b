"""Announces each dead letter with an event, a warning, and a task for `dead_letters.to`.

A dead letter is a message that has failed for good. One node of the fleet runs this. It reads the
stored dead letters and keeps a cursor in the store, so it also announces one whose node died right
after storing it. Event ids derive from the dead letter, so a successor that announces it again
starts no second turn.
"""

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec
import structlog

from actors.fleet.lease import SeatLease
from actors.ports import Clock, NoMailbox
from crewlet import topics
from crewlet.agents.trust.insiders import from_insiders
from crewlet.broker.dead_letter_reads import cursor_of, event_of, head_of, letters_after
from crewlet.broker.port import CompanyBroker, DeadLetter, Subscription
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore, Chores
from crewlet.company import Company
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import DeadLetterStored, TaskAssigned
from crewlet.events.ids import derived_id, new_span
from crewlet.node.tasks.dead_letters import finish_interrupted_replays, row_of, summary_of
from crewlet.node.tasks.failure_marker import ANNOUNCED, FailureMarker
from crewlet.node.tasks.rows import TaskRows
from crewlet.storage.event_store.scope import mentions_in
from crewlet.turns.build import turn_event
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.messages.constituent import lenient_constituent_of
from crewlet.turns.settling.reflect_outbox import send_unsent

POLL_S: Final = 60.0
"""How often new dead letters are looked for, in case a broadcast was lost or a round failed."""

REPLAY_CHECK_S: Final = 300.0
"""How often to check for replays that a crash interrupted. It reads one row per dead letter."""

BROADCAST_LAG_S: Final = 1.0
"""The wait after a broadcast, which arrives before its dead letter can be read."""

NOTICE_TRACE: Final = "dead1e77"
"""The start of the trace id of the task that reports a dead letter to a seat.

Everything that such a notice causes inherits the trace. So if any of that becomes a dead letter
too, it is recognised and causes no further notice.
"""

log = structlog.get_logger(__name__)


class DeadLetterAlarm:
    """Announces dead letters while `run` runs, and finishes replays that a crash interrupted."""

    def __init__(
        self, company: Callable[[], Company], broker: CompanyBroker, queue: Publisher, clock: Clock
    ) -> None:
        self._company = company
        self._broker = broker
        self._queue = queue
        self._clock = clock
        self._failure_marker = FailureMarker(broker, clock)

    async def run(self, chores: Chores, lease: SeatLease) -> None:
        """Run until cancelled. The broker's broadcast of a new dead letter starts a round."""
        stored = asyncio.Event()
        subscription: Subscription | None = None

        async def announce() -> None:
            nonlocal subscription
            subscription = subscription or await self._broker.subscribe(
                topics.DEAD_LETTERS, lambda topic, body: stored.set()
            )
            await self.announce_new(lease)

        finish = partial(
            finish_interrupted_replays, self._broker, Ledger(self._broker.store), self._clock
        )
        announcing = Chore("dead-letters", announce, POLL_S, wake=stored, linger_s=BROADCAST_LAG_S)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(chores.run(announcing))
                group.create_task(chores.run(Chore("cut-replays", finish, REPLAY_CHECK_S)))
        finally:
            if subscription is not None:
                await subscription.close()

    async def announce_new(self, lease: SeatLease) -> None:
        """Announce the dead letters after the cursor, oldest first."""
        store = self._broker.store
        # Mark all their tasks as failed first, because a burst of letters takes long to announce.
        last = await self._failure_marker.catch_up()
        if last is None:
            return
        cursor = await ANNOUNCED.get(store)
        if cursor is not None and cursor.covers(last):
            return
        async with contextlib.aclosing(letters_after(self._broker, cursor)) as letters:
            async for letter in letters:
                if not lease.may_settle(self._clock.monotonic()):  # another node takes over
                    return
                await self._announce(letter)
                await ANNOUNCED.put(store, "", cursor_of(letter), check=False)

    async def _announce(self, letter: DeadLetter) -> None:
        """Publish the event about one dead letter, log it, and notify `dead_letters.to`.

        For a message of a seat's inbox, also mark its task as failed. The event's `continues` lists
        other tasks that were waiting for this message.
        """
        row = row_of(head_of(letter))
        failed_event = event_of(letter)
        id = derived_id(types.DEAD_LETTER_STORED, letter.id, letter.at.isoformat())
        summary = summary_of(letter)
        continues: tuple[str, ...] = ()
        if (
            failed_event is not None
            and row.handle
            and letter.mailbox == topics.inbox_of(row.handle)
        ):
            await self._failure_marker.mark(letter)
            tasks = TaskRows(self._broker.store, self._clock)
            waiting = await tasks.waiting_on(row.handle, failed_event)
            continues = tuple(one for one in waiting if one != failed_event.id)
            await self._send_to_reflection(row.handle, failed_event)
        from_notice = failed_event is not None and failed_event.trace.trace_id.startswith(
            NOTICE_TRACE
        )
        body = DeadLetterStored(
            letter_id=row.id,
            agent_role=row.handle,
            topic=row.topic,
            group=row.group,
            reason=row.reason,
            deliveries=row.deliveries,
            event_id=row.event_id,
            event_type=row.type,
            notified="" if from_notice else await self._notify(id, letter, summary),
            summary=summary,
            continues=continues or msgspec.UNSET,
        )
        trace = Trace.root() if failed_event is None else failed_event.trace.child()
        event = Event.new(types.DEAD_LETTER_STORED, id=id, at=letter.at, trace=trace, body=body)
        log.warning(
            "dead_letter_stored",
            id=row.id,
            seat=row.handle,
            topic=row.topic,
            reason=row.reason,
            hint=f"crewlet dlq show {row.id}",
        )
        await self._queue.publish(topics.event(event.type), event)

    async def _send_to_reflection(self, handle: str, failed_event: Event) -> None:
        """Send a finished turn to the seat's `reflect` mailbox, if its node died before that."""
        store = self._broker.store
        for ledger_row in (await Ledger(store).worked(handle, [failed_event.id])).values():
            await send_unsent(store, self._queue, handle, ledger_row)

    async def _notify(self, cause: str, letter: DeadLetter, summary: str) -> str:
        """Send a task to the seat of `dead_letters.to`. Return its handle, or '' if none got it."""
        handle = self._company().dead_letters_to
        if not handle:
            return ""
        id = derived_id(cause, "notice")
        text = (
            f"{summary}\n`crewlet dlq show {letter.id}` prints the message. Once the cause is "
            f"fixed, `crewlet dlq replay {letter.id}` delivers it again."
        )
        task = TaskAssigned(handle=handle, text=text, subject=f"Dead letter {letter.id}")
        if _is_from_outsider(letter, self._company()):
            task = msgspec.structs.replace(task, outsider=True)
        if root := _root_of(letter):
            task = msgspec.structs.replace(task, root=root)
        notice = Event.new(
            types.TASK_ASSIGNED,
            id=id,
            at=self._clock.now(),
            trace=Trace((NOTICE_TRACE + id.replace("-", ""))[:32], new_span()),
            payload={"recipient_handle": handle},
            body=task,
        )
        try:
            await self._queue.publish(topics.inbox(handle), notice)
        except NoMailbox:
            log.warning("dead_letter_notice_not_sent", id=letter.id, seat=handle)
            return ""
        return handle


def _root_of(letter: DeadLetter) -> str:
    """Return the conversation that the failed message serves, as `HANDLE/CONVERSATION`, or ''."""
    if (message := mentions_in(letter.body)) is None:
        return ""
    handle = topics.handle_of(letter.mailbox.topic)
    return f"{handle}/{message.conversation}" if handle and message.conversation else message.root


def _is_from_outsider(letter: DeadLetter, company: Company) -> bool:
    """Whether an outsider sent the dead message.

    The notice is then marked as an outsider's too, because its error may quote the outsider's text.
    """
    failed_event = event_of(letter)
    if failed_event is None or not topics.handle_of(letter.mailbox.topic):
        return False
    return not from_insiders(
        [turn_event(lenient_constituent_of(failed_event))], company, origin_was=True
    )
