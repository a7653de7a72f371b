"""Stores each seat's weekly statistics of learning, and how many reflections it made today."""

from collections.abc import Callable
from typing import Final

from msgspec import Struct, field

from crewlet.broker.coordination.store import MEMORY
from crewlet.broker.coordination.table import StoreTable
from crewlet.features.spending.budgets.windows import windows_at
from crewlet.framework.feature import Host

KEPT_WEEKS: Final = 26


class Week(Struct, omit_defaults=True):
    turns: int = 0
    corrections: int = 0
    failed_calls: int = 0
    cost_usd: float = 0.0
    reflections: int = 0
    reflection_usd: float = 0.0
    cost_guessed: bool = False


class Tally(Struct):
    """A seat's counts. `requests` counts the reflections on the day `day`, for its daily limit."""

    turns: int = 0
    day: str = ""
    requests: int = 0
    weeks: dict[str, Week] = field(default_factory=dict)


TALLIES: Final = StoreTable(
    MEMORY, "{handle}.tally", Tally, until="the seat is retired", erasure="no_text"
)


async def tally_of(host: Host, handle: str) -> Tally:
    return await TALLIES.get(host.store, handle) or Tally()


async def count(host: Host, handle: str, change: Callable[[Tally, Week], None]) -> Tally:
    """Apply `change` to the seat's tally and its current week, and return the result.

    Days and weeks are those of the company's time zone. Raises StoreUnavailable.
    """
    windows = windows_at(host.clock.now(), host.company().timezone)

    def changed(tally: Tally) -> Tally:
        if tally.day != windows["day"].label:
            tally.day = windows["day"].label
            tally.requests = 0
        change(tally, tally.weeks.setdefault(windows["week"].label, Week()))
        tally.weeks = dict(sorted(tally.weeks.items())[-KEPT_WEEKS:])
        return tally

    return (await TALLIES.change(host.store, handle, changed, Tally(), touch=True)).value
