"""Builds the parts that connect a node's state logs to its seats and to people."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from crewlet.approvals.notify import Notifier
from crewlet.company import Company
from crewlet.coordination.store import Store
from crewlet.outbound import Poster
from crewlet.queue import Publisher
from crewlet.statelog.service import StateLogService
from crewlet.wakes.costs import ItemCosts
from crewlet.wakes.duty import WakeDuty
from crewlet.wakes.people import PeopleNotices


class NodeWakes:
    """Create it before the service runs a domain. `folder` is that of the company file."""

    def __init__(
        self,
        service: StateLogService,
        company: Callable[[], Company],
        queue: Publisher,
        store: Store,
        folder: Path,
    ) -> None:
        notifier = Notifier(company, folder.absolute(), Poster(company, service.clock))
        self._notices = PeopleNotices(company, notifier)
        self.duty = WakeDuty(service, company, queue, store, self._notices.add)
        self.costs = ItemCosts(service)
        queue.add_listener(self.costs.on_event)

    async def stop(self) -> None:
        """Call it while the service still runs, so that the last costs are recorded."""
        await self.costs.stop()
        await self._notices.stop()
