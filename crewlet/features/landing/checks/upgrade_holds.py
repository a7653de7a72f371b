"""Migration: keeps a person's hold on a chat's work from expiring.

Releases up to 0.9.1 gave the row of such work 90 days, also if it had a hold.
"""

from __future__ import annotations

from typing import Final

from crewlet.broker.coordination.table import Row
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.store import ROWS, is_held_in_chat


async def _keep_holds(upgrade: Upgrade) -> None:
    """Write each such row again, without its age."""

    async def write(row: Row[Landing]) -> None:
        if is_held_in_chat(row.value) and not row.value.items:
            await ROWS.renew(upgrade.store, row.key)

    await upgrade.each(await ROWS.readable(upgrade.store), write)


KEEP_HOLDS: Final = Step("holds in chats", _keep_holds)
