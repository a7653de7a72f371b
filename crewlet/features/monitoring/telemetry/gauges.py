"""A node's metrics. Counters rise as it publishes events, and gauges are read on demand.

Each node reports only its own seats, so that a sum over nodes counts everything once. What belongs
to no node (dead letters, seats without a node, the router's mailbox) is reported by the live node
with the lowest id.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Final

from actors.tasks import cancel_and_wait
from crewlet.common.chores import Chore
from crewlet.common.version import __version__
from crewlet.features.monitoring.alarms import CODES
from crewlet.features.monitoring.alarms.facts import Backlog, FleetFacts
from crewlet.features.monitoring.alarms.feature import NodeAlarms
from crewlet.features.monitoring.telemetry import instruments as names
from crewlet.features.monitoring.telemetry.metrics import Counts, Values
from crewlet.framework.feature import Fleet, Host
from crewlet.storage.statelog.status import CopyStatus

if TYPE_CHECKING:
    from opentelemetry.metrics import Meter

    from crewlet.features.monitoring.alarms.survey import Mail

REFRESH_S: Final = 15.0
"""How often the gauges are read for OTLP, whose exporter cannot wait for the event loop."""


class NodeMetrics:
    """Counts the events that the node publishes, and holds the last reading of the gauges.

    With an OpenTelemetry `meter`, a background task refreshes the gauges. Otherwise each scrape
    does.
    """

    def __init__(self, host: Host, meter: Meter | None, alarms: NodeAlarms) -> None:
        self.counts = Counts()
        self._host = host
        self._alarms = alarms
        self._gauges: Values = {}
        self._reading: asyncio.Task[None] | None = None
        if meter is not None:
            from crewlet.features.monitoring.telemetry.meter import connect

            self.counts.forward = connect(meter, host.node_id, self._all_values)

    def _all_values(self) -> Values:
        """Return all gauges and counters.

        The exporter's thread calls this too. That is safe, because `dict.copy` is atomic, and
        `_gauges` is replaced and never changed.
        """
        counters = {one: series.copy() for one, series in self.counts.counters.items()}
        return {**self._gauges, **counters}

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        try:
            async with AsyncExitStack() as owner:
                if self.counts.forward is not None:
                    self._host.chores.start(Chore("gauges", self._refresh, REFRESH_S), owner)
                yield
        finally:
            await cancel_and_wait(self._reading)
            # Keep the counters for the last export. The gauges of a stopped node would be wrong.
            self._gauges = self._totals()

    async def exposition(self) -> bytes:
        """Return the answer to a Prometheus scrape."""
        from crewlet.features.monitoring.telemetry.prometheus import exposition

        await self._refresh()
        return exposition(self._all_values(), self.counts.histograms)

    async def _refresh(self) -> None:
        """Read the gauges. Calls that overlap share one reading."""
        if self._reading is None or self._reading.done():
            self._reading = asyncio.create_task(self._take_reading())
        await asyncio.shield(self._reading)

    async def _take_reading(self) -> None:
        host = self._host
        survey = self._alarms.survey
        mail = await survey.mail()
        node_facts, fleet, states = await asyncio.gather(
            survey.of_node(mail, ages=True),
            self._fleet_facts(mail),
            survey.states(survey.seats_of(host.node_id)),
        )
        seats = Counter({"idle": 0, "working": 0, **Counter(states.values())})
        alarms = list(self._alarms.of_node(node_facts))
        backlogs = list(node_facts.backlogs or ())
        shared: Values = {}
        if fleet is not None:
            unowned = (seat.handle for seat in survey.seats_of(None))
            seats.update(
                "unplaceable" if one in fleet.unplaceable else "no_owner" for one in unowned
            )
            alarms += self._alarms.of_fleet(fleet)
            backlogs += fleet.backlogs
            shared = {names.DEAD_LETTERS: {(): fleet.dead.count if fleet.dead else 0}}
        raised = Counter(alarm.code for alarm in alarms)
        self._gauges = {
            **self._totals(),
            **shared,
            **({} if mail is None else self._mail_gauges(backlogs)),
            **_state_log_gauges(node_facts.copies),
            names.SEATS: {(state,): count for state, count in seats.items()},
            names.RUNNING: {(): len(node_facts.turns)},
            names.RECORD_SIZE: {(): node_facts.record.bytes},
            names.ALARM: {(code,): raised[code] for code in CODES},
            names.INFO: {(host.node_id, host.company().name, __version__): 1},
        }

    async def _fleet_facts(self, mail: Mail | None) -> FleetFacts | None:
        """Return None unless this node reports for the fleet."""
        if mail is None or not await reports_for_fleet(self._host.fleet, self._host.node_id):
            return None
        return await self._alarms.survey.of_fleet(mail, ages=True)

    def _mail_gauges(self, backlogs: Sequence[Backlog]) -> Values:
        now = self._host.clock.now()
        oldest = min((one.oldest for one in backlogs if one.oldest is not None), default=now)
        return {
            names.WAITING: {(): sum(one.waiting for one in backlogs)},
            names.IN_FLIGHT: {(): sum(one.in_flight for one in backlogs)},
            names.OLDEST: {(): max(0.0, (now - oldest).total_seconds())},
        }

    def _totals(self) -> Values:
        """Return the counters that other parts of the node keep."""
        vitals = self._host.vitals
        logs = self._host.state_logs
        record = vitals.record.health()
        return {
            names.REFUSED: {(row.source, row.code): row.count for row in vitals.refusals.rows()},
            names.WRITTEN: {(): record.written},
            names.DROPPED: {(): record.dropped},
            names.READS: {(): vitals.history.reads},
            names.PARTIAL: {(): vitals.history.partial},
            names.LOG_READS: {**logs.reads},
            names.LOG_WRITES: {**logs.writes},
        }


def _state_log_gauges(copies: Sequence[CopyStatus]) -> Values:
    """Return the gauges of the state logs. An unknown one is left out, since 0 looks healthy."""
    return {
        names.LOG_SERVING: {(one.domain,): int(not one.refusal) for one in copies},
        names.LOG_SEQUENCE: {(one.domain,): one.seq for one in copies},
        names.LOG_LAG: {(one.domain,): one.lag for one in copies if one.lag is not None},
        names.LOG_RETAINED: {(one.domain,): one.retained for one in copies},
        names.LOG_SIZE: {(one.domain,): one.bytes for one in copies if one.ceiling},
        names.LOG_CEILING: {(one.domain,): one.ceiling for one in copies if one.ceiling},
    }


async def reports_for_fleet(fleet: Fleet, node_id: str) -> bool:
    """Whether this is the live node with the lowest id."""
    live = (id for id, state in (await fleet.states()).items() if state not in ("silent", "gone"))
    return min(live, default="") == node_id
