"""Reads where a pull request stands in the queue for its base, among all seats and nodes."""

from __future__ import annotations

from msgspec.structs import replace

from crewlet.features.checks.machine import queue
from crewlet.features.checks.machine.pull_inputs import Seen
from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.machine.snapshot import head_of, pull_of
from crewlet.features.forge.forges import seats_by_place
from crewlet.features.forge.links import place_of
from crewlet.features.forge.visit import Visit


async def placed(visit: Visit, seen: Seen) -> Seen:
    """The other rows are read only for a pull request that could go on without them."""
    is_in_queue = _is_in_queue(visit.row) or _is_in_queue(queue.after_reading(visit.row, seen))
    if not is_in_queue:
        return seen
    is_behind = await _is_behind(visit)
    return replace(seen, is_behind=is_behind, at=visit.host.clock.now())


async def is_overtaken(visit: Visit) -> bool:
    """Two rows may both have found the queue empty. Once both are stored, the earlier counts."""
    return _is_in_queue(visit.row) and await _is_behind(visit)


def _is_in_queue(row: Landing) -> bool:
    return head_of(row).place is not None or pull_of(row).due == "merge"


async def _is_behind(visit: Visit) -> bool:
    """Seats may spell the URL of one repository differently."""
    seats = seats_by_place(visit.host.company())[place_of(visit.forge.address)]
    rows = [row for seat in seats for row in await visit.keeper.store.open(seat)]
    of_base = (row for row in rows if row.base == visit.row.base)
    return queue.is_behind(visit.row, of_base, visit.host.clock.now())
