"""One node's part in `crewlet usage`, which shows tokens, cost and turns for each day.

Each node publishes its own usage to a shared log. A node that is asked answers from a copy of that
log, which has the usage of all nodes.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from actors.tasks import Tasks
from crewlet.common.chores import Chore
from crewlet.errors import CrewletError
from crewlet.features.monitoring.alarms.lasting import FailureTracker
from crewlet.features.spending.usage.answers import UsageArgs, UsageReport
from crewlet.features.spending.usage.days import ONE_DAY, first_kept, zone_of
from crewlet.features.spending.usage.publisher import UsagePublisher
from crewlet.features.spending.usage.table import UsageTable
from crewlet.framework.feature import Host
from crewlet.framework.operation import agent_of
from crewlet.storage.statelog.derived import DerivedCopy, DerivedLog
from crewlet.storage.statelog.refusals import BadParams

FIRST_PUBLISH_S: Final = 5.0
PUBLISH_EVERY_S: Final = 60.0
"""How often the node publishes its usage. The first time is after FIRST_PUBLISH_S."""
PUBLISH_WAIT_S: Final = 2.0
"""How long a read and a stop wait for the node to publish its own changes."""

CATCH_UP_WAIT_S: Final = 5.0
"""How long a read waits for the copy to catch up with the log."""


class Usage:
    """Publishes this node's usage, and reports that of the fleet.

    The copy of the log starts with the first read, so a node that is never asked keeps none.
    """

    def __init__(self, host: Host, log: DerivedLog, failure: FailureTracker) -> None:
        self._host = host
        self._log = log
        self._failure = failure
        self._publisher = UsagePublisher(
            log, host.vitals.record, host.node_id, lambda: host.company().timezone
        )
        self._table = UsageTable()
        self._copy = DerivedCopy(log, self._table)
        self._publishing = Tasks()
        self.chore = Chore(
            "usage",
            partial(self._publish_within, PUBLISH_EVERY_S),
            PUBLISH_EVERY_S,
            first_s=FIRST_PUBLISH_S,
        )

    async def stop(self) -> None:
        await self._copy.stop()
        await self._publish_within(PUBLISH_WAIT_S)
        await self._publishing.stop()

    async def report(self, args: UsageArgs) -> UsageReport:
        """Return the usage for the requested days, after publishing this node's latest.

        Raises BadParams for days that are out of range, and also ReadRefused and Refused.
        """
        self._log.check_level(args.read_level)
        company = self._host.company()
        today = self._host.clock.now().astimezone(zone_of(company.timezone)).date()
        first = first_kept(today)
        until = args.until or today
        if until < first:
            raise BadParams(f"usage is kept from {first} on, and {until} is earlier")
        since = max(first, args.since or until - (args.days - 1) * ONE_DAY)
        if since > until:
            raise BadParams(f"the first day, {since}, is after the last, {until}")
        self._copy.start(self._host.chores)
        await self._publish_within(PUBLISH_WAIT_S)
        current = await self._copy.catch_up(CATCH_UP_WAIT_S)
        # A removed seat may still have usage. Without any, `agent_of` refuses an unknown handle.
        if args.seat and not self._table.has_seat(args.seat):
            agent_of(company, args.seat)

        def unit_of(handle: str) -> str:
            seat = company.seat(handle)
            return "" if seat is None else "/".join(seat.unit_path)

        horizon = self._table.horizon()
        sums = await self._table.sums(args.by, since, until, args.seat, unit_of)
        return UsageReport(
            by=args.by,
            since=since,
            until=until,
            timezone=company.timezone,
            horizon=horizon,
            current=current,
            **sums._asdict(),
        )

    async def _publish_within(self, seconds: float) -> None:
        """Start a publication, and wait at most `seconds` for it. A slower one goes on.

        At most two exist at a time: one that runs, and one that waits and serves all later callers.
        """
        if self._host.settings.retention.mode != "normal":
            return
        if len(self._publishing) < 2:
            self._publishing.start(self._publish(), name="usage")
        await asyncio.wait(list(self._publishing), timeout=seconds)

    async def _publish(self) -> None:
        with suppress(CrewletError), self._failure.watching():
            try:
                await self._publisher.publish()
            except CrewletError:
                # A fleet that stops together loses its majority. The next start publishes the rest.
                if not self._host.vitals.is_stopping():
                    raise
