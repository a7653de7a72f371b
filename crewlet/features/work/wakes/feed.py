"""Announces each change of the tracker or the pages to the router, in the order of their log.

Each record of the log is delivered like a webhook, and the router wakes the seats that
it concerns. One node runs the feed, and stores how far it has come in a cursor. A delivery's id
derives from its record's position, and so does the id of each notification. So if another node
publishes a record again after a crash, it starts no second turn.

If this node cannot apply a record, as when a later release wrote it, its copy retains the record
unapplied. The feed waits at such a record for up to MAX_UNAPPLIED_WAIT, to keep the order. Then it
publishes an empty delivery for it, which becomes a dead letter, and goes on. After an upgrade, the
replay of that dead letter gets its wakes from `late_delivery`.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from actors.fleet.lease import SeatLease
from actors.ports import Clock
from crewlet import topics
from crewlet.broker.coordination.store import Store
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.errors import CrewletError
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import RawWebhook
from crewlet.events.ids import derived_id
from crewlet.features.work.wakes.cursor import Cursor, Superseded
from crewlet.features.work.wakes.delivery import concerns_a_seat, delivery_of
from crewlet.sources.native import Delivery
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.position import NEVER, Offset, Position

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica
    from crewlet.storage.statelog.domain import Tables
    from crewlet.storage.statelog.schema import StoredWakes

type Amend = Callable[[Delivery, StoredWakes, Tables], Delivery]
"""Adds details to a delivery from the tables of the copy.

They cannot be stored with the record's wakes, which must be equal in all releases.
"""

type Listener = Callable[[Delivery], Awaitable[None]]
"""Gets each delivery at least once, also one for no seat. If it raises, the feed tries again."""

BATCH_SIZE: Final = 64

MAX_UNAPPLIED_WAIT: Final = timedelta(hours=1)
"""How long after its append a record that this node cannot apply holds back later wakes."""

RETRY_S: Final = 1.0

SAVE_CURSOR_S: Final = 15.0
"""How long the stored cursor may stay behind records that woke no seat."""

log = structlog.get_logger(__name__)


class NotApplied(CrewletError):
    """This node cannot tell yet which seats a record wakes."""

    code = "not_applied"
    blame = "node"


class WakeFeed:
    """The feed of the source `name`. `published` is called with each delivery that it has sent.

    Its owner sets `replica` to the node's copy of the log, or None while there is none. It sets the
    event `changed` when that copy has new records.
    """

    def __init__(
        self,
        name: str,
        company: Callable[[], Company],
        queue: Publisher,
        store: Store,
        clock: Clock,
        published: Callable[[Delivery], Awaitable[None] | None],
    ) -> None:
        self.name = name
        self.replica: Replica | None = None
        self.amend: Amend | None = None
        self.listeners: list[Listener] = []
        self.changed = asyncio.Event()
        self._company = company
        self._queue = queue
        self._store = store
        self._clock = clock
        self._published = published
        self._published_through: Offset = NEVER
        self._reported: Position | None = None

    def chore(self, lease: SeatLease) -> Chore:
        """Return the chore that publishes new records, until another node takes the cursor over."""

        async def publish() -> None:
            cursor = Cursor(self._store, self.name, lease.fence.revision, lease.fence.resource)
            with suppress(Superseded):
                await self._follow(lease, cursor)
            await asyncio.Event().wait()  # the singleton is about to be stopped

        return Chore(f"{self.name}-wakes", publish, RETRY_S, runs_until_cancelled=True)

    async def has_published_all(self) -> bool:
        """Whether this node's feed has passed the last record of its copy."""
        return (
            self.replica is None or not (await self.replica.wakes(self._published_through, 1)).rows
        )

    async def _follow(self, lease: SeatLease, cursor: Cursor) -> None:
        """Publish batches as records arrive, while this node has a copy.

        The cursor is saved at once after a delivery, and otherwise within SAVE_CURSOR_S.
        """
        while self.replica is None:
            self.changed.clear()
            await self.changed.wait()
        self._published_through = saved = await cursor.advance()
        saved_at = self._clock.monotonic()
        while (replica := self.replica) is not None:
            self.changed.clear()
            sent, wait_s = await self._publish_batch(replica, lease)
            if self._published_through != saved:
                left_s = saved_at + SAVE_CURSOR_S - self._clock.monotonic()
                if sent or left_s <= 0:
                    self._published_through = saved = await cursor.advance(self._published_through)
                    saved_at = self._clock.monotonic()
                else:
                    wait_s = left_s if wait_s is None else min(wait_s, left_s)
            with suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await self.changed.wait()

    async def _publish_batch(self, replica: Replica, lease: SeatLease) -> tuple[bool, float | None]:
        """Publish the deliveries of the next records, up to the first retained one.

        Return whether anything was sent, and the seconds after which to look again. None means to
        wait for the next record.
        """
        if not replica.health().following:
            # A restored broker has an older cursor and ledger, so seats would hear wakes twice.
            return False, RETRY_S
        page = await replica.wakes(self._published_through, BATCH_SIZE)
        sent = False
        retained = page.first_retained
        ready = [row for row in page.rows if retained is None or row.position < retained]
        for row in ready:
            if not lease.may_settle(self._clock.monotonic()):
                return sent, RETRY_S
            delivery = await self._delivery_of(replica, row)
            for listener in self.listeners:
                await listener(delivery)
            if concerns_a_seat(self.name, delivery, self._company()):
                await self._publish(delivery, moment(row.at_us))
                if isinstance(result := self._published(delivery), Awaitable):
                    await result
                sent = True
            self._published_through = row.position.offset
        if len(ready) == BATCH_SIZE:
            return sent, 0.0
        if retained is None:
            self._published_through = max(self._published_through, page.position.offset)
            return sent, None
        # The next record is one that this node cannot apply.
        appended = moment(page.retained_at_us)
        if (left_s := (appended + MAX_UNAPPLIED_WAIT - self._clock.now()).total_seconds()) > 0:
            self._report_held(retained, left_s)
            return sent, max(left_s, RETRY_S)
        # The router makes this delivery, which has no changes, a dead letter that can be replayed.
        await self._publish(Delivery(position=str(retained)), appended)
        self._published_through = retained.offset
        return True, 0.0

    async def _delivery_of(self, replica: Replica, row: StoredWakes) -> Delivery:
        delivery = delivery_of(self.name, row.position, row.by, row.wakes, self._company())
        if self.amend is None:
            return delivery
        return await replica.look_up(partial(self.amend, delivery, row))

    def _report_held(self, retained: Position, left_s: float) -> None:
        if self._reported != retained:
            self._reported = retained
            log.warning(
                "wakes_held",
                position=str(retained),
                for_s=round(left_s),
                hint="this node cannot apply that record; upgrade it",
            )

    async def _publish(self, delivery: Delivery, at: datetime) -> None:
        headers = {"content-type": "application/json"}
        raw = RawWebhook.of(self.name, delivery.position, headers, msgspec.json.encode(delivery))
        event = Event.new(
            types.RAW_WEBHOOK,
            id=derived_id(self.name, delivery.position),
            at=at,
            trace=Trace.root(),
            source=self.name,
            body=raw,
        )
        await self._queue.publish(topics.INBOUND, event)

    async def late_delivery(self, position: Position) -> Delivery:
        """Return the delivery of a record that was retained. Raises NotApplied."""
        if (replica := self.replica) is None:
            raise NotApplied(f"this node has no copy of {self.name} to read {position} from")
        page = await replica.wakes((position.generation, position.seq - 1), 1)
        if page.first_retained == position or page.position.offset < position.offset:
            raise NotApplied(
                f"this node cannot apply the record at {position}, so its wakes are unknown; "
                "upgrade the node, then replay this dead letter"
            )
        for row in page.rows:
            if row.position == position:
                return await self._delivery_of(replica, row)
        return Delivery(position=str(position))
