"""Lets the turns of a seat with `rate` or `background` wait until they may start.

They wait before their attempt is recorded and before the pipeline's steps. So a hold, a hand-off or
a crash costs them no attempt, and the steps see what was decided meanwhile.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from typing import Final

import structlog

from actors.delivery import Partition
from actors.ports import Clock
from crewlet.common.wording import counted
from crewlet.company import Company
from crewlet.company.sections.pace import Rate
from crewlet.turns.admission import Admission, Line
from crewlet.turns.rate_window import RateWindow
from crewlet.turns.running import TurnRegistry

KEPT_SLOTS: Final = 4
"""The last free slots of a node, which no background turn takes."""

SOONEST_S: Final = 0.001
"""A timer may fire early by the clock's resolution, and must not spin then."""

log = structlog.get_logger(__name__)


class _SeatRate:
    """The line of one seat's rate. `rate` reads the current revision."""

    def __init__(self, rate: Callable[[], Rate | None], clock: Clock) -> None:
        self.rate = rate
        self.window = RateWindow(clock.monotonic())
        self.line = Line(self._has_room)
        self._clock = clock
        self._timer: asyncio.TimerHandle | None = None

    def wait_s(self) -> float:
        if (rate := self.rate()) is None:
            return 0.0
        return self.window.wait_s(rate, self._clock.monotonic(), self.line.admitted)

    def count_start(self) -> None:
        if (rate := self.rate()) is not None:
            self.window.started(rate, self._clock.monotonic())

    def _has_room(self) -> bool:
        """If there is none yet, have the line look again when there is."""
        if self._timer is not None:
            self._timer.cancel()
        if 0 < (wait_s := self.wait_s()) < math.inf:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(max(wait_s, SOONEST_S), self.line.advance)
        return not wait_s


class Pace:
    """The lines of one node: one for each seat's rate, and one for all background turns."""

    def __init__(self, company: Callable[[], Company], turns: TurnRegistry, clock: Clock) -> None:
        self._company = company
        self._turns = turns
        self._clock = clock
        self._kept = min(KEPT_SLOTS, turns.slots - 1)
        self._rates: dict[str, _SeatRate] = {}
        self._background = Line(self._has_spare_slot)

    def seat_arrived(self, handle: str) -> None:
        """Begin the seat's first window: another node may have started turns meanwhile."""
        if (known := self._rates.get(handle)) is not None:
            known.window.owned_at = self._clock.monotonic()
        else:
            self._rates[handle] = _SeatRate(lambda: self._rate_of(handle), self._clock)

    async def revised(self, company: Company) -> None:
        """Apply changed rates to the turns that wait."""
        for handle, seat in list(self._rates.items()):
            seat.line.advance()
            if company.seat(handle) is None:
                del self._rates[handle]

    @asynccontextmanager
    async def admit(self, handle: str, partition: Partition) -> AsyncIterator[Admission | None]:
        """Wait for the rate, and then for a spare slot. A turn that never starts counts for none.

        The slot itself is taken by the pipeline, as for any turn."""
        seat = self._company().seat(handle)
        if seat is None or (rate := self._rates.get(handle)) is None:
            yield None
            return
        is_chat = partition.letters[0].is_chat
        with closing(Admission(rate.count_start)) as admission:
            await rate.line.enter(handle, is_chat=is_chat)
            admission.until_start.callback(rate.line.leave)
            if seat.background and not is_chat:
                self._turns.on_slot_freed = self._background.advance
                await self._background.enter(handle)
                admission.until_slot.callback(self._background.leave)
            yield admission

    def waits(self, handle: str) -> dict[str, str]:
        """What turns of the seat wait for, by the code of `why`. A text follows "waits for"."""
        found = {}
        if (seat := self._rates.get(handle)) is not None and seat.line.has(handle):
            found["rate"] = f"its rate of {seat.rate()}"
            if (wait_s := seat.wait_s()) < math.inf:
                found["rate"] += f": the next turn starts in {math.ceil(wait_s)} s"
        if self._background.has(handle):
            kept = f"{self._kept} of the node's {counted(self._turns.slots, 'slot')}"
            found["background"] = f"a slot: background work leaves {kept} free"
        return found

    def _rate_of(self, handle: str) -> Rate | None:
        seat = self._company().seat(handle)
        return None if seat is None else seat.rate

    def _has_spare_slot(self) -> bool:
        return self._turns.free_slots - self._background.admitted > self._kept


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
