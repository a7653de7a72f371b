"""Frees the checkouts of closed items. Each node looks at its own, wherever the item was closed."""

import asyncio
from datetime import timedelta
from functools import partial
from typing import Final

from crewlet.common.chores import Chore
from crewlet.features.landing.checks.people.items import CLOSED
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER

SWEEP_EVERY_S: Final = 60.0
"""The wait between two rounds, and how long a checkout must be unused before it is freed."""


def freeing_checkouts(host: Host) -> Chore:
    return Chore(
        "closed-items", partial(_free_closed_checkouts, host), SWEEP_EVERY_S, first_s=SWEEP_EVERY_S
    )


async def _free_closed_checkouts(host: Host) -> None:
    workspaces = host.workspaces()
    if workspaces is None or not host.company().projects:
        return
    for path, record in (await asyncio.to_thread(workspaces.records)).items():
        kind, _, key = record.conversation.partition(":")
        # An item is often reopened or commented on just after its last turn.
        is_idle = record.used + timedelta(seconds=SWEEP_EVERY_S) <= host.clock.now()
        if kind == TRACKER and is_idle and path.exists():
            item = await read_item(host.state_logs, key, stale=True)
            if item is not None and item.state in CLOSED:
                await workspaces.free(path, record)
