"""What `integrations.VENDOR.poll` adds to a node: one poller for each vendor in the fleet."""

from __future__ import annotations

import asyncio
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from actors.fleet.lease import SeatLease
from actors.ports import BrokerError
from crewlet import sources, topics
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.company.sections.integrations import POLL_S, POLLED, PolledIntegration
from crewlet.errors import CrewletError
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import NotificationSkipped, RawWebhook
from crewlet.events.ids import derived_id
from crewlet.features.landing.polling.cursors import forget_unpolled
from crewlet.features.outbound.failure import PostFailed
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.sources.body import RECEIVED
from crewlet.sources.skip_reasons import SOURCE_DISCONNECTED

if TYPE_CHECKING:
    from crewlet.features.landing.polling.deliveries import Delivery
    from crewlet.features.landing.polling.poller import Thread
    from crewlet.features.landing.polling.received import Received
    from crewlet.features.outbound.api import VendorApi

GAP_S: Final = 5.0
"""A round that is this late follows a sleep or a fault, which may have lost webhooks."""

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    pollers = [VendorPoller(host, vendor) for vendor in POLLED]
    return Parts(
        singletons=tuple(Singleton(f"{p.vendor}-poller", p.run, when=p.settings) for p in pollers),
        follow=(partial(forget_unpolled, host.store), *(poller.follow for poller in pollers)),
    )


class VendorPoller:
    def __init__(self, host: Host, vendor: str) -> None:
        self.vendor = vendor
        self._host = host
        self._revised = asyncio.Event()
        self._start = host.clock.now()
        self._faults: dict[str, str] = {}
        self._caught_up: dict[str, datetime] = {}

    def settings(self, company: Company) -> PolledIntegration | None:
        found = company.integrations.of(self.vendor)
        return found if isinstance(found, PolledIntegration) else None

    async def follow(self, company: Company) -> None:
        self._start = self._host.clock.now()
        self._revised.set()  # it may have a new token

    async def run(self, lease: SeatLease) -> None:
        if (settings := self.settings(self._host.company())) and settings.secret:
            # The port may not be open yet, so the first poll does not close the gap.
            await asyncio.sleep(max(GAP_S, await self._poll(settings)))
        self._caught_up.clear()
        chore = Chore(f"{self.vendor}-poll", self._poll_once, self._every_s, wake=self._revised)
        await self._host.chores.run(chore)

    def _every_s(self) -> float:
        settings = self.settings(self._host.company())
        return POLL_S if settings is None else settings.every_s

    async def _poll_once(self) -> None:
        """The wait that the vendor asks for is part of the round, so that no revision ends it."""
        settings = self.settings(self._host.company())
        if settings is not None and (asked_s := await self._poll(settings)):
            await asyncio.sleep(asked_s)
            self._revised.set()  # the next round begins at once

    async def _poll(self, settings: PolledIntegration) -> float:
        """Return the seconds for which the vendor asks to be left alone."""
        from crewlet.features.landing.polling.received import Received
        from crewlet.features.outbound.api import VendorApi, open_client

        host = self._host
        login = f"Bearer {settings.token.reveal()}"
        url = host.company().posting.url(self.vendor)
        received = Received(host, self.vendor) if settings.secret else None
        for repo in settings.poll:
            began = host.clock.now()
            last = self._caught_up.pop(repo, None)
            has_gap = last is None or (began - last).total_seconds() > settings.every_s + GAP_S
            try:
                async with open_client(url) as http:
                    api = VendorApi(self.vendor, url, login, http, host.clock)
                    failed = await self._read(api, repo, received, has_gap=has_gap)
            except PostFailed as failure:
                fix = f"; check `integrations.{self.vendor}`" if failure.kind != "outage" else ""
                self._report(repo, f"{failure}{fix}")
                if failure.retry_after_s:
                    return min(max(failure.retry_after_s, settings.every_s), 3600.0)
            except (CrewletError, BrokerError) as error:
                log.warning("poll_not_stored", repo=repo, error=str(error))
            else:
                self._caught_up[repo] = began
                if failed:
                    self._report(repo, failed)
                else:
                    self._faults.pop(repo, None)
        return 0.0

    async def _read(
        self, api: VendorApi, repo: str, received: Received | None, *, has_gap: bool
    ) -> str:
        """Return which threads cannot be read, or ''. A repository's past wakes no seat."""
        from crewlet.features.landing.polling.failures import ThreadFailures
        from crewlet.features.landing.polling.poller import RepositoryPoller

        poller = RepositoryPoller(api, repo, self._host.store, self._host.clock)
        failures = ThreadFailures(api, repo)
        if (cursor := await poller.cursor()) is None:
            await poller.begin(self._start)
        elif received is None or has_gap or cursor.behind:
            await poller.poll(cursor, partial(self._publish_missed, received, api), failures)
        else:
            await poller.skip(cursor)
        return failures.summary()

    async def _publish_missed(
        self, received: Received | None, api: VendorApi, thread: Thread
    ) -> None:
        skew_s = api.skew.total_seconds()
        for one in filter(thread.is_news, thread.history):
            if received is None or not await received.has(one, skew_s, thread.cursor.since):
                await self._publish(one)
            thread.mark_done(one)

    async def _publish(self, one: Delivery) -> None:
        vendor = self.vendor
        now = self._host.clock.now()
        id = f"poll-{one.id}"
        headers = {f"x-{vendor}-event": one.event, f"x-{vendor}-delivery": id}
        headers[RECEIVED] = f"{now.timestamp():.3f}"
        body = sources.published(vendor, msgspec.json.encode(one.payload))
        event = Event.new(
            types.RAW_WEBHOOK,
            id=derived_id(vendor, id),
            at=now,
            trace=Trace.root(),
            source=vendor,
            body=RawWebhook.of(vendor, id, headers, body),
        )
        await self._host.queue.publish(topics.INBOUND, event)

    def _report(self, repo: str, reason: str) -> None:
        """Once for each cause. The next poll that works delivers what was missed."""
        if self._faults.get(repo) == reason:
            return
        self._faults[repo], vendor = reason, self.vendor
        log.warning("poll_failed", repo=repo, reason=reason)
        detail = f"{repo} cannot be polled: {reason}"
        body = NotificationSkipped(reason=SOURCE_DISCONNECTED, detail=detail, source_type=vendor)
        now = self._host.clock.now()
        kind = types.NOTIFICATION_SKIPPED
        self._host.queue.record_soon(
            Event.new(kind, at=now, trace=Trace.root(), source=vendor, body=body)
        )
