"""Records the costs of turns whose node died before it could write them to their items.

A periodic sweep reads the broker's recent events and writes each turn's cost. It uses the same
operation id as the turn's own node, so a cost that is already on the log is not added again.
"""

from collections.abc import AsyncIterator
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from actors.fleet.lease import SeatLease
from actors.ports import Clock
from crewlet import topics
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.port import CompanyBroker
from crewlet.broker.retained import RetainsEvents
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import Event, types
from crewlet.events.envelope import decode
from crewlet.features.work.tracker.costs.killed_attempts import (
    CRASH_SIGN_TYPES,
    EVENT_TYPES,
    INTERRUPTED,
    suggests_crash,
    uncounted,
)
from crewlet.features.work.tracker.costs.recording import ItemCosts, chargeable

SWEEP_S: Final = 60.0
MIN_AGE: Final = timedelta(seconds=30)
"""A turn that ended more recently than this is left to its own node."""
FIRST_WINDOW: Final = timedelta(days=1)
"""How far back the first sweep reads, and how far the search for killed attempts does."""
SWEPT_UNTIL: Final = StoreTable(
    CONFIG, "wakes.costs", datetime, until="for good", erasure="no_text"
)
"""The time up to which all turns have been swept. If it is too early, work is only repeated."""


class LostCosts:
    def __init__(self, costs: ItemCosts, broker: CompanyBroker, clock: Clock) -> None:
        self._costs = costs
        self._broker = broker
        self._clock = clock

    async def run(self, lease: SeatLease) -> None:
        if isinstance(self._broker, RetainsEvents) and self._costs.is_on():
            await self._sweep(self._broker)

    async def _sweep(self, broker: RetainsEvents) -> None:
        """Record the costs of the turns that ended since the last sweep, and of killed attempts.

        An attempt that was killed has no end event. Its cost is taken from the events of its
        phases.
        """
        until = self._clock.now() - MIN_AGE
        has_swept_any = False
        since = await SWEPT_UNTIL.get(self._broker.store) or until - FIRST_WINDOW
        ended: set[str] = set()
        async for event in _events(broker, since, types.AGENT_TURN_COMPLETED):
            ended.add(event.value("turn_id", str, ""))
            if since <= event.timestamp < until:
                has_swept_any = True
                with suppress(CorruptEvent):
                    if chargeable(event) and (error := await self._costs.append(event)):
                        raise StoreUnavailable(error)
        # A whole day is read only after a sign of a crash.
        if any(
            [suggests_crash(one, ended) async for one in _events(broker, since, *CRASH_SIGN_TYPES)]
        ):
            has_swept_any = True
            day = [one async for one in _events(broker, since - FIRST_WINDOW, *EVENT_TYPES)]
            for key, event in uncounted(day):
                if error := await self._costs.charge(key, event, INTERRUPTED):
                    raise StoreUnavailable(error)
        if has_swept_any:  # an idle company writes nothing
            await SWEPT_UNTIL.put(self._broker.store, "", until, check=False)


async def _events(broker: RetainsEvents, since: datetime, *kinds: str) -> AsyncIterator[Event]:
    """Yield the events of these types that the broker still has, one type after the other."""
    # Starts are read before ends, so that an attempt which ends meanwhile does not look killed.
    for kind in reversed(kinds):
        async for page in broker.retained(topics.event(kind), since):
            for body in page:
                with suppress(CorruptEvent):
                    yield decode(body)
