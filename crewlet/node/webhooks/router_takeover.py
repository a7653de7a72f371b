"""Requeues the webhook deliveries that a dead node was routing, when its session has ended."""

from __future__ import annotations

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
"""The dead node's server may have been a leader. After the last try the ack window takes over."""

log = structlog.get_logger(__name__)


class RouterTakeover:
    """The broker does not say which node has a delivery, so those that live peers are routing are
    requeued too. That is safe: routing a delivery again publishes only duplicates."""

    def __init__(
        self, broker: CompanyBroker, cache: LeaseCache, clock: Clock, node_id: str
    ) -> None:
        self._broker = broker
        self._cache = cache
        self._clock = clock
        self._node_id = node_id
        self._tasks = Tasks()

    def node_died(self, node: str) -> None:
        """Only the first live router acts, because each requeue uses up a delivery attempt."""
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
