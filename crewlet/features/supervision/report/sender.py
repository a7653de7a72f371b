"""Sends the report at its time, each lasting alarm once, and reminders of questions on items."""

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog
from msgspec import Struct, field

from actors.fleet.lease import SeatLease
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.coordination.table import StoreTable
from crewlet.common.chores import try_each
from crewlet.company import cron
from crewlet.features.approvals.notify import Notifier
from crewlet.features.monitoring.alarms.feature import NodeAlarms
from crewlet.features.supervision.report import alerts, text
from crewlet.features.supervision.report.alerts import Alert, SentAlerts
from crewlet.features.supervision.report.reader import Reader
from crewlet.features.supervision.report.reminders import Reminded, remind
from crewlet.framework.feature import Host

MAX_ROUND_GAP_S: Final = 60.0

INCOMPLETE_WAIT: Final = timedelta(minutes=5)
"""How long a report is postponed while a part cannot be read.

The next report covers only its own period, so what this one misses is never reported.
"""

WITHOUT_STORE: Final = ("broker_away", "storage_full")
"""Alarms during which no node can hold the lease for sending, so each node sends its own."""

log = structlog.get_logger(__name__)


class Sent(Struct):
    """What was sent so far.

    The next report starts from the time `report`. `alerts` has the alarms, and `reminded` the
    questions.
    """

    report: datetime | None = None
    alerts: SentAlerts = field(default_factory=dict, name="told")
    reminded: Reminded = {}


SENT: Final = StoreTable(CONFIG, "report.sent", Sent, until="for good", erasure="no_text")


class Sender:
    """Sends notices in the rounds of a chore.

    `for_fleet` runs on the one node that has the lease. `for_node` runs on every node, in a second
    instance, for the alarms in WITHOUT_STORE.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._sent = Sent()
        self._stored = b""  # `_sent` as the store has it; empty until it is read
        self._previous_keys: set[str] = set()  # the keys of the alerts in the last round
        self._first_try: datetime | None = None  # when the report that is due was first read

    async def for_fleet(self, lease: SeatLease) -> None:
        """Send the report, the alarms and the reminders that are due.

        What was sent is stored afterwards, so a crash may repeat a notice but loses none.
        """
        if not self._stored:
            self._sent = await SENT.get(self._host.store) or Sent()
            self._stored = SENT.codec.encode(self._sent)
        steps = (self._report_if_due, self._send_alarms, self._remind)
        await try_each(partial(self._run_and_store, step, lease) for step in steps)

    async def _run_and_store(self, step: Callable[[], Awaitable[None]], lease: SeatLease) -> None:
        """Run one step if the lease still allows it, and store any change to what was sent."""
        if lease.may_start(self._host.clock.monotonic()):
            await step()
        if (row := SENT.codec.encode(self._sent)) != self._stored:
            await SENT.put(self._host.store, "", self._sent)
            self._stored = row

    async def for_node(self) -> None:
        """Send this node's own alarms about the broker, which need no lease."""
        if self._host.company().approvals.alarms_after_s:
            alarms = self._host.use(NodeAlarms).of_broker()
            await self._send_alerts([alerts.of_alarm(one) for one in alarms])

    async def _report_if_due(self) -> None:
        """Send the report if it is due. The first period begins when reports are turned on."""
        now = self._host.clock.now()
        if not self._host.company().approvals.report:
            self._sent.report = None
            self._first_try = None
        elif self._sent.report is None:
            self._sent.report = now
        elif (due := self._next_report()) is not None and due <= now:
            await self._send_report(self._sent.report)

    async def _send_report(self, since: datetime) -> None:
        """Send the report from `since` until now, or postpone it while it is incomplete."""
        report = await Reader(self._host, since).read()
        # What has closed meanwhile belongs to the next report.
        report.done = [row for row in report.done if row.at < report.until]
        self._first_try = self._first_try or report.until
        if not report.coverage.complete and report.until - self._first_try < INCOMPLETE_WAIT:
            log.info("report_postponed", missing=sorted(report.coverage.missing))
        elif await self._send("report", text.notice(report)):
            self._sent.report = report.until
            self._first_try = None

    async def _send_alarms(self) -> None:
        if self._host.company().approvals.alarms_after_s:
            reader = Reader(self._host, self._host.clock.now())
            report = await reader.read(history=False)
            # A node with such an alarm sends it itself. Its other alarms follow from that one, or
            # are sent when it is over.
            down = {one.node for one in reader.alarms if one.code in WITHOUT_STORE}
            alarms = (alerts.of_alarm(one) for one in reader.alarms if one.node not in down)
            await self._send_alerts([*alarms, *filter(None, map(alerts.of_need, report.needs_you))])

    async def _remind(self) -> None:
        self._sent.reminded = await remind(self._host, self._sent.reminded)

    async def _send_alerts(self, found: Sequence[Alert]) -> None:
        """Send the new alerts that have lasted long enough, in one notice."""
        now = self._host.clock.now()
        min_duration = timedelta(seconds=self._host.company().approvals.alarms_after_s)
        due = alerts.due(found, self._sent.alerts, self._previous_keys, now - min_duration)
        self._previous_keys = {key for one in found for key in one.keys}
        self._sent.alerts = alerts.remembered(self._sent.alerts, self._previous_keys, now)
        message = "\n\n".join(one.text for one in due)
        if due and await self._send("alarm", message, codes=[one.code for one in due]):
            self._sent.alerts |= {key: None for one in due for key in one.keys}

    async def _send(self, kind: str, message: str, **more: object) -> bool:
        """Send a notice in each configured way. Return whether at least one has worked.

        One is enough. If all had to work, a broken one would make the others repeat the notice.
        """
        errors = await self._host.use(Notifier).report(kind, "", message, more)
        if any(errors):
            log.warning("person_not_notified", kind=kind, error="; ".join(filter(None, errors)))
        return not all(errors)

    def _next_report(self) -> datetime | None:
        company = self._host.company()
        if not company.approvals.report or self._sent.report is None:
            return None
        times = cron.instants(company.approvals.report, company.timezone, self._sent.report)
        return next(times, None)

    def wait_s(self) -> float:
        """Return the seconds until the next round, which is sooner if a notice is due."""
        now = self._host.clock.now()
        until_report_s = ((self._next_report() or now) - now).total_seconds()
        settings = self._host.company().approvals
        waits = (MAX_ROUND_GAP_S, settings.alarms_after_s, settings.remind_s, until_report_s)
        return max(0.1, min(wait for wait in waits if wait > 0))
