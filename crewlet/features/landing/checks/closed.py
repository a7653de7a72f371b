"""Frees the checkouts of closed items. Each node looks at its own, wherever the item was closed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Final

import structlog

from actors.tasks import cancel_and_wait
from crewlet.agents.workspaces.service import Workspaces
from crewlet.errors import CrewletError
from crewlet.features.landing.checks.people.items import CLOSED
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER

LOOK_S: Final = 60.0

log = structlog.get_logger(__name__)


@asynccontextmanager
async def freeing_checkouts(host: Host) -> AsyncIterator[None]:
    task = asyncio.create_task(_look_often(host), name="checkouts of closed items")
    try:
        yield
    finally:
        await cancel_and_wait(task)


async def _look_often(host: Host) -> None:
    while (workspaces := host.workspaces()) is not None:
        await asyncio.sleep(LOOK_S)
        try:
            if host.company().projects:
                await _free(host, workspaces)
        except (CrewletError, OSError) as error:
            log.warning("workspace_sweep_failed", error=str(error))


async def _free(host: Host, workspaces: Workspaces) -> None:
    for path, record in (await asyncio.to_thread(workspaces.records)).items():
        kind, _, key = record.conversation.partition(":")
        # An item is often reopened or commented on just after its last turn.
        is_idle = record.used + timedelta(seconds=LOOK_S) <= host.clock.now()
        if kind == TRACKER and is_idle and path.exists():
            item = await read_item(host.state_logs, key, stale=True)
            if item is not None and item.state in CLOSED:
                await workspaces.free(path, record)
