"""Runs on one node of the fleet, and announces the changes of the tracker and the pages.

It is the singleton `worker:wakes`. It has one feed (feed.py) for each log, and runs the tasks that
features add beside them.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from actors.fleet.lease import SeatLease
from crewlet.broker.coordination.store import Store
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore, Chores
from crewlet.company import Company
from crewlet.features.work.wakes.feed import Amend, Listener, WakeFeed
from crewlet.framework.feature import Singleton
from crewlet.sources.native import NAMES, Delivery
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.service import StateLogService

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica

CHECK_COPIES_S: Final = 15.0
"""A copy that does not follow its log at two checks in a row makes the singleton move."""

log = structlog.get_logger(__name__)


class WakeSingleton:
    """Owns the feeds. Create it before the service starts any copy of a log.

    `published` is called with each delivery that a feed has sent. `hand_off` moves the singleton to
    another data node, if there is one. Features add to `tasks` what should run beside the feeds,
    under the same lease.
    """

    def __init__(
        self,
        service: StateLogService,
        company: Callable[[], Company],
        queue: Publisher,
        store: Store,
        published: Callable[[Delivery], Awaitable[None] | None],
        hand_off: Callable[[], Awaitable[None]],
    ) -> None:
        self._hand_off = hand_off
        self.tasks: list[Singleton] = []
        self._stuck: set[str] = set()
        self._service = service
        self._feeds = {
            name: WakeFeed(name, company, queue, store, service.clock, published) for name in NAMES
        }
        service.add_companion(self._companion)

    async def run(self, chores: Chores, lease: SeatLease) -> None:
        """The singleton's task."""
        self._stuck = set()
        feeds = [feed.chore(lease) for feed in self._feeds.values()]
        others = [one.chore(lease, self._service.clock) for one in self.tasks]
        async with asyncio.TaskGroup() as group:
            for chore in (*feeds, *others):
                group.create_task(chores.run(chore))
            await chores.run(
                Chore("stuck-wakes", self._check_copies, CHECK_COPIES_S, first_s=CHECK_COPIES_S)
            )

    def amend_with(self, source: str, amend: Amend) -> None:
        self._feeds[source].amend = amend

    def listen_to(self, source: str, listener: Listener) -> None:
        self._feeds[source].listeners.append(listener)

    async def has_published_all(self) -> bool:
        return all([await feed.has_published_all() for feed in self._feeds.values()])

    async def _check_copies(self) -> None:
        """Move the singleton to another node if a copy here is stuck at two checks in a row.

        Reads fall back to other nodes' copies, but the feed cannot. Without the move, no seat would
        be woken.
        """
        before = self._stuck
        names = (domain.name for domain in self._service.domains())
        self._stuck = {name for name in names if name in self._feeds and not self._follows(name)}
        if self._stuck & before:
            log.warning("wakes_stuck", domains=sorted(self._stuck), hint="crewlet retention status")
            await self._hand_off()

    def _follows(self, name: str) -> bool:
        if (replica := self._feeds[name].replica) is None:
            return False
        health = replica.health()
        return health.following and not (health.halted or health.stalled or health.wrong_stream)

    async def read_retained(self, source: str, position: str) -> bytes:
        """Return the body of the delivery for a record that was retained. Raises NotApplied."""
        delivery = await self._feeds[source].late_delivery(Position.parse(position))
        return msgspec.json.encode(delivery)

    def _companion(self, replica: Replica) -> _Attachment | None:
        feed = self._feeds.get(replica.domain.name)
        return None if feed is None else _Attachment(feed, replica)


class _Attachment:
    """Gives a feed its replica while that runs."""

    def __init__(self, feed: WakeFeed, replica: Replica) -> None:
        self._feed = feed
        self._replica = replica

    async def start(self) -> None:
        self._replica.add_listener(self._feed.changed.set)
        self._feed.replica = self._replica
        self._feed.changed.set()

    async def stop(self) -> None:
        self._feed.replica = None
        self._feed.changed.set()
