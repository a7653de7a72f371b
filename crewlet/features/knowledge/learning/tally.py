"""A seat's counts by week, and its requests for reflection today, in the row `HANDLE.tally`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec
from msgspec import Struct, field

from crewlet.broker.coordination.store import MEMORY, Entry, update_row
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


class Tally(Struct):
    turns: int = 0
    day: str = ""
    requests: int = 0
    weeks: dict[str, Week] = field(default_factory=dict)


async def tally_of(host: Host, handle: str) -> Tally:
    return _decoded(await host.store.get(MEMORY, f"{handle}.tally"))


async def count(host: Host, handle: str, change: Callable[[Tally, Week], None]) -> Tally:
    """Change the row and its current week, in the company's zone. Raises StoreUnavailable."""
    windows = windows_at(host.clock.now(), host.company().timezone)

    def changed(entry: Entry | None) -> tuple[Tally, bool]:
        tally = _decoded(entry)
        if tally.day != windows["day"].label:
            tally.day = windows["day"].label
            tally.requests = 0
        change(tally, tally.weeks.setdefault(windows["week"].label, Week()))
        tally.weeks = dict(sorted(tally.weeks.items())[-KEPT_WEEKS:])
        return tally, True

    key = f"{handle}.tally"
    what = f"the counts of {handle}"
    return (await update_row(host.store, MEMORY, key, changed, tries=8, what=what)).value


def _decoded(entry: Entry | None) -> Tally:
    return Tally() if entry is None else msgspec.json.decode(entry.value, type=Tally)
