"""Requeues the webhook deliveries that a dead node was routing, when its session has ended."""

import asyncio
from typing import Final

import structlog

from actors.fleet.spec import member_of
from actors.machines.lease_cache import LeaseCache
from actors.ports import BrokerError, Clock
from actors.tasks import Tasks
from crewlet import topics
from crewlet.broker.port import CompanyBroker

TRIES: Final = 10
RETRY_S: Final = 1.0
"""The pause between tries, since the dead node's server may have been a leader.

After the last try, the deliveries come back when their ack window ends.
"""

log = structlog.get_logger(__name__)


class RouterTakeover:
    """Requeues the router's in-flight deliveries after a node has died.

    The broker does not say which node has a delivery, so those that live peers are routing are
    requeued too. That is safe: routing a delivery again publishes only duplicates.
    """

    def __init__(
        self, broker: CompanyBroker, cache: LeaseCache, clock: Clock, node_id: str
    ) -> None:
        self._broker = broker
        self._cache = cache
        self._clock = clock
        self._node_id = node_id
        self._tasks = Tasks()

    def node_died(self, node: str) -> None:
        """Start the requeue if this node has the lowest id among the live routers.

        Only one node does it, because each requeue uses up one of a delivery's attempts.
        """
        members = map(member_of, self._cache.live(self._clock.monotonic()))
        routers = [one.id for one in members if not one.roles or "ingress" in one.roles]
        if min((id for id in routers if id != node), default=node) == self._node_id:
            self._tasks.start(self._requeue(node))

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _requeue(self, node: str) -> None:
        mailbox = topics.inbound()
        for _ in range(TRIES):
            try:
                if in_flight := await self._broker.outstanding(mailbox):
                    count = await self._broker.reclaim(mailbox, only=in_flight)
                    log.info("deliveries_taken_over", node=node, deliveries=count)
            except BrokerError:
                await asyncio.sleep(RETRY_S)
            else:
                return
