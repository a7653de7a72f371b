"""Runs full garbage collections on a timer, so that they do not delay acquiring seats.

A full collection blocks the process for 0.1 to 0.3 s with up to a thousand seats. Python starts one
whenever the number of live objects has grown by a quarter, which happens just when seats are
acquired. The young generations are still collected, and reference counting frees nearly everything
else.

That holds for crewlet's own code. A user's code can leave buffers and connections in cycles, so
`crewlet up` collects as often as Python does while the company has Python handlers or lookups.
"""

import asyncio
import gc
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from crewlet.company import Company
from crewlet.framework.feature import Host, Parts

EVERY_S: Final = 600.0
"""Interval between full collections."""

YOUNG: Final = (20_000, 50)
"""Thresholds of generations 0 and 1 (see `gc.set_threshold`)."""

NEVER: Final = 1_000_000
"""Threshold of generation 2: so high that Python starts no full collection itself."""

USUAL: Final = (700, 10, 10)
"""Thresholds with full collections. Young collections alone would not do: a large cycle, such as a
parsed document, reaches generation 2 while it is built."""


@asynccontextmanager
async def collected_seldom(every_s: float = EVERY_S) -> AsyncIterator[None]:
    """Inside the block, run a full collection only every `every_s` seconds.

    This applies to the whole process. Objects that exist on entry are frozen and not scanned. The
    previous settings are restored on exit."""
    before = gc.get_threshold()
    gc.freeze()  # without a collection first, which would delay the start to free under 1 MB
    gc.set_threshold(*YOUNG, NEVER)
    collecting = asyncio.ensure_future(_collect(every_s))
    try:
        yield
    finally:
        collecting.cancel()
        with suppress(asyncio.CancelledError):
            await collecting
        gc.set_threshold(*before)
        gc.unfreeze()


async def collect_for_user_code(host: Host) -> Parts:
    """A feature for a node inside `collected_seldom`: it sets the thresholds for each revision."""

    async def follow(company: Company) -> None:
        gc.set_threshold(*thresholds_for(company))

    return Parts(follow=(follow,))


def thresholds_for(company: Company) -> tuple[int, int, int]:
    """Return thresholds that allow full collections only if the company runs a user's Python."""
    handlers = (company.handler_of(seat) for seat in company.agents())
    if any(one and one.python for one in handlers) or company.integrations.lookups():
        return USUAL
    return (*YOUNG, NEVER)


async def _collect(every_s: float) -> None:
    while True:
        await asyncio.sleep(every_s)
        gc.collect()
