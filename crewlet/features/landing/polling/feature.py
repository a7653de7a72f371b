"""What `integrations.VENDOR.poll` adds to a node: one poller for each vendor in the fleet.

A poller reads a repository's changes and publishes them as if they were webhooks. If real webhooks
are set up too (the integration has a `secret`), it publishes only those that were missed.
"""

import asyncio
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from actors.fleet.lease import SeatLease
from actors.ports import BrokerError
from actors.retry import level_of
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
    from crewlet.features.landing.polling.received import ReceivedWebhooks
    from crewlet.features.outbound.api import VendorApi

GAP_S: Final = 5.0
"""If a round is this many seconds late, webhooks may have been lost, as during a suspend."""

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    pollers = [VendorPoller(host, vendor) for vendor in POLLED]
    return Parts(
        singletons=tuple(Singleton(f"{p.vendor}-poller", p.run, when=p.settings) for p in pollers),
        follow=(partial(forget_unpolled, host.store), *(poller.follow for poller in pollers)),
    )


class VendorPoller:
    """Polls the repositories of one vendor. `run` is a singleton.

    `_caught_up` has the start of each repository's last good poll, and `_faults` the last error
    that was reported for it.
    """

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
            # The node's port for webhooks may not be open yet, so more may be lost after this
            # poll. Clearing `_caught_up` below makes the next one look for them.
            await asyncio.sleep(max(GAP_S, await self._poll(settings)))
        self._caught_up.clear()
        chore = Chore(f"{self.vendor}-poll", self._poll_once, self._every_s, wake=self._revised)
        await self._host.chores.run(chore)

    def _every_s(self) -> float:
        settings = self.settings(self._host.company())
        return POLL_S if settings is None else settings.every_s

    async def _poll_once(self) -> None:
        """Poll, and then wait if the vendor has asked for a pause.

        That wait is inside the round, so that a new revision, which wakes the chore, cannot cut it
        short.
        """
        settings = self.settings(self._host.company())
        if settings is not None and (asked_s := await self._poll(settings)):
            await asyncio.sleep(asked_s)
            self._revised.set()  # the next round begins at once

    async def _poll(self, settings: PolledIntegration) -> float:
        """Poll each repository. Return the seconds that the vendor asks us to wait, or 0."""
        from crewlet.features.landing.polling.received import ReceivedWebhooks
        from crewlet.features.outbound.api import VendorApi, open_client

        host = self._host
        login = f"Bearer {settings.token.reveal()}"
        url = host.company().posting.url(self.vendor)
        received = ReceivedWebhooks(host, self.vendor) if settings.secret else None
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
                log.log(level_of(error), "poll_not_stored", repo=repo, error=str(error))
            else:
                self._caught_up[repo] = began
                if failed:
                    self._report(repo, failed)
                else:
                    self._faults.pop(repo, None)
        return 0.0

    async def _read(
        self, api: VendorApi, repo: str, received: ReceivedWebhooks | None, *, has_gap: bool
    ) -> str:
        """Poll one repository. Return a text on the threads that cannot be read, or ''.

        The first poll only stores a cursor, so that the repository's past wakes no seat. With
        webhooks (`received`), the threads are read only if some may have been lost.
        """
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
        self, received: ReceivedWebhooks | None, api: VendorApi, thread: Thread
    ) -> None:
        """Publish the thread's new events, except those that have arrived as webhooks."""
        skew_s = api.skew.total_seconds()
        for one in filter(thread.is_new, thread.history):
            if received is None or not await received.has(one, skew_s, thread.cursor.since):
                await self._publish(one)
            thread.mark_done(one)

    async def _publish(self, one: Delivery) -> None:
        """Publish a polled event as a webhook. Its id is the same in every poll."""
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
        """Log and record that a repository cannot be polled, unless the reason is the last one.

        Nothing is lost: the next poll that works delivers what was missed.
        """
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
