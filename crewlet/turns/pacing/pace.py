"""Lets the turns of a seat with `rate` or `background` wait until they may start.

`rate` limits a seat's turns in a period, such as ten a minute. `background` keeps a seat from
taking the last of the node's slots for running turns.

A turn waits here before its delivery attempt is recorded, and before the stages of its pipeline. So
a hold, a hand-off or a crash during the wait uses up no attempt, and the stages see what people
have decided meanwhile.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog

from actors.delivery import Partition
from actors.ports import Clock
from actors.retry import level_of
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.common.wording import counted
from crewlet.company import Company
from crewlet.company.sections.pace import Rate
from crewlet.errors import StoreUnavailable
from crewlet.turns.pacing.admission import Admission, AdmissionQueue, Limit
from crewlet.turns.pacing.rate_window import RateWindow
from crewlet.turns.running import TurnRegistry

KEPT_SLOTS: Final = 4
"""How many free slots of a node are kept from background turns."""

SHORTEST_TIMER_S: Final = 0.001
"""The shortest timer. One that fires a little early would otherwise be set again in a spin."""

STORED_RATE_GAP_S: Final = 1.0
"""A rate that leaves at least this long for each turn stores its starts for the next owner.

 That costs at most one write a second on average.
"""

STARTS: Final = StoreTable(
    Bucket("starts", age_s=24 * 3600.0, log=OWNERSHIP),
    "{handle}",
    list[tuple[datetime, int]],
    erasure="no_text",
)
"""The starts in the last period of a slow rate, as (time, count). No period is over a day."""

log = structlog.get_logger(__name__)


class _SeatRate:
    """The limit for one seat's rate.

    `rate` returns the rate in the current company file, or None if the seat has none. `advance`
    admits the waiting turns that fit by now.
    """

    def __init__(
        self, rate: Callable[[], Rate | None], advance: Callable[[], None], clock: Clock
    ) -> None:
        self.rate = rate
        self.window = RateWindow(clock.monotonic())
        self.limit = Limit(self._check_rate)
        self.storing = asyncio.Lock()
        self._advance = advance
        self._clock = clock
        self._timer: asyncio.TimerHandle | None = None

    def wait_s(self) -> float:
        if (rate := self.rate()) is None:
            return 0.0
        return self.window.wait_s(rate, self._clock.monotonic(), self.limit.admitted)

    def _check_rate(self) -> bool:
        """Return True if a turn may start now. Otherwise set a timer for when one may."""
        if self._timer is not None:
            self._timer.cancel()
        if 0 < (wait_s := self.wait_s()) < math.inf:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(max(wait_s, SHORTEST_TIMER_S), self._advance)
        return not wait_s


class Pace:
    """The waiting turns of one node, with a limit for each seat's rate and one for `background`."""

    def __init__(
        self, company: Callable[[], Company], turns: TurnRegistry, clock: Clock, store: Store
    ) -> None:
        self._store = store
        self._company = company
        self._turns = turns
        self._clock = clock
        self._kept = min(KEPT_SLOTS, turns.slots - 1)
        self._rates: dict[str, _SeatRate] = {}
        self._line = AdmissionQueue()
        self._background = Limit(self._has_spare_slot)

    async def seat_arrived(self, handle: str) -> None:
        """Note that this node now has the seat, and load its recent starts if the rate is slow.

        The last owner's starts count towards the rate too. Raises StoreUnavailable.
        """
        if handle not in self._rates:
            rate = partial(self._rate_of, handle)
            self._rates[handle] = _SeatRate(rate, self._line.advance, self._clock)
        window = self._rates[handle].window
        window.owned_at = self._clock.monotonic()
        if _is_slow(self._rate_of(handle)):
            # Without the stored starts, the first period's turns are evenly spaced.
            with suppress(UnreadableRow):
                if starts := await STARTS.get(self._store, handle):
                    now = self._clock.now()
                    ages = [((now - at).total_seconds(), count) for at, count in starts]
                    window.restore(ages, self._clock.monotonic())

    async def revised(self, company: Company) -> None:
        """Apply changed rates to the turns that wait."""
        self._line.advance()
        for handle in [handle for handle in self._rates if company.seat(handle) is None]:
            del self._rates[handle]

    @asynccontextmanager
    async def admit(self, handle: str, partition: Partition) -> AsyncIterator[Admission | None]:
        """Wait until the seat's rate allows a turn and, for background work, a slot is spare.

        It yields None for a seat that this node does not know. The pipeline takes the slot itself,
        as for any turn. A turn that never starts does not count towards the rate.
        """
        seat = self._company().seat(handle)
        if seat is None or (rate := self._rates.get(handle)) is None:
            yield None
            return
        is_chat = partition.messages[0].is_chat
        is_background = seat.background and not is_chat
        limits = [rate.limit]
        if is_background:
            self._turns.on_slot_freed = self._line.advance
            limits.append(self._background)
        with closing(Admission(partial(self._count_start, handle, rate))) as admission:
            await self._line.enter(handle, limits, is_chat=is_chat)
            admission.until_start.callback(self._line.leave, rate.limit)
            if is_background:
                admission.until_slot.callback(self._line.leave, self._background)
            yield admission

    async def _count_start(self, handle: str, seat: _SeatRate) -> None:
        """Count a turn's start towards the rate.

        A slow rate's start is stored before the handler is called, so a crash cannot lose it.
        """
        if (rate := seat.rate()) is None:
            return
        seat.window.started(rate, self._clock.monotonic())
        if not _is_slow(rate):
            return
        async with seat.storing:
            now = self._clock.now()
            ages = seat.window.grouped(rate, self._clock.monotonic())
            starts = [(now - timedelta(seconds=age_s), count) for age_s, count in ages]
            try:
                await STARTS.put(self._store, handle, starts, check=False)
            except StoreUnavailable as error:  # the next start stores this one too
                log.log(level_of(error), "turn_start_not_stored", seat=handle, error=str(error))

    def waits(self, handle: str) -> dict[str, str]:
        """Return what the seat's turns wait for, for `crewlet why`.

        The keys are "rate" and "background". Each text completes the words "waits for".
        """
        found = {}
        if (seat := self._rates.get(handle)) is not None and self._line.has(handle, seat.limit):
            found["rate"] = f"its rate of {seat.rate()}"
            if (wait_s := seat.wait_s()) < math.inf:
                found["rate"] += f": the next turn starts in {math.ceil(wait_s)} s"
        if self._line.has(handle, self._background):
            kept = f"{self._kept} of the node's {counted(self._turns.slots, 'slot')}"
            found["background"] = f"a slot: background work leaves {kept} free"
        return found

    def _rate_of(self, handle: str) -> Rate | None:
        seat = self._company().seat(handle)
        return None if seat is None else seat.rate

    def _has_spare_slot(self) -> bool:
        return self._turns.free_slots - self._background.admitted > self._kept


def _is_slow(rate: Rate | None) -> bool:
    return rate is not None and rate.per_s / rate.turns >= STORED_RATE_GAP_S


async def warn_of_crowding(slots: int, company: Company) -> None:
    for detail in crowding(company, slots):
        log.warning("seat_can_fill_node", detail=detail)


def crowding(company: Company, slots: int) -> list[str]:
    """Describe each seat whose backlog can take all `slots` of a node from the other seats."""
    agents = company.agents()
    return [
        f"a backlog of {seat.handle} (`max_concurrent: {seat.max_concurrent}`) can take all "
        f"{counted(slots, 'slot')} of its node, and other seats then wait: give it "
        f"`background: true`, or raise `node.max_concurrent` above {seat.max_concurrent}"
        for seat in agents
        if len(agents) > 1 and seat.max_concurrent >= max(2, slots) and not seat.background
    ]
