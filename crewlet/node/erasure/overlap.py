"""Tells a backup whether a conversation was erased while it copied.

A backup copies one store after the other. With an erasure in between, it could have the text in one
store, and in another the row that says that the erasure is done. No node would then finish it.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from crewlet.errors import StoreUnavailable
from crewlet.framework.erasure import HasErased
from crewlet.node.erasure.host import ErasureHost
from crewlet.node.erasure.row import ROWS, Progress

MAX_WAIT_S: Final = 30.0
"""How long a copy waits for running erasures. One of them may wait for a turn for much longer."""
POLL_S: Final = 0.25


def has_erased(before: Sequence[Progress], after: Sequence[Progress]) -> bool:
    """Whether anything may have been deleted between two reads of all erasures.

    An unfinished erasure that has not moved does not count: the copy has its row, so the restored
    node goes on with it. But one that is `erasing` deletes while its row stays the same.
    """
    known = {_step_of(row) for row in before}
    return any(row.erasing or _step_of(row) not in known for row in after)


def _step_of(row: Progress) -> object:
    return row.id, row.at, row.stage, row.pending


async def watch(host: ErasureHost) -> HasErased:
    """Wait for the running erasures, and return a function that says whether any has erased since.

    If the rows cannot be read, now or then, it says True.
    """
    before: list[Progress] | None = None
    with suppress(StoreUnavailable):
        before = await _rows_at_rest(host)

    async def has_erased_since() -> bool:
        try:
            return before is None or has_erased(before, await _rows(host))
        except StoreUnavailable:
            return True

    return has_erased_since


async def _rows_at_rest(host: ErasureHost) -> list[Progress]:
    """Return the rows once no running node has work left in them, or after MAX_WAIT_S."""
    clock = host.tasks.clock
    deadline = clock.monotonic() + MAX_WAIT_S
    while (rows := await _rows(host)) and clock.monotonic() < deadline:
        alive = await host.alive()
        if all(row.result(alive).state != "running" for row in rows):
            break
        await asyncio.sleep(POLL_S)
    return rows


async def _rows(host: ErasureHost) -> list[Progress]:
    return [row.value for row in await ROWS.readable(host.tasks.store)]
