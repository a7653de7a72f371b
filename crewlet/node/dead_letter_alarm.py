"""The singleton that announces each dead letter: an event, a warning, and a task for a seat.

It reads the stored dead letters and keeps a cursor in the store, so it also announces one whose
node died right after storing it. Event ids derive from the dead letter, so a successor that repeats
a step adds no second turn.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from datetime import datetime
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from actors.fleet.lease import SeatLease
from actors.ports import BrokerError, Clock, NoMailbox
from crewlet import topics
from crewlet.agents.insiders import from_insiders
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.port import CompanyBroker, DeadLetter, Subscription
from crewlet.broker.queue import Publisher
from crewlet.company import Company
from crewlet.errors import CrewletError
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import DeadLetterStored, TaskAssigned
from crewlet.events.ids import derived_id, new_span
from crewlet.node.dead_letters import SEARCHED, event_of, row_of, summary_of
from crewlet.node.task_rows import TaskRows
from crewlet.turns.build import turn_event
from crewlet.turns.constituent import whatever_of
from crewlet.turns.ledger import Ledger
from crewlet.turns.reflect_outbox import send_unsent

CURSOR: Final = "dead_letters.announced"

POLL_S: Final = 60.0
"""Covers a lost broadcast and a failed pass."""

SETTLE_S: Final = 1.0
"""The broadcast of a dead letter arrives before the dead letter can be read."""

NOTICE_TRACE: Final = "dead1e77"
"""The start of a notice's trace id. Everything that the notice causes inherits the trace, so its
dead letters are recognised and cause no further notice."""

log = structlog.get_logger(__name__)


class Cursor(Struct, frozen=True):
    """The last dead letter that was announced."""

    position: int
    at: datetime

    def covers(self, letter: DeadLetter) -> bool:
        """The time is compared too, because positions restart if the stream is recreated."""
        return int(letter.id) <= self.position and letter.at <= self.at


class DeadLetterAlarm:
    """`run` is the singleton's task."""

    def __init__(
        self, company: Callable[[], Company], broker: CompanyBroker, queue: Publisher, clock: Clock
    ) -> None:
        self._company = company
        self._broker = broker
        self._queue = queue
        self._clock = clock

    async def run(self, lease: SeatLease) -> None:
        stored = asyncio.Event()
        subscription: Subscription | None = None
        try:
            while True:
                stored.clear()
                try:
                    subscription = subscription or await self._broker.subscribe(
                        topics.DEAD_LETTERS, lambda topic, body: stored.set()
                    )
                    await self.announce_new(lease)
                except (BrokerError, CrewletError) as error:
                    log.info("dead_letter_check_postponed", error=str(error))
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(POLL_S):
                        await stored.wait()
                    await asyncio.sleep(SETTLE_S)
        finally:
            if subscription is not None:
                await subscription.close()

    async def announce_new(self, lease: SeatLease) -> None:
        """Announce the dead letters after the cursor, oldest first."""
        for letter in await self._unannounced():
            if not lease.may_settle(self._clock.monotonic()):
                return
            await self._announce(letter)
            cursor = msgspec.json.encode(Cursor(int(letter.id), letter.at))
            await self._broker.store.put(CONFIG, CURSOR, cursor)

    async def _unannounced(self) -> list[DeadLetter]:
        """Read in growing steps, because each dead letter comes with its whole body."""
        limit = 1
        newest = await self._broker.dead_letters(1)
        if not newest:
            return []
        cursor = await self._cursor()
        while True:
            new = [one for one in newest if cursor is None or not cursor.covers(one)]
            if len(new) < limit or limit >= SEARCHED:
                return new[::-1]
            limit *= 4
            newest = await self._broker.dead_letters(limit)

    async def _cursor(self) -> Cursor | None:
        entry = await self._broker.store.get(CONFIG, CURSOR)
        try:
            return None if entry is None else msgspec.json.decode(entry.value, type=Cursor)
        except msgspec.MsgspecError:
            return None

    async def _announce(self, letter: DeadLetter) -> None:
        row = row_of(letter)
        dead = event_of(letter)
        id = derived_id(types.DEAD_LETTER_STORED, letter.id, letter.at.isoformat())
        summary = summary_of(letter)
        continues: tuple[str, ...] = ()
        if dead is not None and row.handle and letter.mailbox == topics.inbox_of(row.handle):
            tasks = TaskRows(self._broker.store, self._clock)
            await tasks.mark_dead(row.handle, dead, summary, letter.id)
            waiting = await tasks.waiting_on(row.handle, dead)
            continues = tuple(one for one in waiting if one != dead.id)
            await self._reflect(row.handle, dead)
        from_notice = dead is not None and dead.trace.trace_id.startswith(NOTICE_TRACE)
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
        trace = Trace.root() if dead is None else dead.trace.child()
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

    async def _reflect(self, handle: str, dead: Event) -> None:
        """A node can die after the last attempt has finished, and before it is reflected."""
        store = self._broker.store
        for worked in (await Ledger(store).worked(handle, [dead.id])).values():
            await send_unsent(store, self._queue, handle, worked)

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
        if _is_outsiders(letter, self._company()):
            task = msgspec.structs.replace(task, outsider=True)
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


def _is_outsiders(letter: DeadLetter, company: Company) -> bool:
    """A handler's error can quote the message, and the notice has that error."""
    dead = event_of(letter)
    if dead is None or not topics.handle_of(letter.mailbox.topic):
        return False
    return not from_insiders([turn_event(whatever_of(dead))], company, origin_was=True)
