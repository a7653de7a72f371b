"""Finds the tasks of a seat that may be running, and their sort keys in a listing."""

import asyncio
from collections.abc import Iterable
from itertools import batched
from typing import Final

from crewlet.events.ids import is_named
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.rows import TaskRows
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.runs.store import RunStore
from crewlet.turns.runs.suspended import SuspendedTasks

AT_ONCE: Final = 16
"""How many tasks are read at a time."""


async def running_sort_keys(
    host: TaskHost, handle: str, suspended: SuspendedTasks, serving: Iterable[str]
) -> list[tuple[int, str]]:
    """Return the inbox position and the id of each such task, in order.

    `serving` has the tasks that are in a turn. Raises StoreUnavailable.
    """
    suspended_keys = suspended.of(handle)
    candidates = set(serving)
    for inquiry in await InquiryStore(host.store).all():
        candidates.update(() if inquiry.result else inquiry.callers)
    unread = {task for task, sort_key in suspended_keys.items() if sort_key is None}
    unread.update(task for task in candidates if is_named(task) and task not in suspended_keys)
    rows = TaskRows(host.store, host.clock)
    sort_keys = []

    async def read(task: str) -> None:
        row = await rows.get(task)
        if row is None or not row.id or row.handle != handle:
            return
        if task not in suspended_keys:
            sort_keys.append((row.position, row.id))
        elif await has_ended(task):
            suspended.discard(task)
        elif task in suspended_keys:
            suspended_keys[task] = row.position, row.id

    async def has_ended(task: str) -> bool:
        if host.runs.of_message(handle, task):
            return False
        worked = await host.ledger.with_result(handle, task)
        return worked is not None and worked.result is not None

    for batch in batched(unread, AT_ONCE, strict=False):
        await asyncio.gather(*map(read, batch))
    return sorted([*sort_keys, *filter(None, suspended_keys.values())])


async def stored_suspensions(host: TaskHost, handle: str) -> SuspendedTasks:
    """Read what the seat's owner would know, for a seat whose owner does not answer."""
    suspended = SuspendedTasks()
    suspended.begin(handle, [stored.run for stored in await RunStore(host.store).list(handle)])
    return suspended
