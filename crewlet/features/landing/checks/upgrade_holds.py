"""Releases up to 0.9.1 gave the row of a chat's work 90 days, also if it had a person's hold."""

from __future__ import annotations

from typing import Final

import msgspec
import structlog

from crewlet.broker.coordination.store import LANDINGS, Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.checks.machine import stored
from crewlet.features.landing.checks.store import is_held_in_chat

log = structlog.get_logger(__name__)


async def _keep_holds(upgrade: Upgrade) -> None:
    """Write each such row again, without its age."""

    async def write(entry: Entry) -> None:
        try:
            row = stored.decode(entry.value)
        except msgspec.MsgspecError:
            log.warning("landing_unreadable", key=entry.key)
            return
        if is_held_in_chat(row) and not row.items:
            await upgrade.store.put(LANDINGS, entry.key, entry.value)

    await upgrade.each(await upgrade.store.list(LANDINGS, "branch."), write)


KEEP_HOLDS: Final = Step("holds in chats", _keep_holds)
